"""Fuzz the readers of pages. Damage is Corrupt: never another exception, a hang, or a snapshot with other keys.

The sha256 is computed after the damage, as if the member's own disk had caused it. Nothing can then notice other
bytes inside a key or a value, so only damage to the structure has to leave the content unchanged.
"""

from collections.abc import Iterator
from contextlib import suppress
from random import Random

import pytest

from activities.backup.snapshot_examination import SnapshotExamination
from activities.streams.pipeline import drain_stream
from quorate.common.errors import BadInput, Corrupt
from quorate.continuous.fold import Fold
from quorate.etcd.database.bbolt import PAGE_HEADER
from quorate.etcd.database.last_revision import find_last_revision
from tests.fakes import database
from tests.support.continuous.folds import (
    build_put,
    build_tombstone,
    check_snapshot,
    ignore_progress,
    open_bytes,
    read_buckets,
)

PAGE_BYTES = 1024
RECORDS = [build_put(2 + at, b"/key/%d" % at, b"\xee" * (at * 97 % 1500), lease=at % 3) for at in range(18)]
RECORDS += [build_tombstone(20, b"/key/3"), build_put(21, b"/last")]
SHAPES = (
    database.database(
        [RECORDS[at : at + 4] for at in range(0, 20, 4)],
        5,
        page_bytes=PAGE_BYTES,
        free=[RECORDS[4:7]],
    ),
    database.database([RECORDS[-3:]], page_bytes=PAGE_BYTES, root_split=True, meta_apart=True),
    database.database([RECORDS[-2:]], page_bytes=PAGE_BYTES)[: 3 * PAGE_BYTES]
    + database.leaf(3, [], PAGE_BYTES)
    + database.leaf(4, [(b"key", database.inline(RECORDS[-2:])), (b"meta", database.inline([]))], PAGE_BYTES, 1),
)
SEEDS = (0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 20)))


def fold_database(db: bytes) -> bytes:
    return b"".join(Fold(open_bytes(db), lambda: iter(()), 21, ignore_progress).read_chunks())


def list_structure_offsets(db: bytes) -> Iterator[int]:
    """List the offsets of both meta pages' fields, and of each other page's header and table of elements."""
    at = 0
    while at < len(db):
        _, flags, count, overflow = PAGE_HEADER.unpack_from(db, at)
        yield from range(at, at + (80 if flags == database.META else 16 + 16 * count))
        at += (overflow + 1) * PAGE_BYTES


def damage_database(db: bytes, random: Random, offsets: list[int]) -> bytes:
    damaged = bytearray(db)
    for _ in range(random.choice((1, 1, 2, 8))):
        at = random.choice(offsets)
        damaged[at] = random.choice((0, 1, 2, 16, 255, random.randrange(32), damaged[at] ^ 1 << random.randrange(8)))
    if not random.randrange(10):
        source, target = (random.randrange(len(db) // PAGE_BYTES) * PAGE_BYTES for _ in range(2))
        damaged[target + 8 : target + PAGE_BYTES] = db[source + 8 : source + PAGE_BYTES]
    return bytes(damaged[: random.randrange(len(db))] if not random.randrange(30) else damaged)


@pytest.mark.parametrize("shape", range(len(SHAPES)))
@pytest.mark.parametrize("mask", [1, *(pytest.param(1 << bit, marks=pytest.mark.long) for bit in range(1, 8))])
def test_flipped_bit_in_the_structure_is_corrupt_or_changes_no_record(shape, mask) -> None:
    db, refused = SHAPES[shape], 0
    intact = read_buckets(fold_database(db))[b"key"]
    for at in list_structure_offsets(db):
        try:
            snapshot = fold_database(db[:at] + bytes([db[at] ^ mask]) + db[at + 1 :])
        except Corrupt:
            refused += 1
        else:
            assert read_buckets(snapshot)[b"key"] == intact, f"offset {at}"
    assert refused


@pytest.mark.parametrize("seed", SEEDS)
def test_damaged_database_is_corrupt_for_every_reader_or_folds_into_a_valid_snapshot(seed) -> None:
    random, refused = Random(seed), 0
    for db in SHAPES:
        offsets = [at for at, byte in enumerate(db) if byte not in {0, 0xEE}] + list(list_structure_offsets(db))
        for _ in range(600):
            damaged = damage_database(db, random, offsets)
            with suppress(Corrupt):
                find_last_revision(open_bytes(damaged))
            with suppress(Corrupt):
                found = SnapshotExamination(0)
                drain_stream(found.check_pages(found.check_bytes([database.snapshot(damaged)])))
                found.count_keys()
            try:
                snapshot = fold_database(damaged)
            except Corrupt, BadInput:  # a damaged revision may be later than the one that is asked for
                refused += 1
            else:
                assert check_snapshot(snapshot) == 21
    assert 0 < refused < 600 * len(SHAPES)


def test_branch_that_names_itself_is_corrupt() -> None:
    pages = database.Pages(PAGE_BYTES)
    loop = pages.branch([(RECORDS[0][0], pages.next), (RECORDS[1][0], pages.next)])
    root = pages.leaf([(b"key", database.bucket(loop)), (b"meta", database.inline([]))], bucket=1)
    metas = b"".join(database.meta(number, root, pages.next, number, PAGE_BYTES) for number in range(2))
    with pytest.raises(Corrupt, match=f"page {loop} of the database is in use and damaged: it is used twice"):
        fold_database(metas + bytes(PAGE_BYTES) + b"".join(pages.made))
