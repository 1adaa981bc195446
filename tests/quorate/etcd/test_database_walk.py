"""What a database holds and which of its pages are sound, told while it passes."""

import hashlib
import struct
from collections.abc import Iterator
from random import Random

import pytest

from quorate.common.errors import Corrupt
from quorate.etcd.database.bbolt import COUNTED_MAX, OTHER_PREFIXES, PREFIXES_MAX, get_key_prefix, read_meta_page
from quorate.etcd.database.page_check import PageCheck, PageCheckResult
from quorate.etcd.database.page_reader import BranchIndex, Compaction, PageReader, PageUsage
from quorate.etcd.database.snapshot_check import PIECE_BYTES, join_blobs
from tests.fakes.database import BRANCH, LEAF, PAGE, Element, database, inline, key, key_value, page
from tests.fakes.database import Pages as Made
from tests.fakes.database import meta as meta_page

ROWS = [(key(revision), key_value(b"/registry/pods/a/%d" % revision, b"v" * revision)) for revision in range(2, 300)]


def leaves(rows: list[Element], per_leaf: int) -> list[list[Element]]:
    return [rows[at : at + per_leaf] for at in range(0, len(rows), per_leaf)]


def by_hand(rows: list[Element]) -> str:
    hashes = (hashlib.sha256(len(name).to_bytes(8, "big") + name + value).digest() for name, value in rows)
    return f"{sum(int.from_bytes(each, 'big') for each in hashes) % 2**256:064x}"


def pieces(db: bytes, size: int) -> Iterator[bytes]:
    return join_blobs(iter((db + bytes(32),)), size)


def walked(db: bytes, piece: int = PIECE_BYTES) -> PageCheckResult:
    reader, walk = PageReader(read_meta_page(db)), PageCheck()
    for each in pieces(db, piece):
        reader.feed(each)
        walk.feed(each)
    return walk.end(reader.end())


@pytest.mark.parametrize("per_leaf", [1, 7, 300])
def test_content_digest_is_independent_of_page_layout(per_leaf: int) -> None:
    content = walked(database(leaves(ROWS, per_leaf))).content
    assert content.digest == by_hand(ROWS)
    assert content.records == len(ROWS)


def test_content_digest_changes_with_any_record() -> None:
    changed = [*ROWS[:-1], (ROWS[-1][0], ROWS[-1][1][:-1] + b"w")]
    moved = [*ROWS[:-1], (key(300), ROWS[-1][1])]
    digests = {walked(database(leaves(rows, 20))).content.digest for rows in (ROWS, changed, moved, ROWS[:-1])}
    assert len(digests) == 4


@pytest.mark.parametrize("size", [3000, 4096, 70_000, 1_500_000])
@pytest.mark.parametrize("piece", [4 << 10, 64 << 10, 1 << 20])
@pytest.mark.slow
def test_record_across_many_pages_is_counted_once(size: int, piece: int) -> None:
    rows = [(key(revision), key_value(b"/a/b/c", bytes([revision]) * size)) for revision in range(2, 6)]
    found = walked(database(leaves(rows, 3)), piece)
    assert (found.content.digest, found.content.records) == (by_hand(rows), 4)
    assert found.free == 0


@pytest.mark.parametrize("page_bytes", [4096, 16384, 65536])
def test_database_walk_accepts_any_page_size(page_bytes: int) -> None:
    assert walked(database(leaves(ROWS, 20), page_bytes=page_bytes)).content.digest == by_hand(ROWS)


def test_bytes_after_last_page_are_ignored() -> None:
    db = database(leaves(ROWS, 20))
    assert walked(db + bytes(1 << 16), 4096) == walked(db)


def test_inline_bucket_is_counted() -> None:
    pages = Made(PAGE)
    root = pages.leaf([(b"alarm", inline([])), (b"key", inline(ROWS[:3])), (b"meta", inline([]))], 1)
    db = database([[]])[: 3 * PAGE] + b"".join(pages.made)
    found = walked(remade(db, root, pages.next))
    assert (found.content.digest, found.content.records) == (by_hand(ROWS[:3]), 3)


def remade(db: bytes, root: int, pages: int) -> bytes:
    return meta_page(0, root, pages, 9) + meta_page(1, root, pages, 8) + db[2 * PAGE :]


class TestPages:
    def test_free_pages_are_counted_without_their_records(self) -> None:
        db = database(leaves(ROWS, 20), free=[ROWS[:5], ROWS[5:9]])
        found = walked(db)
        assert found.content.digest == by_hand(ROWS)
        assert (found.used + found.free, found.free, found.torn) == (len(db) // PAGE, 2, 0)

    def test_torn_free_page_is_counted_without_error(self) -> None:
        db = database(leaves(ROWS, 20), free=[ROWS[:5]])
        at = next(at for at in range(3 * PAGE, len(db), PAGE) if free(db, at))
        found = walked(changed(db, at + 16 + 16 * 4 + 12, struct.pack("<I", 1 << 20)))
        assert (found.content.digest, found.free, found.torn) == (by_hand(ROWS), 1, 1)

    def test_free_page_that_claims_used_pages_hides_none_of_them(self) -> None:
        db = database(leaves(ROWS, 20), free=[ROWS[:5]])
        at = next(at for at in range(3 * PAGE, len(db), PAGE) if free(db, at))
        for overflow in (2, 1000, 2**32 - 1):
            assert walked(changed(db, at + 12, struct.pack("<I", overflow)), PAGE) == walked(db)

    def test_used_pages_are_counted_without_free_pages(self) -> None:
        db = database(leaves(ROWS, 20), root_split=True, meta_apart=True, compacted=5)
        assert (walked(db).used, walked(db).free) == (len(db) // PAGE, 0)

    @pytest.mark.parametrize(
        ("offset", "bytes_", "why"),
        [
            (0, struct.pack("<Q", 77), "its header has another page number"),
            (8, struct.pack("<H", 0x20), "its flags are 0x20"),
            (8, struct.pack("<H", BRANCH), "keys are out of order|points outside|its flags are 0x1"),
            (10, struct.pack("<H", 5000), "its elements do not fit into the page"),
            (12, struct.pack("<I", 2), "it claims the 2 pages behind it"),
            (16 + 4, struct.pack("<I", PAGE), "an element points outside of it"),
            (16 + 12, struct.pack("<I", PAGE), "an element points outside of it"),
            (16 + 16 * 20, bytes(7) + b"\xff", "its keys are out of order"),
        ],
    )
    def test_damaged_used_page_is_named(self, offset: int, bytes_: bytes, why: str) -> None:
        """The first leaf of the bucket `key` is page 3."""
        with pytest.raises(Corrupt, match=f"^page 3 of the database is in use and damaged: ({why})"):
            walked(changed(database(leaves(ROWS, 20)), 3 * PAGE + offset, bytes_))

    def test_branch_page_with_unordered_keys_is_named(self) -> None:
        db = database(leaves(ROWS, 20))
        at = next(at for at in range(3 * PAGE, len(db), PAGE) if struct.unpack_from("<H", db, at + 8)[0] == BRANCH)
        key_at = at + 16 + struct.unpack_from("<I", db, at + 16)[0]
        with pytest.raises(Corrupt, match=f"page {at // PAGE} .* its keys are out of order"):
            walked(changed(db, key_at, b"\xff"))

    def test_page_reached_twice_is_named(self) -> None:
        db = database(leaves(ROWS, 20))
        at = next(at for at in range(3 * PAGE, len(db), PAGE) if struct.unpack_from("<H", db, at + 8)[0] == BRANCH)
        with pytest.raises(Corrupt, match="page 3 of the database is used twice"):
            walked(changed(db, at + 16 + 16 + 8, struct.pack("<Q", 3)))

    def test_truncated_database_is_corrupt(self) -> None:
        walk = PageCheck()
        walk.feed(database(leaves(ROWS, 20))[: 5 * PAGE])
        with pytest.raises(Corrupt, match="ends inside its page 5"):
            walk.end(PageUsage(0, bytes(100), Compaction()))


def free(db: bytes, at: int) -> bool:
    return db[at : at + PAGE] == page(at // PAGE, LEAF, 5, db[at + 16 : at + PAGE])


def changed(db: bytes, at: int, to: bytes) -> bytes:
    return db[:at] + to + db[at + len(to) :]


class TestPrefixes:
    @pytest.mark.parametrize(
        ("name", "prefix"),
        [
            ("/registry/pods/default/web", "/registry/pods"),
            ("/registry/health", "/registry"),
            ("/quorate/canary/op", "/quorate/canary"),
            ("/flat", ""),
            ("compact_rev_key", ""),
            ("a/b/c", "a/b"),
            ("a/b", "a"),
            ("//x/y", "//x"),
            ("/" + "n" * 200 + "/pods/x", "/" + "n" * 200 + "/pods"),
            ("/registry/pods/" + "n" * 40_000, "/registry/pods"),
        ],
    )
    def test_key_prefix_is_first_two_path_segments(self, name: str, prefix: str) -> None:
        record = key_value(name.encode(), b"/v/v/v")
        assert get_key_prefix(name) == prefix
        assert walked(database([[(key(2), record)]])).content.prefixes == {prefix: 1}

    def test_records_are_counted_by_key_prefix(self) -> None:
        rows = [(key(2), key_value(b"/registry/pods/a", b"")), (key(3, 0, tombstone=True), key_value(b"flat", None))]
        assert walked(database([rows])).content.prefixes == {"": 1, "/registry/pods": 1}

    def test_key_prefixes_with_few_records_are_merged(self) -> None:
        many = [b"/many/%04d/x" % number for number in range(COUNTED_MAX + 200)]
        rows = [(key(at), key_value(name, b"")) for at, name in enumerate([*[b"/much/x/y"] * 7, *many], 2)]
        prefixes = walked(database(leaves(rows, 40))).content.prefixes
        assert sum(prefixes.values()) == len(rows)
        assert len(prefixes) == PREFIXES_MAX + 1
        assert (prefixes["/much/x"], prefixes[OTHER_PREFIXES]) == (7, len(many) - PREFIXES_MAX + 1)


class TestBranches:
    @pytest.mark.parametrize("count", [0, 1, 500])
    def test_branch_index_returns_stored_pages(self, count: int) -> None:
        random = Random(count)
        wanted = [(number, random.sample(range(1 << 28), random.randrange(1, 200))) for number in range(count)]
        branches = BranchIndex()
        for number, children in wanted:
            branches.add(number, children)
        found = [(each.number, each.last, list(each.children)) for each in branches]
        assert found == [(number, children[-1], sorted(children)) for number, children in wanted]
