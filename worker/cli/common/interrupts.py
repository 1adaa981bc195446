"""Handles Ctrl-C, a closed terminal and `kill` during work that has to clean up."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

from worker.cli.common.output import print_warning

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@contextmanager
def cleanup_on_interrupt(what: str) -> Iterator[None]:
    """Interrupt the work at the first signal, so that it cleans up; say `what` at the second; leave at the third."""
    heard = 0

    def hear(_number: int, _frame: FrameType | None) -> None:
        nonlocal heard
        heard += 1
        if heard == 2:
            print_warning(f"{what}; press Ctrl-C again to leave now")
        else:
            raise KeyboardInterrupt

    before = {each: signal.signal(each, hear) for each in SIGNALS}
    try:
        yield
    finally:
        for each, handler in before.items():
            signal.signal(each, handler)


@contextmanager
def ctrl_c_for_child() -> Iterator[None]:
    """Leave Ctrl-C to the child process on the terminal: in a shell it ends a line, not the session."""
    before = signal.signal(signal.SIGINT, lambda _number, _frame: None)  # a child would inherit an ignored signal
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)
