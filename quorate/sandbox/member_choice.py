"""Choose the follower whose node serves as the sandbox, and decide when the sandbox has to leave it."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from quorate.advice import advise
from quorate.backup.member_choice import is_corrupt
from quorate.errors import NoAnswer, Refusal
from quorate.etcd.disk_latency import DiskStats, compute_mean_fsync_s, has_enough_fsyncs, is_disk_slow
from quorate.etcd.members import EtcdStatus, EtcdTarget, compute_quorum
from quorate.node.free_space import MIB, compute_staging_bytes, format_mib
from quorate.remote.command import Command, Node
from quorate.sandbox.member_limits import MemberLimits

MEMBERS_MIN = 3  # a smaller cluster has no quorum without one of its members
MEMORY_RESERVE_BYTES = 512 * MIB  # stays available to the node when the sandbox is at its limit
PROGRAMS_BYTES = 256 * MIB  # for the copies of etcd, its restore tool and kube-apiserver
EVICTION_PERCENT = 15  # by default a kubelet evicts pods if less than this of its disk is free
LAG_ENTRIES_MAX = 5000  # etcd itself refuses writes if it has so many entries to apply
STALLED_S = 1.0  # a few fsyncs that take so long together are enough to call a disk slow

_READ_ROOM = r"""
p=$1; while [ ! -d "$p" ]; do p=$(dirname "$p"); done
stat -f -c 'disk %a %b %S' -- "$p"; sed -n 's/^MemAvailable: *\([0-9]*\).*/memory \1/p' /proc/meminfo
[ -e /sys/fs/cgroup/system.slice/memory.max ] || [ -e /sys/fs/cgroup/memory/system.slice ] || echo cgroups missing
pidof -s kubelet >/dev/null && echo kubelet runs
[ -f "$2" ] && read -r holder _ <"$2" && echo "member $holder"
[ -f "$3" ] && read -r holder _ <"$3" && echo "sandbox $holder"
true
"""

MemberStatuses = Mapping[str, EtcdStatus | NoAnswer]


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


@dataclass(frozen=True, slots=True)
class NodeRoom:
    """What a node has free, and the operations that have claimed its member and its sandbox."""

    free_bytes: int
    disk_bytes: int
    memory_bytes: int
    has_kubelet: bool = False
    member_holder: str = ""
    sandbox_holder: str = ""
    has_cgroups: bool = True


@dataclass(frozen=True, slots=True)
class MemberSurvey:
    """The members and their nodes, as one operation sees them."""

    operation: str
    statuses: MemberStatuses
    rooms: Mapping[str, NodeRoom | NoAnswer]


def describe_placement(placement: MemberPlacement) -> str:
    unwatched = "; the latency of its disk is unknown" if placement.usual_fsync_s is None else ""
    limits = f"at most {placement.limits}"
    if not placement.has_cgroups:
        limits = (
            f"a low priority and at most {format_mib(placement.limits.memory_bytes)} of memory for each process, "
            "because systemd has no cgroup controllers there"
        )
    return f"{placement.member}, with {limits}{unwatched}"


def build_room_query(directory: str, *, member_claim: str, sandbox_claim: str) -> Command:
    return Command(("sh", "-c", _READ_ROOM, "room", directory, member_claim, sandbox_claim))


def parse_node_room(output: str) -> NodeRoom:
    """Parse the answer to `build_room_query`. What the node does not report counts as nothing free."""
    rows = {name: values for name, *values in filter(None, map(str.split, output.splitlines())) if values}
    free_blocks, blocks, block_bytes = map(int, rows.get("disk", "000"))
    return NodeRoom(
        free_bytes=free_blocks * block_bytes,
        disk_bytes=blocks * block_bytes,
        memory_bytes=int(rows.get("memory", "0")[0]) * 1024,
        has_kubelet="kubelet" in rows,
        has_cgroups="cgroups" not in rows,
        member_holder=rows.get("member", [""])[0],
        sandbox_holder=rows.get("sandbox", [""])[0],
    )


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
        reserve_bytes = max(status.db_bytes, room.disk_bytes * EVICTION_PERCENT // 100 if room.has_kubelet else 0)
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


def find_spare_problem(name: str, statuses: MemberStatuses) -> str:
    """Say why the cluster cannot spare a member; "" if it follows, and the others have a quorum without it."""
    leader = next((each for each in statuses.values() if isinstance(each, EtcdStatus) and each.leads), None)
    if leader is None:
        return "no member answers as the leader"
    status = statuses[name]
    if isinstance(status, NoAnswer):
        return f"{name} does not answer: {status}"
    if status.leads:
        return f"{name} is the leader"
    if not is_healthy_voter(status, leader):
        return f"{name} is not a healthy voter"
    quorum = compute_quorum(sum(not each.learner for each in leader.members))
    others = sum(is_healthy_voter(each, leader) for other, each in statuses.items() if other != name)
    return "" if others >= quorum else f"a quorum needs {quorum} healthy voters, and there are {others} beside {name}"


def find_spare_problem_of_all(statuses: MemberStatuses) -> str:
    """Say why the cluster can spare no member; "" if it can spare one."""
    problems = [find_spare_problem(name, statuses) for name in sorted(statuses)]
    return "; ".join(dict.fromkeys(problems)) if all(problems) else ""


def is_healthy_voter(status: EtcdStatus | NoAnswer, leader: EtcdStatus) -> bool:
    return (
        isinstance(status, EtcdStatus)
        and (status.cluster_id, status.leader) == (leader.cluster_id, leader.member_id)
        and not (status.learner or is_corrupt(status))
        and leader.raft_index - status.raft_applied < LAG_ENTRIES_MAX
    )


def can_judge_disk(before: DiskStats, now: DiskStats) -> bool:
    """Whether there were enough fsyncs between two readings, or a few that took very long."""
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
