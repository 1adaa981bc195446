"""How work on a backup that runs in this process reports its progress."""

from collections.abc import Iterator
from contextlib import AbstractContextManager
from typing import Protocol


class Progress(Protocol):
    """Receives the progress of work. The caller knows the titles of the steps by their keys."""

    def track_step(self, key: str) -> AbstractContextManager[None]:
        """The step runs inside the returned context, and has failed if an exception leaves it."""

    def report_activity(self, text: str) -> None:
        """Receive what the running step does, such as `12 MiB read`. Any thread may call this."""

    def count_bytes(self, pieces: Iterator[bytes], verb: str) -> Iterator[bytes]:
        """Pass the pieces on, and report how many bytes have passed."""

    def show_note(self, note: str) -> None:
        """Receive the reason why the running step waits."""
