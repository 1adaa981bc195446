"""Choose the follower whose node serves as the sandbox."""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from quorate.advice import advise
from quorate.errors import NoAnswer, Refusal
from quorate.etcd.members import EtcdStatus, EtcdTarget, MemberStatuses
from quorate.etcd.membership import (
    find_spare_problem,
)
from quorate.node.data.free_space import MIB, compute_staging_bytes, format_mib
from quorate.remote.command import Command, Node
from quorate.remote.guard import parse_claim_holder
from quorate.remote.node_output import contain_bad_output
from quorate.sandbox.member_limits import MemberLimits, WriteLimit, find_write_limit

MEMORY_RESERVE_BYTES = 512 * MIB  # stays available to the node when the sandbox is at its limit
PROGRAMS_BYTES = 256 * MIB  # for the copies of etcd, its restore tool and kube-apiserver
EVICTION_PERCENT = 15  # by default a kubelet evicts pods if less than this of its disk is free
KUBELET_CONFIG = "/var/lib/kubelet/config.yaml"

_READ_ROOM = r"""
p=$1; while [ ! -d "$p" ]; do p=$(dirname "$p"); done
stat -f --printf 'disk %a %b %S\nfilesystem %T\n' -- "$p"
sed -n 's/^MemAvailable: *\([0-9]*\).*/memory \1/p' /proc/meminfo
[ -e /sys/fs/cgroup/system.slice/memory.max ] || [ -e /sys/fs/cgroup/memory/system.slice ] || echo cgroups missing
grep -qsw io /sys/fs/cgroup/cgroup.controllers && echo throttle v2
[ -w /sys/fs/cgroup/blkio/blkio.throttle.write_bps_device ] && echo throttle v1
if pid=$(pidof -s kubelet); then
  flags=$(tr '\0' ' ' <"/proc/$pid/cmdline")
  case $flags in *--eviction-hard*|*--config-dir*) ;; *--config[=\ ]"$4 "*) echo kubelet-config decides ;; esac
  echo kubelet runs $(echo "$flags" | grep -oE '(nodefs|imagefs)\.available<[0-9]+(\.[0-9]+)?%' | tr '<' =) $(
    sed -nE -e 's/^(eviction[A-Za-z]*):.*/\1/p' \
      -e 's/^ +"?((nodefs|imagefs)\.available)"?: *["'\'']?([0-9]+(\.[0-9]+)?%).*/\1=\3/p' "$4" 2>/dev/null)
fi
[ -f "$2" ] && read -r claim <"$2" && echo "member $claim"
[ -f "$3" ] && read -r claim <"$3" && echo "sandbox $claim"
true
"""


@dataclass(frozen=True, slots=True)
class SandboxMember:
    """A member whose node may serve as the sandbox. `node` has the lock and the claim of a sandbox."""

    node: Node
    target: EtcdTarget


@dataclass(frozen=True, slots=True)
class MemberSandbox:
    """The settings of `sandbox: member`."""

    members: tuple[SandboxMember, ...]
    claim_file: str  # by which an operation claims a member's node; the sandbox only reads it
    cpu_percent: int
    write_mib_s: int
    memory_mib: int = 0  # 0 lets the size of the backup decide

    def get_member(self, name: str) -> SandboxMember:
        return next(each for each in self.members if each.node.name == name)


@dataclass(frozen=True, slots=True)
class MemberPlacement:
    """The chosen member, and the limits of the sandbox on its node."""

    member: str
    limits: MemberLimits
    snapshot_bytes: int
    usual_fsync_s: float | None = None  # of the member's etcd before the sandbox; None if it is unknown
    has_cgroups: bool = True  # without its controllers systemd accepts the limits of a slice, but cannot enforce them
    write_limit: WriteLimit = WriteLimit.ALL


@dataclass(frozen=True, slots=True)
class NodeRoom:
    """The free disk space and memory of a node, and the operations that have claimed its member and its sandbox."""

    free_bytes: int
    disk_bytes: int
    memory_bytes: int
    eviction_percent: float = 0.0  # of the disk; if less is free, the node's kubelet evicts pods
    member_holder: str = ""
    sandbox_holder: str = ""
    has_cgroups: bool = True
    write_limit: WriteLimit = WriteLimit.UPLOAD


@dataclass(frozen=True, slots=True)
class MemberSurvey:
    """The members and their nodes, as one operation sees them."""

    operation: str
    statuses: MemberStatuses
    rooms: Mapping[str, NodeRoom | NoAnswer]


def describe_placement(placement: MemberPlacement) -> str:
    """Name the member and the limits, and say which of them its node cannot enforce."""
    limits = placement.limits
    memory, rate = f"{format_mib(limits.memory_bytes)} of memory", f"{format_mib(limits.write_bytes_s)}/s"
    if not placement.has_cgroups:
        parts = [
            f"a low priority, at most {memory} for each process, and an upload of at most {rate}",
            "processor and other disk writes have no limit, because systemd has no cgroup controllers there",
        ]
    elif placement.write_limit is WriteLimit.UPLOAD:
        parts = [
            f"at most {memory}, {limits.cpu_percent} % of a core, and an upload of {rate}",
            "other disk writes have no limit, because the kernel cannot limit them in that directory",
        ]
    else:
        parts = [f"at most {memory}, {limits.cpu_percent} % of a core, and {rate} of disk writes"]
        if placement.write_limit is WriteLimit.SYNCED:
            parts.append("with cgroup v1, what the kernel writes in the background has no limit")
    if placement.usual_fsync_s is None:
        parts.append("the latency of its disk is unknown")
    return f"{placement.member}, with {'; '.join(parts)}"


def build_room_query(
    directory: str, *, member_claim: str, sandbox_claim: str, kubelet_config: str = KUBELET_CONFIG
) -> Command:
    return Command(("sh", "-c", _READ_ROOM, "room", directory, member_claim, sandbox_claim, kubelet_config))


@contain_bad_output
def parse_node_room(output: str) -> NodeRoom:
    """Parse the answer to `build_room_query`. What the node does not report counts as nothing free."""
    rows = {name: values for name, *values in filter(None, map(str.split, output.splitlines())) if values}
    free_blocks, blocks, block_bytes = map(int, rows.get("disk", "000"))
    return NodeRoom(
        free_bytes=free_blocks * block_bytes,
        disk_bytes=blocks * block_bytes,
        memory_bytes=int(rows.get("memory", "0")[0]) * 1024,
        eviction_percent=parse_eviction_percent(rows["kubelet"][1:], does_file_decide="kubelet-config" in rows)
        if "kubelet" in rows
        else 0.0,
        has_cgroups="cgroups" not in rows,
        member_holder=parse_claim_holder(" ".join(rows.get("member", ()))),
        sandbox_holder=parse_claim_holder(" ".join(rows.get("sandbox", ()))),
        write_limit=find_write_limit(
            cgroup_version=rows.get("throttle", [""])[0], filesystem=rows.get("filesystem", [""])[0]
        ),
    )


def parse_eviction_percent(words: list[str], *, does_file_decide: bool) -> float:
    """Return the highest threshold of a kubelet for its disks.

    `words` are thresholds such as `nodefs.available=10%`: those of the flags, then those of the file after the name
    of their section. The default counts too, unless the file decides and has both hard thresholds.
    """
    section, percents, hard_signals = "flags", [0.0], set[str]()
    for word in words:
        signal, _, percent = word.partition("=")
        if not percent:
            section = word
            continue
        if section == "evictionHard":
            hard_signals.add(signal)
        if section != "evictionMinimumReclaim" and percent != "100%":  # a kubelet takes 100% for no threshold
            percents.append(float(percent.removesuffix("%")))
    has_default = not (does_file_decide and hard_signals == {"nodefs.available", "imagefs.available"})
    return max(*percents, EVICTION_PERCENT if has_default else 0.0)


def choose_sandbox_member(survey: MemberSurvey, limits: MemberLimits, snapshot_bytes: int) -> str:
    """Choose the first follower by name that passes the gates; Refusal has the gates of every member.

    A node that is a sandbox already is chosen again, and the operation waits for it. So two members never carry the
    load at the same time.
    """
    for name, room in sorted(survey.rooms.items()):
        if isinstance(room, NodeRoom) and room.sandbox_holder:
            return name
    gates = {name: tuple(list_member_gates(name, survey, limits, snapshot_bytes)) for name in sorted(survey.rooms)}
    if chosen := next((name for name, failed in gates.items() if not failed), ""):
        return chosen
    raise build_member_refusal(tuple(gate for failed in gates.values() for gate in failed))


def build_member_refusal(gates: tuple[str, ...]) -> Refusal:
    return Refusal(
        f"no member can serve as the sandbox now: {'; '.join(dict.fromkeys(gates))}",
        next=advise("page", "prove", comment="explains these gates; a sandbox machine has none of them"),
    )


def list_member_gates(name: str, survey: MemberSurvey, limits: MemberLimits, snapshot_bytes: int) -> Iterator[str]:
    """List the gates that one member fails, each with its id."""
    room, status = survey.rooms[name], survey.statuses[name]
    if problem := find_other_operation(survey) or find_spare_problem(name, survey.statuses):
        yield f"member-needed: {problem}"
    elif isinstance(room, NoAnswer):
        yield f"member-needed: the node of {name} does not answer: {room}"
    elif isinstance(status, EtcdStatus):
        # A defragmentation writes a second copy of the member's database.
        reserve_bytes = max(status.db_bytes, math.ceil(room.disk_bytes * room.eviction_percent / 100))
        needed_bytes = compute_staging_bytes(snapshot_bytes) + PROGRAMS_BYTES
        if room.free_bytes < needed_bytes + reserve_bytes:
            yield (
                f"member-room: {name} has {format_mib(room.free_bytes)} of free disk space, but the sandbox needs "
                f"{format_mib(needed_bytes)} and must leave {format_mib(reserve_bytes)}"
            )
        if room.memory_bytes < limits.memory_bytes + MEMORY_RESERVE_BYTES:
            yield (
                f"member-memory: {name} has {format_mib(room.memory_bytes)} of available memory, but the sandbox "
                f"may use {format_mib(limits.memory_bytes)} and must leave {format_mib(MEMORY_RESERVE_BYTES)}"
            )


def find_other_operation(survey: MemberSurvey) -> str:
    """Name another operation that works on the nodes, and may stop a member at any time."""
    for name, room in survey.rooms.items():
        if isinstance(room, NodeRoom) and room.member_holder not in {"", survey.operation}:
            return f"{name} belongs to operation {room.member_holder}"
    return ""
