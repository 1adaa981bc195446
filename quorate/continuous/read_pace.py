"""Short pauses in the watch of a busy cluster. Answers that have piled up cost less than a wake-up for each one.

The watch stays open during a pause. A new watch for each batch would cost less still, but a compaction to the newest
revision would then leave a gap.
"""

import math
from dataclasses import dataclass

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
