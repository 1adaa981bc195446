"""Whether a cluster is ready for work on its next member: the one before has to be back first."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from quorate.errors import NoAnswer
from quorate.etcd.members import EtcdStatus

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
