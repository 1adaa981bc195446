"""Fetch segments ahead of their reader, in batches and within a limit of memory.

Threads only fetch. The reader's own thread checks and decrypts a whole batch, and then decodes it. All that needs the
interpreter, so it takes longer if threads do it side by side.
"""

from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent.futures import Future
from dataclasses import dataclass, field

from activities.attempt import AttemptThreads
from quorate.continuous.segment import SegmentHeader, SegmentName
from quorate.errors import QuorateError

READERS = 16  # the S3 adapter has a connection for each
BATCH_SEGMENTS = 32
AHEAD_BYTES = 32 << 20  # of the batch that is read and the one that is fetched

OpenedSegment = tuple[SegmentHeader, bytes]  # with the compressed records
SegmentOpener = Callable[[SegmentName, bytes], OpenedSegment]
Fetches = deque[tuple[SegmentName, Future[bytes]]]
Opening = tuple[SegmentName, Future[OpenedSegment]]  # an error counts only if the reader gets that far


@dataclass
class KeptSegments:
    """The segments that a command has opened, as far as there is room. It fetches and checks each only once."""

    room_bytes: int = 0
    by_key: dict[str, OpenedSegment] = field(default_factory=dict, repr=False)

    def keep_segment(self, name: SegmentName, opened: OpenedSegment) -> OpenedSegment:
        if name.size_bytes < self.room_bytes:
            self.room_bytes -= name.size_bytes
            self.by_key[name.key] = opened
        return opened


def open_segments_ahead(
    names: Iterable[SegmentName], fetch: Callable[[str], bytes], open_fetched: SegmentOpener
) -> Generator[Opening]:
    """Yield the segments in their order. `fetch` takes a key, and runs in other threads."""
    pool = AttemptThreads(READERS, "segments")
    fetches: Fetches = deque()
    try:
        for batch in _divide_into_batches(names):
            if sum(each.size_bytes for each in batch) + sum(each.size_bytes for each, _ in fetches) > AHEAD_BYTES:
                yield from _open_batch(fetches, open_fetched)
            earlier, fetches = fetches, deque((name, pool.submit(fetch, name.key)) for name in batch)
            yield from _open_batch(earlier, open_fetched)
        yield from _open_batch(fetches, open_fetched)
    finally:
        pool.shutdown(wait=False, cancel_futures=True)


def _divide_into_batches(names: Iterable[SegmentName]) -> Iterator[list[SegmentName]]:
    """Begin with small batches, so that a reader that stops early has fetched little."""
    batch, size_bytes = list[SegmentName](), 0
    for count, name in enumerate(names):
        if batch and (
            len(batch) >= min(BATCH_SEGMENTS, count // 4) or size_bytes + name.size_bytes > AHEAD_BYTES // 2
        ):
            yield batch
            batch, size_bytes = [], 0
            if count == 1:
                yield []  # many readers need only the first segment
        batch.append(name)
        size_bytes += name.size_bytes
    yield batch


def _open_batch(fetches: Fetches, open_fetched: SegmentOpener) -> Iterator[Opening]:
    """Open the fetched segments, and empty `fetches`. The reader learns of an error without a further wait."""
    openings = deque[Opening]()
    while fetches:
        name, opening = fetches[0][0], Future[OpenedSegment]()
        try:
            opening.set_result(open_fetched(name, fetches.popleft()[1].result()))
        except QuorateError as error:
            opening.set_exception(error)
        openings.append((name, opening))
        while openings and (opening.exception() or not fetches):
            yield openings.popleft()
