"""What is remembered of stores: in memory, and in the file that the daemon and commands share."""

import os
import sqlite3
import stat
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from activities.adapters.local.sqlite_store_cache import SqliteStoreCache
from quorate.common.errors import Failed
from quorate.ports import CachedStore, RememberedManifest, StoreCache, StoredObject
from tests.fakes.memory import PlainMemory

ONE, TWO = StoredObject("prod/1/manifest.json", 3, "e1"), StoredObject("prod/2/manifest.json", 3, "e2")
PLACE = ("s3://b/p at here", "prod")


@pytest.fixture(params=["plain", "sqlite"])
def memory(request: pytest.FixtureRequest, tmp_path: Path) -> StoreCache:
    return PlainMemory() if request.param == "plain" else SqliteStoreCache(tmp_path / "catalogue.db")


def etags(found: CachedStore) -> list[str]:
    return [each.etag for each in found.listing]


def test_store_cache_is_empty_for_unknown_store(memory: StoreCache) -> None:
    assert memory.recall(*PLACE) == CachedStore()
    assert memory.writes(*PLACE) == 0
    memory.forget(*PLACE)


def test_store_cache_is_separate_for_store_and_cluster(memory: StoreCache) -> None:
    memory.keep(*PLACE, (ONE, TWO), [RememberedManifest(ONE, b"one")], 7.0, 0)
    found = memory.recall(*PLACE)
    assert (found.listing, found.compared, found.noted) == (
        (ONE, TWO),
        7.0,
        {ONE.key: RememberedManifest(ONE, b"one")},
    )
    assert etags(found) == ["e1", "e2"]
    assert found.noted[ONE.key].stored.etag == "e1"
    assert memory.recall("elsewhere", "prod") == memory.recall(PLACE[0], "other") == CachedStore()


def test_store_cache_can_return_only_newest_manifests(memory: StoreCache) -> None:
    """By the time in its name, whatever id its cluster had."""
    keys = ("prod/c1/20260102T000000Z-7", "prod/c1/20260104T000000Z-9", "prod/c0/20260103T000000Z-1")
    all_of_them = tuple(StoredObject(f"{each}/manifest.json", 3, "e") for each in sorted(keys))
    memory.keep(*PLACE, all_of_them, [RememberedManifest(each, b"one") for each in all_of_them], 7.0, 0)
    found = memory.recall(*PLACE, last=2)
    assert {each.rpartition("/")[0] for each in found.noted} == set(keys[1:])
    assert {each.key for each in found.listing} == found.noted.keys()
    assert (found.objects, found.older, found.compared) == (3, 1, 7.0)
    assert len(memory.recall(*PLACE, last=9).noted) == len(memory.recall(*PLACE).noted) == 3


def test_store_cache_forgets_manifests_missing_from_listing(memory: StoreCache) -> None:
    memory.keep(*PLACE, (ONE, TWO), [RememberedManifest(ONE, b"one"), RememberedManifest(TWO, b"two")], 7.0, 0)
    memory.keep(*PLACE, (TWO,), [], 8.0, 0)
    found = memory.recall(*PLACE)
    assert (list(found.noted), found.listing, found.compared) == ([TWO.key], (TWO,), 8.0)


def test_store_cache_replaces_manifest_that_was_read_again(memory: StoreCache) -> None:
    memory.keep(*PLACE, (ONE,), [RememberedManifest(ONE, b"one")], 7.0, 0)
    other = StoredObject(ONE.key, 3, "e9")
    memory.keep(*PLACE, (other,), [RememberedManifest(other, b"eno")], 8.0, 0)
    assert memory.recall(*PLACE).noted[ONE.key].text == b"eno"
    assert etags(memory.recall(*PLACE)) == ["e9"]


def test_store_cache_is_stale_after_write_during_comparison(memory: StoreCache) -> None:
    memory.keep(*PLACE, (ONE,), [], 7.0, memory.writes(*PLACE))
    memory.wrote(*PLACE)
    assert memory.recall(*PLACE).compared == 0
    before = memory.writes(*PLACE)
    memory.wrote(*PLACE)
    memory.keep(*PLACE, (ONE,), [], 8.0, before)
    assert memory.recall(*PLACE).compared == 0
    memory.keep(*PLACE, (ONE,), [], 9.0, memory.writes(*PLACE))
    assert memory.recall(*PLACE).compared == 9.0


def test_store_cache_keeps_signature_verdict_with_trusted_keys(memory: StoreCache) -> None:
    memory.keep(*PLACE, (ONE, TWO), [RememberedManifest(ONE, b"one"), RememberedManifest(TWO, b"two")], 7.0, 0)
    memory.judge(*PLACE, "t1", {ONE.key: "not signed"})
    found = memory.recall(*PLACE).noted
    assert [(each.trust, each.doubt) for each in found.values()] == [("t1", "not signed"), ("", "")]


def test_store_cache_is_empty_after_forget(memory: StoreCache) -> None:
    memory.keep(*PLACE, (ONE,), [RememberedManifest(ONE, b"one")], 7.0, 0)
    memory.forget(*PLACE)
    assert memory.recall(*PLACE) == CachedStore()


@pytest.fixture
def file(tmp_path: Path) -> SqliteStoreCache:
    memory = SqliteStoreCache(tmp_path / "catalogue.db")
    memory.keep(*PLACE, (ONE,), [RememberedManifest(ONE, b"one")], 7.0, 0)
    return memory


def test_store_cache_file_is_private(file: SqliteStoreCache) -> None:
    assert stat.S_IMODE(file.path.stat().st_mode) == 0o600


@pytest.mark.parametrize("damage", [b"no database at all" * 400, b""])
def test_damaged_store_cache_file_is_recreated(file: SqliteStoreCache, damage: bytes) -> None:
    file.path.write_bytes(damage)
    found = file.recall(*PLACE)
    assert (found.listing, found.noted) == ((), {})
    assert "catalogue.db" in found.said
    assert not file.path.exists()
    file.keep(*PLACE, (ONE,), [RememberedManifest(ONE, b"one")], 7.0, 0)
    assert file.recall(*PLACE).compared == 7.0


def test_store_cache_file_of_other_version_is_recreated(file: SqliteStoreCache) -> None:
    with sqlite3.connect(file.path) as database:
        database.execute("PRAGMA user_version = 99")
    assert "from another version" in file.recall(*PLACE).said
    assert file.recall(*PLACE) == CachedStore()


def test_manifest_changed_in_store_cache_file_is_ignored(file: SqliteStoreCache) -> None:
    with sqlite3.connect(file.path) as database:
        database.execute("UPDATE manifests SET text = ?", (b"eno",))
    assert file.recall(*PLACE).noted == {}


def test_read_only_store_cache_file_is_read(file: SqliteStoreCache) -> None:
    file.path.chmod(0o400)
    file.path.parent.chmod(0o500)
    try:
        assert file.recall(*PLACE).compared == 7.0
        if os.geteuid():
            with pytest.raises(Failed, match=r"catalogue\.db"):
                file.wrote(*PLACE)
    finally:
        file.path.parent.chmod(0o700)


def test_store_cache_file_that_cannot_be_created_is_named(tmp_path: Path) -> None:
    with pytest.raises(Failed, match=r"catalogue\.db"):
        SqliteStoreCache(tmp_path / "nowhere" / "catalogue.db").wrote(*PLACE)


def test_concurrent_writes_to_store_cache_are_all_counted(file: SqliteStoreCache) -> None:
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: SqliteStoreCache(file.path).wrote(*PLACE), range(40)))
    assert file.writes(*PLACE) == 40
