"""The pauses of the followers: of their event loop, of a watch, and between two listings."""

import math
from collections.abc import Collection
from dataclasses import dataclass

# Short pauses of the event loop that all followers share. All times are those of a monotonic clock.
# A wake-up costs several times as much as the heartbeat that causes it. So the loop reads its connections in rounds.

PAUSE_S_PER_FOLLOWER = 0.001  # with few followers, a pause collects too few answers
BUSY_ROUNDS = 3
BUSY_AWAKE_S, CONNECTING_AWAKE_S = 0.2, 1.0
ALIGNED_SHARE = 0.25  # of a period


def choose_loop_pause_s(every_s: Collection[float]) -> float:
    """Choose the longest pause from the setting `every` of each follower."""
    return min(PAUSE_S_MAX, PAUSE_S_PER_FOLLOWER * len(every_s), PAUSE_SHARE * min(every_s, default=0.0))


def align_due_time(began: float, period_s: float) -> float:
    """Return the end of a period, moved forward to a time at which the periods of other followers end too."""
    return began + period_s - began % (period_s * ALIGNED_SHARE)


@dataclass(slots=True)
class LoopPace:
    """The pace of the loop. Each pause ends a round."""

    pause_s: float = 0.0
    rounds: int = 0
    pause_ends_at: float = -math.inf
    awake_until: float = -math.inf

    def may_pause(self, now: float) -> bool:
        return self.pause_s > 0 and now >= self.awake_until

    def begin_pause(self, now: float) -> float:
        """Return the end of the pause. One that a timer or a thread has interrupted goes on."""
        if now >= self.pause_ends_at:
            self.rounds, self.pause_ends_at = self.rounds + 1, now + self.pause_s
        return self.pause_ends_at

    def keep_awake(self, until: float) -> None:
        self.awake_until = max(self.awake_until, until)


@dataclass(slots=True)
class WatchRounds:
    """The rounds in a row in which one watch has had answers.

    gRPC hands over one answer at a time. On an overloaded machine, pauses would limit a watch to one in each round.
    """

    pace: LoopPace
    first: float = -math.inf
    last: float = -math.inf

    def note_answer(self, now: float) -> None:
        """Keep the loop awake while answers may be piling up."""
        if self.pace.rounds > self.last + 1:
            self.first = self.pace.rounds
        self.last = self.pace.rounds
        if self.last - self.first >= BUSY_ROUNDS:
            self.pace.keep_awake(now + BUSY_AWAKE_S)


# Short pauses in the watch of a busy cluster. Answers that have piled up cost less than a wake-up for each one.
#
# The watch stays open during a pause. A new watch for each batch would cost less still, but a compaction to the
# newest revision would then leave a gap.

PAUSE_S_MAX, PAUSE_SHARE = 0.08, 0.08  # the share is that of `every`
AWAITED_S_MIN = 0.0005  # an answer that comes faster has already been there
BUSY_S_MAX = 0.02  # if answers are further apart, a pause collects too few
AWAITED_IN_A_ROW = 2
LATE_S, LATE_REST_S = 0.25, 30.0


@dataclass(slots=True)
class ReadPace:
    """The pace of one watch. All times are those of a monotonic clock."""

    every_s: float
    awaited_answers: int = 0
    rests_until: float = -math.inf

    def choose_pause_s(self, *, now: float, waited_s: float, late_s: float) -> float:
        """Choose the pause after an answer. `late_s` is the time since a reading has shown its revision.

        On an overloaded machine, every answer seems to be awaited. So a late answer ends the pauses for some time.
        """
        if late_s > LATE_S:
            self.rests_until = now + LATE_REST_S
        self.awaited_answers = self.awaited_answers + 1 if AWAITED_S_MIN <= waited_s <= BUSY_S_MAX else 0
        if self.awaited_answers < AWAITED_IN_A_ROW or now < self.rests_until:
            return 0.0
        self.awaited_answers = 0
        return min(PAUSE_S_MAX, self.every_s * PAUSE_SHARE)


# The pause between two listings of a whole change log, which grows with the log.

PAUSE_S_MIN = 3600.0
SEGMENTS_AN_HOUR = 20_000  # S3 lists 1,000 with one request


def compute_listing_pause_s(segment_count: int) -> float:
    """Compute a pause with which the requests of an hour do not grow with the log."""
    return max(PAUSE_S_MIN, 3600.0 * segment_count / SEGMENTS_AN_HOUR)
