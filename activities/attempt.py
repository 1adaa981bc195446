"""The running attempt of a step: what it does, which bytes it moves, and whether it has to stop.

The code of a step writes this state, and the daemon's interceptors read it. Outside a step, nobody reads it.
"""

import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import ContextVar, copy_context
from dataclasses import dataclass, field

BULK_BYTES = 256 << 10  # less than this, read again and again, is a poll and no transfer


@dataclass(eq=False, slots=True)
class Attempt:
    """One attempt. Only the time in which it moves no bytes counts against its limit."""

    furthest_bytes: dict[str, int] = field(default_factory=dict)  # by transfer, in all attempts of the step
    read_clock: Callable[[], float] = time.monotonic
    text: str = ""
    transfer_text: str = ""  # shown in place of `text` while the main transfer runs
    moving_s: float = 0.0
    advancing_s: float = 0.0  # the part of `moving_s` in which a transfer got further than ever before
    moved_at: float = 0.0
    build_stop_error: Callable[[], Exception] | None = None  # set if the attempt is cancelled or given up
    lock: threading.Lock = field(default_factory=threading.Lock)

    def raise_if_stopped(self) -> None:
        if self.build_stop_error:
            raise self.build_stop_error()

    def note_position(self, transfer: str, position_bytes: int, since: float) -> None:
        """Note that a transfer, which began at `since`, has reached a position."""
        with self.lock:
            is_further = position_bytes > self.furthest_bytes.get(transfer, 0)
            if is_further or position_bytes > BULK_BYTES:
                now = self.read_clock()
                elapsed_s, self.moved_at = now - max(since, self.moved_at), now
                self.moving_s += elapsed_s
                if is_further:
                    self.advancing_s += elapsed_s
                    self.furthest_bytes[transfer] = position_bytes


CURRENT_ATTEMPT = ContextVar[Attempt | None]("attempt", default=None)


def get_attempt() -> Attempt:
    return CURRENT_ATTEMPT.get() or Attempt()


def report_progress(text: str) -> None:
    """Say what the step does. An attempt that was cancelled or given up ends here."""
    attempt = get_attempt()
    attempt.raise_if_stopped()
    attempt.text = text


def track_transfer(name: str, chunks: Iterable[bytes], start_bytes: int = 0) -> Iterator[bytes]:
    """Pass the chunks on as progress of the caller's attempt, in whichever thread they are read."""
    attempt = get_attempt()

    def pass_chunks() -> Iterator[bytes]:
        position_bytes, since = start_bytes, attempt.read_clock()
        for chunk in chunks:
            position_bytes += len(chunk)
            attempt.note_position(name, position_bytes, since)
            if position_bytes > BULK_BYTES:  # the cleanup after a cancel may still read and write
                attempt.raise_if_stopped()
            yield chunk

    return pass_chunks()


def show_transfer(verb: str, chunks: Iterable[bytes], total_bytes: int, start_bytes: int = 0) -> Iterator[bytes]:
    """Track the main transfer of a step, and show how far it has come if its size is known."""
    attempt, tracked = get_attempt(), track_transfer(verb, chunks, start_bytes)

    def pass_chunks() -> Iterator[bytes]:
        position_bytes = start_bytes
        try:
            for chunk in tracked:
                yield chunk
                position_bytes += len(chunk)
                attempt.transfer_text = f"{position_bytes} of {max(position_bytes, total_bytes)} bytes {verb}"
        finally:
            attempt.transfer_text = ""

    return pass_chunks() if total_bytes else tracked


class AttemptThreads(ThreadPoolExecutor):
    """Threads whose work belongs to the attempt that submits it."""

    def submit[**P, T](self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        context = copy_context()
        return super().submit(lambda: context.run(fn, *args, **kwargs))
