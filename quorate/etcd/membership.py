"""Members and votes of a cluster: what is left without one, who leads, and when work may go on to the next."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from quorate.common.errors import NoAnswer
from quorate.etcd.members import EtcdStatus, ListedMember, MemberStatuses, compute_quorum

# Members and votes of a cluster, and what is left without one member.

UNKNOWN_MEMBER_ID = "0"  # reported by etcd 3.5 if it does not know which member is corrupt
LAG_ENTRIES_MAX = 5000  # etcd itself refuses writes if it has so many entries to apply


@dataclass(frozen=True, slots=True)
class VoteCount:
    """Number of voters and how many of them are up."""

    voters: int
    up: int

    @property
    def quorum(self) -> int:
        return compute_quorum(self.voters)

    @property
    def holds(self) -> bool:
        return self.up >= self.quorum

    @property
    def spare(self) -> int:
        """Number of voters that may still fail."""
        return self.up - self.quorum

    def __str__(self) -> str:
        spare = f"{self.spare} more may fail" if self.spare > 0 else "no other one may fail meanwhile"
        return f"{self.up} of {self.voters} voters are up, {self.quorum} are needed: {spare}"


@dataclass(frozen=True, slots=True)
class ClusterView:
    """The cluster as one member sees it: the version that all have agreed on, and the ids of its connected peers."""

    version: str = ""
    peers: frozenset[str] = frozenset()


def get_member_list(seen: Mapping[str, EtcdStatus]) -> tuple[ListedMember, ...]:
    """Return the member list of the member that is furthest ahead."""
    furthest = max(seen.values(), key=lambda each: (each.raft_term, each.raft_applied), default=None)
    return furthest.members if furthest else ()


def find_member_row(
    rows: Iterable[ListedMember], name: str, peer_urls: tuple[str, ...], id_: str = ""
) -> ListedMember | None:
    """Find a member by its id, else its name, else its peer URLs: one that never started has no name."""
    rows = tuple(rows)
    for mine in (
        lambda row: row.id == id_,
        lambda row: row.name == name,
        lambda row: bool(set(row.peer_urls) & set(peer_urls)),
    ):
        if found := next(filter(mine, rows), None):
            return found
    return None


def find_new_member(rows: Iterable[ListedMember], peer_urls: tuple[str, ...], former: str) -> ListedMember | None:
    """Find the member that has these peer URLs and is not the former one."""
    return next((row for row in rows if sorted(row.peer_urls) == sorted(peer_urls) and row.id != former), None)


def count_votes_without(rows: Iterable[ListedMember], former: str, seen: Mapping[str, EtcdStatus]) -> VoteCount:
    """Count the votes that remain without one member."""
    voters = {row.id for row in rows if not row.learner and row.id != former}
    up = {each.member_id for each in seen.values() if each.leader} & voters
    return VoteCount(len(voters), len(up))


def count_votes(rows: Iterable[ListedMember], seen: Mapping[str, EtcdStatus]) -> VoteCount:
    return count_votes_without(rows, "", seen)


def find_membership_problem(seen: Mapping[str, EtcdStatus], former: str, *, has_silent: bool = False) -> str:
    """Say why this is not one cluster of exactly these members, all voters; "" if it is.

    With `has_silent`, the cluster may list further members.
    """
    ids = {each.cluster_id for each in seen.values()}
    if len(ids) > 1:
        return f"the members are in different clusters: {', '.join(sorted(ids))}"
    members = sorted(each.member_id for each in seen.values())
    for name, each in sorted(seen.items()):
        if not each.leader:
            return f"{name} has no leader"
        if each.member_id == former:
            return f"{name} still has the id {former}, which was removed"
        listed = (row.id for row in each.members if not has_silent or row.id in {*members, former})
        if sorted(listed) != members:
            return f"{name} lists members {', '.join(row.id for row in each.members)}, but {members} answer"
        if any(row.learner for row in each.members):
            return f"{name} lists a learner"
    return ""


def order_leader_last(seen: Mapping[str, EtcdStatus]) -> tuple[str, ...]:
    """Order members with the leader last. HashKV blocks writes on its member, so one is queried after another."""
    return tuple(sorted(seen, key=lambda name: seen[name].leads))


def describe_deciding_zones(zones: Sequence[str]) -> str:
    """Name the zones without which there is no quorum; `zones` has that of each voter, "" if it is unknown."""
    size = len(zones)
    return "; ".join(
        f"with {votes} of {size} votes in zone {zone}, its loss stops the cluster"
        for zone, votes in sorted(Counter(zones).items())
        if zone and size > 1 and size - votes < compute_quorum(size)
    )


def is_corrupt(seen: EtcdStatus) -> bool:
    """Whether an alarm CORRUPT names this member, or no particular one."""
    return any(kind == "CORRUPT" and member in {seen.member_id, "0"} for member, kind in seen.alarms)


def find_leader(statuses: MemberStatuses) -> EtcdStatus | None:
    return next((each for each in statuses.values() if isinstance(each, EtcdStatus) and each.leads), None)


def find_spare_problem(name: str, statuses: MemberStatuses) -> str:
    """Say why the cluster cannot spare a member; "" if it follows, and the others have a quorum without it."""
    leader = find_leader(statuses)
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


# Who leads while a member is blocked or restarted: without an answering leader nobody writes.


def choose_successor(seen: Mapping[str, EtcdStatus], name: str, done: Collection[str] = ()) -> str:
    """Choose the voter that leads instead of `name`; "" if there is no other.

    One that is done already comes first, since it will not be blocked again. Then the one that lags least.
    """
    others = {
        other: each for other, each in seen.items() if other != name and each.leader and not each.learner
    }  # one that knows no leader may be cut off
    return min(others, key=lambda other: (other not in done, -others[other].raft_applied, other), default="")


# Whether a cluster is ready for work on its next member: the one before has to be back first.

SETTLED_S = 10.0  # how long all has to be well; etcd itself counts a peer as connected only after 5 s
LAG_MAX = 1000  # log entries: a member applies them in a moment
SHRINKING_PART = 0.01  # of the data, between two looks: a compaction removes revisions
SHRINKING_BYTES_MIN = 256 << 10  # the size in use goes up and down by some pages with every write


@dataclass(frozen=True, slots=True)
class MemberReading:
    """What one member answered at one moment. `unread` says why a linearizable read through it failed."""

    status: EtcdStatus | NoAnswer
    unread: str = ""
    defragmenting: bool = False
    quota_bytes: int = 0  # of its database; 0 = unknown


def find_unrest(now: Mapping[str, MemberReading], before: Mapping[str, MemberReading]) -> str:
    """Say why the next member has to wait; "" if every member serves, with one leader, and none has work to do."""
    return next(_list_unrest(now, get_statuses(now), get_statuses(before)), "")


def _list_unrest(
    now: Mapping[str, MemberReading], seen: Mapping[str, EtcdStatus], before: Mapping[str, EtcdStatus]
) -> Iterator[str]:
    for name, each in now.items():
        if each.defragmenting:
            yield f"{name} is being defragmented"
        if isinstance(each.status, NoAnswer):
            yield f"{name} does not answer: {each.status}"
        if each.unread:
            yield f"no linearizable read through {name}: {each.unread}"
    if len({each.cluster_id for each in seen.values()}) > 1:
        yield "the members are in different clusters"
    if len(leaders := {each.leader for each in seen.values()}) > 1 or "" in leaders:
        yield "the members do not agree on a leader"
    furthest = max((each.raft_applied for each in seen.values()), default=0)
    for name, status in seen.items():
        if furthest - status.raft_applied > LAG_MAX:
            yield f"{name} is {furthest - status.raft_applied} log entries behind"
        if name in before and is_shrinking(before[name], status):
            yield f"{name} still removes compacted revisions"


def is_shrinking(before: EtcdStatus, now: EtcdStatus) -> bool:
    return before.db_in_use_bytes - now.db_in_use_bytes > max(
        SHRINKING_PART * before.db_in_use_bytes, SHRINKING_BYTES_MIN
    )


def get_statuses(readings: Mapping[str, MemberReading]) -> dict[str, EtcdStatus]:
    """Return the members that answered."""
    return {name: each.status for name, each in readings.items() if isinstance(each.status, EtcdStatus)}
