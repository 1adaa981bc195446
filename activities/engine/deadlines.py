"""Wait for a state, or repeat a request, until a deadline."""

from collections.abc import Callable
from dataclasses import dataclass

from quorate.common.converge import Clock, Heartbeat
from quorate.common.errors import QuorateError


def ignore_progress(_progress: str) -> None:
    """Drop a report of progress, because nobody waits for it."""


@dataclass(frozen=True, slots=True)
class Deadline:
    """The end of one wait, or of several that share their time. Each of them tries at least once."""

    clock: Clock
    tick: Heartbeat
    at: float  # by the monotonic clock

    @property
    def left_s(self) -> float:
        return self.at - self.clock.monotonic()

    @property
    def is_over(self) -> bool:
        return self.left_s <= 0

    def pause(self, progress: str, poll_s: float) -> None:
        self.tick(progress)
        self.clock.sleep(poll_s)

    def wait_until[T](self, look: Callable[[], T], poll_s: float, find_obstacle: Callable[[T], str] = str) -> T:
        """Look until nothing is in the way or the time is over, and return the last answer.

        `find_obstacle` says what an answer lacks, or returns "". Without it, `look` says that itself.
        """
        while (obstacle := find_obstacle(seen := look())) and not self.is_over:
            self.pause(obstacle, poll_s)
        return seen

    def retry[T](
        self, ask: Callable[[], T], poll_s: float, may_pass: Callable[[QuorateError], bool], progress: str = ""
    ) -> T:
        """Repeat a request while its error may pass, and raise the last error if the time is over.

        The heartbeat has `progress`, or else the error.
        """
        while True:
            try:
                return ask()
            except QuorateError as error:
                if not may_pass(error) or self.is_over:
                    raise
                self.pause(progress or str(error), poll_s)


def start_deadline(clock: Clock, within_s: float, tick: Heartbeat = ignore_progress) -> Deadline:
    """Begin a wait. Without `tick` it reports nothing, and a cancel does not end it."""
    return Deadline(clock, tick, clock.monotonic() + within_s)
