"""One reading for several takers, as nodes that are sent the same snapshot."""

import itertools
import threading
from collections.abc import Iterator

import pytest

from activities.streams.node_upload import WINDOW, SharedReads
from deploy.lab.process import poll_until
from quorate.common.errors import Unreachable
from tests.support.waiting import wait_until

PIECES = [bytes([number]) * 3 for number in range(4 * WINDOW)]
WHOLE = b"".join(PIECES)


class Source:
    """Counts how often it is begun, and how far it was read."""

    def __init__(self, fails_at: int = len(PIECES)) -> None:
        self.begun, self.read, self.fails_at = 0, 0, fails_at

    def __call__(self) -> Iterator[bytes]:
        self.begun += 1
        for number, piece in enumerate(PIECES):
            if number == self.fails_at:
                raise Unreachable("the store is away")
            self.read += 1
            yield piece


def test_concurrent_readers_share_one_read():
    source, shared = Source(), SharedReads()
    first, second = shared.of("a", source), shared.of("a", source)
    both = [(one, other) for one, other in zip(first, second, strict=True)]
    assert both == [(piece, piece) for piece in PIECES]
    assert source.begun == 1
    wait_until(lambda: not shared.going_on)


def test_late_reader_starts_its_own_read():
    source, shared = Source(), SharedReads()
    first = shared.of("a", source)
    begun = list(itertools.islice(first, 2))
    assert b"".join(shared.of("a", source)) == WHOLE
    assert b"".join((*begun, *first)) == WHOLE
    assert source.begun == 2


def test_download_waits_for_expected_reader():
    source, shared = Source(), SharedReads(join_s=60)
    first, early = shared.of("a", source, consumers=2), []
    thread = threading.Thread(target=lambda: early.append(b"".join(first)))
    thread.start()
    thread.join(0.1)
    assert source.begun == 0
    assert b"".join(shared.of("a", source, consumers=2)) == WHOLE
    thread.join(60)
    assert (early, source.begun) == ([WHOLE], 1)


def test_download_begins_without_reader_that_never_comes():
    assert b"".join(SharedReads(join_s=0.01).of("a", Source(), consumers=3)) == WHOLE


def test_different_objects_are_read_separately():
    one, other, shared = Source(), Source(), SharedReads()
    assert b"".join(shared.of("a", one)) == b"".join(shared.of("b", other)) == WHOLE
    assert (one.begun, other.begun) == (1, 1)


def test_stalled_reader_continues_with_its_own_read():
    source, shared = Source(), SharedReads(patience_s=0.05)
    fast, slow = shared.of("a", source), shared.of("a", source)
    begun = next(slow)
    assert b"".join(fast) == WHOLE
    assert source.begun == 1
    assert begun + b"".join(slow) == WHOLE
    assert source.begun == 2


def test_shared_read_stays_close_to_slowest_reader():
    source, shared = Source(), SharedReads()
    slow = shared.of("a", source)
    next(slow)
    wait_until(lambda: source.read >= WINDOW)
    assert source.read <= WINDOW + 2
    assert b"".join(slow) == WHOLE[3:]


def test_error_of_shared_read_reaches_all_readers():
    source, shared = Source(fails_at=WINDOW + 4), SharedReads()
    one, other = shared.of("a", source), shared.of("a", source)
    with pytest.raises(Unreachable, match="the store is away"):
        list(zip(one, other, strict=True))
    with pytest.raises(Unreachable, match="the store is away"):
        list(other)
    assert source.begun == 1


def test_shared_read_ends_without_readers():
    source, shared = Source(), SharedReads()
    one, other = shared.of("a", source), shared.of("a", source)
    next(one)
    next(other)
    one.close()
    other.close()
    wait_until(lambda: not shared.going_on)
    assert source.read <= WINDOW + 2


def test_readers_in_separate_threads_each_get_all_data():
    source, shared, got = Source(), SharedReads(), []
    takers = [shared.of("a", source) for _ in range(3)]
    threads = [threading.Thread(target=lambda each=each: got.append(b"".join(each))) for each in takers]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(10)
    assert got == [WHOLE] * 3
    assert source.begun == 1


def test_readers_that_are_all_slow_keep_one_read():
    source, shared = Source(), SharedReads(patience_s=0.001)
    first, second = (shared.of("a", source, consumers=2) for _ in range(2))
    wait_until(lambda: source.read > WINDOW)
    assert not poll_until(lambda: not shared.going_on, 0.1)
    assert [one for one, _ in zip(first, second, strict=True)] == list(PIECES)
    assert source.begun == 1
