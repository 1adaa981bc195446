"""Choose the follower whose node serves as the sandbox."""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from quorate.common.advice import advise
from quorate.common.errors import NoAnswer, Refusal
from quorate.common.quantities import MIB
from quorate.drill.sandbox.etcd_server import MemberLimits, WriteLimit, find_write_limit
from quorate.etcd.latencies import DiskStats, compute_mean_fsync_s, has_enough_fsyncs, is_disk_slow
from quorate.etcd.members import EtcdStatus, EtcdTarget, MemberStatuses
from quorate.etcd.membership import (
    find_leader,
    find_spare_problem,
)
from quorate.node.data.free_space import compute_staging_bytes, format_mib
from quorate.remote.command import Command, Node
from quorate.remote.guard import parse_claim_holder
from quorate.remote.output import contain_bad_output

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


# Decide from readings of the cluster when a sandbox has to leave the node of a member.

BAD_READINGS_MAX = 3  # in a row; a single slow write or an election ends nothing
STALLED_S = 1.0  # a few fsyncs that take so long together are enough to call a disk slow


@dataclass(frozen=True, slots=True)
class DiskVerdict:
    """What one reading says about the member's disk."""

    problem: str = ""  # how slow the disk is, if it is slow
    is_known: bool = True


UNKNOWN_DISK = DiskVerdict(is_known=False)


@dataclass(slots=True)
class MemberReadings:
    """The readings so far. Each fsync counts in only one of them, so one slow fsync makes one bad reading."""

    placement: MemberPlacement
    judged_disk: DiskStats | None = None  # the fsyncs up to this reading have been judged
    last_disk: DiskStats | None = None
    last_leader_index: int = 0
    slow_readings: int = 0
    needed_readings: int = 0

    def judge_reading(self, disk: DiskStats | None, statuses: MemberStatuses) -> str:
        """Add a reading, and say why the sandbox has to end; "" if it may go on."""
        verdict = self._judge_disk(disk, statuses[self.placement.member])
        leader = find_leader(statuses)
        self.last_disk, self.last_leader_index = disk, leader.raft_index if leader else 0
        if verdict.is_known:
            self.slow_readings = self.slow_readings + 1 if verdict.problem else 0
        if verdict.problem and self.slow_readings >= BAD_READINGS_MAX:
            return verdict.problem
        spare_problem = find_spare_problem(self.placement.member, statuses)
        self.needed_readings = self.needed_readings + 1 if spare_problem else 0
        return spare_problem if self.needed_readings >= BAD_READINGS_MAX else ""

    def _judge_disk(self, disk: DiskStats | None, status: EtcdStatus | NoAnswer) -> DiskVerdict:
        if disk is None:
            return UNKNOWN_DISK
        before = self.judged_disk
        if before is None or disk.fsyncs < before.fsyncs:  # the member has restarted
            self.judged_disk = disk
            return UNKNOWN_DISK
        # etcd counts an fsync when it ends. So a disk that hangs shows only as a member that falls behind.
        is_behind = isinstance(status, EtcdStatus) and status.raft_applied < self.last_leader_index
        if is_behind and self.last_disk and self.last_disk.fsyncs == disk.fsyncs:
            return DiskVerdict(
                f"a write to disk does not end in the etcd of {self.placement.member}, which falls behind"
            )
        if not can_judge_disk(before, disk):
            return UNKNOWN_DISK
        self.judged_disk = disk
        return DiskVerdict(find_disk_problem(self.placement, before, disk))


def can_judge_disk(before: DiskStats, now: DiskStats) -> bool:
    """Tell whether there were enough fsyncs between two readings, or a few that took very long."""
    return has_enough_fsyncs(before, now) or (
        now.fsyncs > before.fsyncs and now.fsyncs_s - before.fsyncs_s >= STALLED_S
    )


def find_disk_problem(placement: MemberPlacement, before: DiskStats, now: DiskStats) -> str:
    """Say how slow the member's disk has become between two readings; "" if it is not slow."""
    mean_s, usual_s = compute_mean_fsync_s(before, now), placement.usual_fsync_s or 0.0
    if not is_disk_slow(usual_s, mean_s):
        return ""
    earlier = f", and took {1000 * usual_s:.1f} ms before" if usual_s else ""
    return f"a write to disk takes the etcd of {placement.member} {1000 * mean_s:.0f} ms{earlier}"
