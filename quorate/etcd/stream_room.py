"""Decide whether a member has room below its quota for the rest of a snapshot stream.

etcd holds one read transaction for the whole stream, and bbolt then keeps every page that a commit replaces. Such
pages count as in use. Commits take the free pages first, and then they lengthen the file, many times as fast.
etcd compares the quota with the length of the file, and one member's alarm stops the writes of all.
"""

import math
from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto

from quorate.common.advice import advise
from quorate.common.errors import NearQuota
from quorate.common.quantities import format_size
from quorate.etcd.defragmentation import NOSPACE_ALARM
from quorate.etcd.members import EtcdStatus

MARGIN_BYTES_MIN = 2 << 20  # etcd adds the size of a request to that of the file, and a request may have 1.5 MiB
MARGIN_PART = 0.01  # of the quota
UNKNOWN_ROOM_PART = 0.05  # of the file: the room beyond it that is assumed if the quota is unknown
GROWTH_BYTES_S_MIN = 256 << 10  # a few small writes a second cause this much, and they may begin at any time
SAFETY_FACTOR = 4.0
FORECAST_FACTOR = 60.0  # a stream that has stalled is expected to need this many times its age
DRAIN_WITHIN_S = 10.0
END_WITHIN_S, END_WITHIN_LOOKS = 1.0, 3  # whichever is longer: a distant member answers late
GROWTH_PERIOD_S_MIN = 0.5  # one large commit at the start is no rate
RECENT_S, PACE_S = 1.0, 5.0  # the periods over which the latest growth and the consumer's pace are measured
LOOK_S_MIN, LOOK_S_MAX = 0.1, 1.0
LOOKS_IN_ROOM = 20


class StreamVerdict(Enum):
    GO_ON = auto()
    DRAIN = auto()  # read the rest at full speed
    END = auto()


@dataclass(frozen=True, slots=True)
class SizeReading:
    """The size of the member's database, and how much of the stream had arrived by then."""

    at: float
    db_bytes: int
    in_use_bytes: int
    read_bytes: int
    has_nospace: bool = False


@dataclass(frozen=True, slots=True)
class StreamRoom:
    """The readings of one stream. The first is from its start, so its `db_bytes` are the size of the stream."""

    readings: Sequence[SizeReading]
    quota_bytes: int  # 0 if it is unknown; negative if etcd has none
    now: float  # later than the last reading if the member has not answered since
    look_s: float = 0.0  # how long the last question to the member took

    @property
    def age_s(self) -> float:
        return self.now - self.readings[0].at

    @property
    def unread_bytes(self) -> int:
        return max(0, self.readings[0].db_bytes - self.readings[-1].read_bytes)

    @property
    def limit_bytes(self) -> float:
        """The size that the file may reach. A nearly full one may still use half of what is left."""
        start_bytes = self.readings[0].db_bytes
        if self.quota_bytes <= 0:
            return math.inf if self.quota_bytes else start_bytes * (1 + UNKNOWN_ROOM_PART)
        margin_bytes = max(MARGIN_BYTES_MIN, MARGIN_PART * self.quota_bytes)
        return self.quota_bytes - min(margin_bytes, (self.quota_bytes - start_bytes) / 2)

    def find_reading(self, age_s: float) -> SizeReading:
        """Find the newest reading that is at least this much older than the last one, or else the first."""
        older = bisect_right(self.readings, self.readings[-1].at - age_s, key=lambda each: each.at)
        return self.readings[max(0, older - 1)]

    def estimate_room_s(self, period_s: float, least_growth_bytes_s: float = 0.0) -> float:
        """Estimate how long the room lasts at the growth of the last `period_s`.

        Free pages are room. A large value may fit none of them, so the length of the file counts too.
        """
        before, last = self.find_reading(period_s), self.readings[-1]
        elapsed_s = max(GROWTH_PERIOD_S_MIN, last.at - before.at)
        use_bytes_s = max(least_growth_bytes_s, (last.in_use_bytes - before.in_use_bytes) / elapsed_s)
        room_s = min(
            compute_duration_s(self.limit_bytes - last.in_use_bytes, use_bytes_s),
            compute_duration_s(self.limit_bytes - last.db_bytes, (last.db_bytes - before.db_bytes) / elapsed_s),
        )
        return max(0.0, room_s - (self.now - last.at))

    def estimate_rest_s(self, period_s: float) -> float:
        """Estimate how long the stream still needs at the pace of the last `period_s`."""
        before, last = self.find_reading(period_s), self.readings[-1]
        read_bytes_s = (last.read_bytes - before.read_bytes) / (self.now - before.at or math.inf)
        return compute_duration_s(self.unread_bytes, read_bytes_s)


def has_nospace(status: EtcdStatus) -> bool:
    return any(kind == NOSPACE_ALARM for _, kind in status.alarms)


def build_size_reading(status: EtcdStatus, *, at: float, read_bytes: int) -> SizeReading:
    in_use_bytes = status.db_in_use_bytes or status.db_bytes
    return SizeReading(at, status.db_bytes, in_use_bytes, read_bytes, has_nospace(status))


def compute_duration_s(size_bytes: float, bytes_s: float) -> float:
    return max(0.0, size_bytes) / bytes_s if bytes_s > 0 else math.inf


def judge_stream(room: StreamRoom, *, may_end: bool) -> StreamVerdict:
    """Drain early, which costs only a temporary file. End late, and only for growth that was measured.

    Under NOSPACE an end protects nothing any more, and with an unknown quota nothing shows that it is needed. If the
    file has reached the quota, the next write raises that alarm, or else the member's real quota is larger.
    """
    may_end = may_end and room.readings[-1].db_bytes < room.quota_bytes and not room.readings[-1].has_nospace
    reaction_s = max(END_WITHIN_S, END_WITHIN_LOOKS * room.look_s)
    if may_end and room.estimate_room_s(RECENT_S) < min(reaction_s, room.estimate_rest_s(RECENT_S)):
        return StreamVerdict.END
    room_s = min(room.estimate_room_s(period_s, GROWTH_BYTES_S_MIN) for period_s in (RECENT_S, math.inf))
    needed_s = min(SAFETY_FACTOR * room.estimate_rest_s(PACE_S), FORECAST_FACTOR * room.age_s)
    return StreamVerdict.DRAIN if room_s < max(DRAIN_WITHIN_S, needed_s) else StreamVerdict.GO_ON


def choose_look_pause_s(room: StreamRoom) -> float:
    """Look more often at the start, when the growth is not known yet, and as the room gets smaller."""
    room_s = room.estimate_room_s(RECENT_S, GROWTH_BYTES_S_MIN)
    return max(LOOK_S_MIN, min(LOOK_S_MAX, room.age_s / 2, room_s / LOOKS_IN_ROOM))


def explain_ended_stream(room: StreamRoom, member: str, file_problem: str) -> NearQuota:
    """Build the error of an ended stream. `file_problem` says why no temporary file took the rest."""
    first, last = room.readings[0], room.readings[-1]
    obstacle = file_problem or "the stream was too slow for the member's writes"
    return NearQuota(
        f"the snapshot of {member} was ended before etcd would refuse all writes: its database has "
        f"{format_size(last.db_bytes)} of a quota of {format_size(room.quota_bytes)}, and its used part grew by "
        f"{format_size(max(0, last.in_use_bytes - first.in_use_bytes))} in {last.at - first.at:.1f} s; {obstacle}. "
        "Make room in etcd with `quorate maintain` or `quorate defrag`, or raise its quota with `quorate set-flags`",
        next=advise("page", "QuorateBackupNearQuota"),
    )
