"""The order, the errors and the memory of segments that are fetched ahead."""

import pytest

from activities.continuous.segments import AHEAD_BYTES, BATCH_SEGMENTS, open_segments_ahead
from quorate.common.errors import Missing
from quorate.continuous.segment import SegmentName


@pytest.mark.parametrize(
    ("size_bytes", "ahead_max"), [(1, 2 * BATCH_SEGMENTS), (AHEAD_BYTES // 8, 8), (AHEAD_BYTES * 2, 1)]
)
def test_segments_and_their_errors_come_in_order_and_within_the_limit(size_bytes, ahead_max) -> None:
    names = [SegmentName("demo", "chain", each, each, 0, 0, size_bytes) for each in range(1, 301)]
    fetched, results = [], []

    def fetch(key: str) -> bytes:
        fetched.append(key)
        if key == names[200].key:
            raise Missing(key)
        return key.encode()

    for name, opening in open_segments_ahead(names, fetch, lambda _, data: (None, data)):
        assert len(fetched) - len(results) <= (ahead_max if results else 1)
        results.append((name, None if opening.exception() else opening.result()[1]))
    assert results == [(each, None if each is names[200] else each.key.encode()) for each in names]
