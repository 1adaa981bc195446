"""Store the children of all branch pages in packed form: as a list they would need too much memory at 8 GiB."""

import zlib
from array import array
from collections.abc import Iterator
from itertools import accumulate, pairwise
from typing import NamedTuple

BLOCK_NUMBERS = 1 << 14
NUMBER_TYPE = "I"
NUMBER_BYTES = array(NUMBER_TYPE).itemsize


class BranchPage(NamedTuple):
    """A branch page, its last child, and all its children in the order of the file."""

    number: int
    last: int
    children: Iterator[int]


class BranchIndex:
    """Packed children: about two bytes each for pages at random places, almost nothing for adjacent pages."""

    def __init__(self) -> None:
        self._blocks: list[bytes] = []
        self._open = array(NUMBER_TYPE)

    def add(self, number: int, children: list[int]) -> None:
        """Add a page. Its children are sorted, so that each is stored as a small distance from the one before."""
        ordered = sorted(children)
        self._open.extend((number, len(children), children[-1], ordered[0]))
        self._open.extend(after - before for before, after in pairwise(ordered))
        if len(self._open) >= BLOCK_NUMBERS:
            self._blocks.append(pack_numbers(self._open))
            self._open = array(NUMBER_TYPE)

    def __iter__(self) -> Iterator[BranchPage]:
        for block in self._blocks:
            yield from _read_branches(unpack_numbers(block))
        yield from _read_branches(self._open)


def _read_branches(numbers: array[int]) -> Iterator[BranchPage]:
    at = 0
    while at < len(numbers):
        number, count, last = numbers[at : at + 3]
        at += 3 + count
        yield BranchPage(number, last, accumulate(numbers[at - count : at]))


def pack_numbers(numbers: array[int]) -> bytes:
    """Pack all lowest bytes first, then all second ones, and so on: the high bytes are nearly always 0."""
    raw = numbers.tobytes()
    return zlib.compress(b"".join(raw[at::NUMBER_BYTES] for at in range(NUMBER_BYTES)), 1)


def unpack_numbers(block: bytes) -> array[int]:
    planes = zlib.decompress(block)
    raw, length = bytearray(len(planes)), len(planes) // NUMBER_BYTES
    for at in range(NUMBER_BYTES):
        raw[at::NUMBER_BYTES] = planes[at * length : (at + 1) * length]
    return array(NUMBER_TYPE, bytes(raw))
