"""Short pauses of the event loop that all followers share. All times are those of a monotonic clock.

A wake-up costs several times as much as the heartbeat that causes it. So the loop reads its connections in rounds.
"""

import math
from collections.abc import Collection
from dataclasses import dataclass

from quorate.continuous.read_pace import PAUSE_S_MAX, PAUSE_SHARE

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
