"""Handle Ctrl-C, a closed terminal and `kill` during work that has to clean up."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

from worker.cli.common.output import print_warning

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@contextmanager
def cleanup_on_interrupt(message: str) -> Iterator[None]:
    """Interrupt the work at the first signal, so that it cleans up.

    The second signal prints `message`, and the third leaves at once.
    """
    signal_count = 0

    def handle_signal(_number: int, _frame: FrameType | None) -> None:
        nonlocal signal_count
        signal_count += 1
        if signal_count == 2:
            print_warning(f"{message}; press Ctrl-C again to leave now")
        else:
            raise KeyboardInterrupt

    previous = {each: signal.signal(each, handle_signal) for each in SIGNALS}
    try:
        yield
    finally:
        for each, handler in previous.items():
            signal.signal(each, handler)


@contextmanager
def ctrl_c_for_child() -> Iterator[None]:
    """Leave Ctrl-C to the child process on the terminal: in a shell it ends a line, not the session."""
    previous = signal.signal(signal.SIGINT, lambda _number, _frame: None)  # a child would inherit an ignored signal
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, previous)
