"""How far a database goes, told from a few of its pages; tests/contracts/test_etcd.py compares it with a real one."""

import subprocess
from pathlib import Path

import pytest

from quorate.common.errors import Corrupt
from quorate.etcd.database.last_revision import (
    LastRevision,
    build_file_part_command,
    build_prefetch_command,
    find_file_part,
    find_last_revision,
    is_database_empty,
    parse_file_parts,
)
from tests.fakes.database import Element, database, key


def leaves(count: int, per_leaf: int = 20) -> list[list[Element]]:
    return [[(key(leaf * per_leaf + n + 2), b"value") for n in range(per_leaf)] for leaf in range(count)]


def read_from(data: bytes) -> LastRevision:
    return find_last_revision(lambda offset, size: data[offset : offset + size])


@pytest.mark.parametrize(
    ("data", "revision"),
    [
        (database([[]]), 1),
        (database(leaves(1)), 21),
        (database(leaves(50)), 1001),
        (database(leaves(50), root_split=True, meta_apart=True), 1001),
        (database(leaves(50), page_bytes=16384), 1001),
        (database(leaves(2), compacted=5000), 5000),
        (database([[(key(2), b"x" * 200_000)], [(key(3), b"y" * 200_000), (key(4), b"")]]), 4),
        (database(leaves(3), free=leaves(90)), 61),
    ],
)
def test_last_revision_is_found_in_few_database_pages(data: bytes, revision: int) -> None:
    read = list[int]()

    def some(offset: int, size: int) -> bytes:
        read.append(size)
        return data[offset : offset + size]

    assert find_last_revision(some).revision == revision
    assert len(read) < 9


@pytest.mark.parametrize("data", [b"", b"x" * 9000, database(leaves(50))[:12_000]])
def test_invalid_or_truncated_database_is_corrupt(data: bytes) -> None:
    with pytest.raises(Corrupt):
        read_from(data)


def test_node_prints_requested_part_of_file(tmp_path: Path) -> None:
    file = tmp_path / "a name with spaces"
    file.write_bytes(bytes(range(200)) * 1000)
    for offset, size in ((0, 10), (199_990, 100), (77, 100_000)):
        printed = subprocess.run(
            build_file_part_command(str(file), offset, size).argv, capture_output=True, check=True, timeout=20
        )
        assert printed.stdout == file.read_bytes()[offset : offset + size]


@pytest.mark.parametrize(
    ("data", "is_empty"), [(database([[]]), True), (database(leaves(1)), False), (database([[]], compacted=9), False)]
)
def test_database_is_empty_only_if_it_never_held_a_key(data: bytes, is_empty: bool) -> None:
    assert is_database_empty(lambda offset, size: data[offset : offset + size]) is is_empty


def prefetch_parts(file: Path, data: bytes) -> dict[int, bytes]:
    file.write_bytes(data)
    return parse_file_parts(subprocess.check_output(build_prefetch_command(str(file)).argv, timeout=20))


@pytest.mark.parametrize(
    "data",
    [
        database(leaves(50)),
        database(leaves(50), meta_apart=True),
        database(leaves(50), page_bytes=16384),
        database([[(key(2), b"x" * 200_000)], [(key(3), b"y" * 200_000), (key(4), b"")]]),
    ],
    ids=["plain", "meta apart", "large pages", "overflow"],
)
def test_one_command_fetches_every_page_that_leads_to_the_last_revision(tmp_path: Path, data: bytes) -> None:
    parts = prefetch_parts(tmp_path / "a name with spaces", data)
    assert find_last_revision(lambda offset, size: find_file_part(parts, offset, size) or b"") == read_from(data)


@pytest.mark.parametrize("damage", [b"\0", b"\1\0", b"\xff", b"\2\0\7"])
@pytest.mark.parametrize("intact_bytes", [0, 8192])
def test_prefetch_of_a_damaged_database_has_only_bytes_of_the_file(
    tmp_path: Path, damage: bytes, intact_bytes: int
) -> None:
    sound = database(leaves(50))
    data = (sound[:intact_bytes] + damage * len(sound))[: len(sound)]
    parts = prefetch_parts(tmp_path / "db", data)
    assert parts == {offset: data[offset : offset + len(part)] for offset, part in parts.items()}
    assert bool(parts) == bool(intact_bytes)


def test_prefetch_that_is_cut_short_is_not_used() -> None:
    assert (parse_file_parts(b"0 2\nab8 2\ncd"), parse_file_parts(b"0 2\nab8 2\nc")) == ({0: b"ab", 8: b"cd"}, {})
