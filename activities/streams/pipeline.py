"""Byte pipelines: two tasks at once, a limit on the rate, prefetching, and hashes of what passes."""

import hashlib
import queue
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Executor, Future
from contextlib import contextmanager, suppress
from contextvars import copy_context
from dataclasses import dataclass

from activities.attempt import AttemptThreads
from quorate.common.advice import advise
from quorate.common.converge import Clock, Heartbeat
from quorate.common.errors import Corrupt

# The threads and the pace of a pipeline.

StreamFilter = Callable[[Iterator[bytes]], Iterator[bytes]]

POLL_S = 1.0
JOIN_S = 2.0
HALVED_BYTES_S_MIN = 1 << 20  # a stream that has stalled measures almost nothing, and would then take hours


def run_both[T, U](work: Callable[[], T], other: Callable[[], U]) -> tuple[T, U]:
    """Run both at the same time, and wait for the other even if the first fails."""
    with AttemptThreads(1, "beside") as pool:
        said = pool.submit(other)
        return work(), said.result()


def skip_bytes(size_bytes: int, chunks: Iterator[bytes]) -> Iterator[bytes]:
    for chunk in chunks:
        if rest := chunk[size_bytes:]:
            yield rest
        size_bytes = max(0, size_bytes - len(chunk))


@dataclass(frozen=True, slots=True)
class StreamGuards:
    """Asks the questions of guards beside a stream, which never waits for an answer."""

    threads: Executor
    clock: Clock

    def guard_stream[T](
        self, chunks: Iterator[bytes], every_s: float, look: Callable[[], T], judge: Callable[[T], None]
    ) -> Iterator[bytes]:
        """Yield the chunks. `judge` runs between two of them, and may raise."""
        answer: Future[T] | None = None
        answered_at = self.clock.monotonic()
        for chunk in chunks:
            yield chunk
            if answer is None and self.clock.monotonic() - answered_at >= every_s:
                answer = self.threads.submit(look)
            if answer and answer.done():
                judge(answer.result())
                answer, answered_at = None, self.clock.monotonic()


@dataclass(slots=True)
class RateLimit:
    """Limits the average rate of a stream; 0 means no limit until `halve` is called."""

    bytes_s: float
    clock: Clock
    began: float = 0.0
    passed_bytes: int = 0
    halved: int = 0

    def of(self, chunks: Iterator[bytes]) -> Iterator[bytes]:
        self.began = self.clock.monotonic()
        for chunk in chunks:
            yield chunk
            self.passed_bytes += len(chunk)
            if not self.bytes_s:
                continue
            if (early_s := self.began + self.passed_bytes / self.bytes_s - self.clock.monotonic()) > 0:
                self.clock.sleep(early_s)

    def halve(self) -> None:
        """Halve the present limit, or the measured rate if there is no limit, but not below HALVED_BYTES_S_MIN."""
        now = self.clock.monotonic()
        measured_bytes_s = self.passed_bytes / max(now - self.began, 0.001)
        halved_bytes_s = max(HALVED_BYTES_S_MIN, (self.bytes_s or measured_bytes_s) / 2)
        self.bytes_s = min(self.bytes_s or halved_bytes_s, halved_bytes_s)
        self.began, self.passed_bytes, self.halved = now, 0, self.halved + 1


class _EndOfItems:
    """Marks the end of the stream."""


@contextmanager
def prefetch_chunks(items: Iterator[bytes], depth: int, tick: Heartbeat) -> Iterator[Iterator[bytes]]:
    """Read in another thread, at most `depth` items ahead of the consumer."""
    items_queue: queue.Queue[bytes | _EndOfItems | BaseException] = queue.Queue(depth)
    over = threading.Event()

    def place(item: bytes | _EndOfItems | BaseException) -> None:
        while not over.is_set():
            with suppress(queue.Full):
                items_queue.put(item, timeout=POLL_S)
                return

    def read() -> None:
        try:
            for item in items:
                place(item)
                if over.is_set():
                    return
            place(_EndOfItems())
        except BaseException as error:  # noqa: BLE001 - it is raised again by whoever takes the items
            place(error)

    reader = threading.Thread(target=copy_context().run, args=(read,), name="ahead", daemon=True)
    reader.start()
    try:
        yield _take_items(items_queue, tick)
    finally:
        over.set()
        reader.join(JOIN_S)  # a thread that waits for bytes ends when its connection is closed


def _take_items(items_queue: queue.Queue[bytes | _EndOfItems | BaseException], tick: Heartbeat) -> Iterator[bytes]:
    taken_bytes = 0
    while True:
        tick(f"{taken_bytes >> 20} MiB read")
        try:
            item = items_queue.get(timeout=POLL_S)
        except queue.Empty:
            continue
        if isinstance(item, _EndOfItems):
            return
        if isinstance(item, BaseException):
            raise item
        taken_bytes += len(item)
        yield item
        del item


# Count and hash the bytes of a stream, or compare them with a known hash.


def report_chunks(chunks: Iterable[bytes], verb: str, tick: Heartbeat) -> Iterator[bytes]:
    """Pass the chunks on, and report how many bytes have passed."""
    size_bytes = 0
    for chunk in chunks:
        size_bytes += len(chunk)
        tick(f"{size_bytes} bytes {verb}")
        yield chunk


class StreamChecksum:
    """The size and the sha256 of a stream."""

    def __init__(self) -> None:
        self.size_bytes, self.digest = 0, hashlib.sha256()

    def of(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        for chunk in chunks:
            self.digest.update(chunk)
            self.size_bytes += len(chunk)
            yield chunk

    @property
    def sha256(self) -> str:
        return self.digest.hexdigest()

    @property
    def size_and_sha256(self) -> tuple[int, str]:
        return self.size_bytes, self.sha256


def drain_stream(chunks: Iterable[bytes]) -> None:
    """Read the stream to its end, for the steps that process it on the way."""
    deque(chunks, maxlen=0)


def check_before_last(chunks: Iterable[bytes], check: Callable[[], None]) -> Iterator[bytes]:
    """Yield the chunks, but the last one only after the check has passed. A wrong stream is thus never complete."""
    held = b""
    for chunk in chunks:
        if held:
            yield held
        held = chunk
    check()
    yield held


def verify_sha256(chunks: Iterator[bytes], wanted: str, key: str) -> Iterator[bytes]:
    """Yield the chunks. Corrupt is raised before the last one if they are not the stored ones."""
    passed = StreamChecksum()

    def check() -> None:
        if passed.sha256 != wanted:
            raise Corrupt(
                f"{key} in the store was changed: it has sha256 {passed.sha256[:12]}…, but its manifest says "
                f"{wanted[:12]}…; nothing was stopped",
                next=advise("snapshots ls", comment="and restore an earlier one with --snapshot"),
            )

    return check_before_last(passed.of(chunks), check)
