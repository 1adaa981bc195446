"""A listing in ranges finds every key once, and the keys that etcd counts for it do not grow with their square."""

from bisect import bisect_left
from random import Random

import pytest

from quorate.etcd.key_ranges import RANGE_END_ALL, KeyRanges, select_neighbours


def list_in_ranges(keys: list[bytes], page_keys: int) -> tuple[list[bytes], int, int]:
    """Return the listed keys, the number of keys that etcd would count, and the number of requests."""
    ranges, listed, counted, requests = KeyRanges(b"\0", [RANGE_END_ALL]), list[bytes](), 0, 0
    while ranges.ends:
        first = bisect_left(keys, ranges.start)
        count = (len(keys) if ranges.ends[-1] == RANGE_END_ALL else bisect_left(keys, ranges.ends[-1])) - first
        page = keys[first : first + min(count, page_keys)]
        ranges.note_page(page, rest=count - len(page))
        listed += page
        counted, requests = counted + count, requests + 1
    return listed, counted, requests


@pytest.mark.parametrize("key_count", [10_000, 80_000])
def test_each_key_is_counted_a_few_times_however_many_pages_there_are(key_count: int) -> None:
    draw, kinds = Random(1), (b"events", b"events", b"pods", b"secrets")
    keys = sorted(
        b"/registry/%s/team-%03d/web-%x" % (draw.choice(kinds), draw.randrange(300), number)
        for number in range(key_count)
    )
    listed, counted, requests = list_in_ranges(keys, 50)
    assert listed == keys
    assert counted < 30 * key_count  # up to the end of all keys, it would be 100 and 800 times
    assert requests < 2 * key_count / 50


@pytest.mark.parametrize("page_keys", [1, 2, 7])
def test_keys_with_the_lowest_and_the_highest_bytes_are_listed_once(page_keys: int) -> None:
    draw = Random(page_keys)
    keys = sorted({bytes(draw.choices(b"\0\1/\xfe\xff", k=draw.randint(1, 6))) for _ in range(2000)})
    assert list_in_ranges(keys, page_keys)[0] == keys


def test_neighbours_end_with_their_directory() -> None:
    assert select_neighbours([b"/a/1", b"/a/2", b"/a/2/x", b"/a/3"]) == [b"/a/1", b"/a/2"]
