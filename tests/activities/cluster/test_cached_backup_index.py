"""The catalogue as it is remembered: the same as the store's, and never better."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

import pytest

from activities.adapters.crypto.signatures import SshSignatures, load_signing_key
from activities.adapters.local.sqlite_store_cache import SqliteStoreCache
from activities.adapters.stores.directory_store import DirectoryStore
from activities.cluster.cached_backup_index import FRESH_S, PAGE, CachedBackupIndex, ComparedIndex
from activities.engine.store_wrappers import CacheInvalidatingStore
from quorate.backup.catalogue import Manifest, load_backup_index
from quorate.backup.marks import Mark, MarkKind, write_mark
from quorate.backup.signatures import find_signature_problem
from quorate.common.errors import Archived, Failed, Missing, Unreachable
from quorate.ports import CachedStore, RememberedManifest, StoredObject
from tests.fakes.memory import PlainMemory
from tests.fakes.store import MemoryStore
from tests.support.backup.manifests import BACKUP_TIME, prod_manifest, store_with
from tests.support.backup.signing import SIGNING_KEY, sign_anew, strip_signature

pytestmark = pytest.mark.slow

MANY = 501  # each is two objects: more than one page
NOW = BACKUP_TIME.timestamp() + 86400  # after all backups


@dataclass
class Counted(MemoryStore):
    """Knows what was asked of it."""

    got: list[str] = field(default_factory=list)
    listed: int = 0

    def get(self, key: str) -> Iterable[bytes]:  # type: ignore[override]
        self.got.append(key)
        return super().get(key)

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        self.listed += prefix.count("/") == 1  # of the whole cluster
        return super().ls(prefix, skip=skip)


@dataclass
class ManualTime:
    now: float = NOW

    def __call__(self) -> float:
        return self.now


@dataclass
class IndexedStore:
    store: Counted
    memory: PlainMemory = field(default_factory=PlainMemory)
    clock: ManualTime = field(default_factory=ManualTime)

    def catalogued(self) -> CachedBackupIndex:
        """As another process has it."""
        return CachedBackupIndex(self.memory, "here", "prod", self.clock)

    @property
    def noticed(self) -> CacheInvalidatingStore:
        return CacheInvalidatingStore(self.store, self.memory, "here")


def indexed_store(*manifests: Manifest) -> IndexedStore:
    return IndexedStore(Counted(store_with(*manifests).objects))


def many() -> IndexedStore:
    return indexed_store(*(prod_manifest(minutes) for minutes in range(MANY)))


def test_cached_index_equals_index_read_from_store() -> None:
    here = indexed_store(prod_manifest(), prod_manifest(1), prod_manifest(2))
    here.store.objects[prod_manifest(1).manifest_key] = b"{}"
    del here.store.objects[prod_manifest(2).key]
    write_mark(
        here.store,
        Mark(prod_manifest().directory, MarkKind.VERIFIED, datetime.now(UTC), "ada", "verify-1"),
        SIGNING_KEY,
    )
    for _ in range(2):
        assert here.catalogued().compare_with_store(here.store) == load_backup_index(here.store, "prod")


def test_cached_index_reads_each_manifest_once() -> None:
    here = indexed_store(prod_manifest(), prod_manifest(1))
    here.catalogued().compare_with_store(here.store)
    here.store.got.clear()
    again = here.catalogued()
    assert again.compare_with_store(here.store).manifests == (prod_manifest(), prod_manifest(1))
    assert again.compare_with_store(here.store).manifests == (prod_manifest(), prod_manifest(1))
    assert here.store.got == []


def test_cached_index_reads_replaced_manifest_again() -> None:
    """Nobody of ours writes a manifest twice; somebody else may."""
    here = indexed_store(prod_manifest())
    looking = here.catalogued()
    looking.compare_with_store(here.store)
    other = prod_manifest().model_copy(update={"actor": "eve"})
    here.store.objects[prod_manifest().manifest_key] = other.encode()
    assert looking.compare_with_store(here.store).manifests == (other,)
    assert here.catalogued().compare_with_store(here.store).manifests == (other,)


def test_cached_index_forgets_removed_manifest() -> None:
    here = indexed_store(prod_manifest(), prod_manifest(1))
    here.catalogued().compare_with_store(here.store)
    here.store.remove(prod_manifest().manifest_key)
    assert here.catalogued().compare_with_store(here.store).manifests == (prod_manifest(1),)
    assert list(here.memory.recall("here", "prod").noted) == [prod_manifest(1).manifest_key]


def test_cached_index_skips_manifest_removed_after_listing() -> None:
    @dataclass
    class Going(Counted):
        def get(self, key: str) -> Iterable[bytes]:
            if key == prod_manifest().manifest_key:
                raise Missing(key)
            return super().get(key)

    here = IndexedStore(Going(store_with(prod_manifest(), prod_manifest(1)).objects))
    found = here.catalogued().compare_with_store(here.store)
    assert (found.manifests, found.damaged, found.strays) == ((prod_manifest(1),), {}, {})


def test_cached_index_names_archived_manifests_and_leaves_them_out() -> None:
    @dataclass
    class InGlacier(Counted):
        def get(self, key: str) -> Iterable[bytes]:
            if key == prod_manifest().manifest_key:
                raise Archived(f"get {key}: it is in GLACIER")
            return super().get(key)

    here = IndexedStore(InGlacier(store_with(prod_manifest(), prod_manifest(1)).objects))
    for found in (here.catalogued().compare_with_store(here.store), load_backup_index(here.store, "prod")):
        assert (found.manifests, found.damaged, found.strays) == ((prod_manifest(1),), {}, {})
        assert found.archived == {
            prod_manifest().manifest_key: f"get {prod_manifest().manifest_key}: it is in GLACIER"
        }


def test_unreachable_store_leaves_cached_index_unchanged() -> None:
    here = many()
    here.catalogued().compare_with_store(here.store)

    @dataclass
    class Away(Counted):
        def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
            raise Unreachable("away")

    with pytest.raises(Unreachable):
        here.catalogued().compare_with_store(Away())
    assert here.catalogued().read_cached_index() is not None


def test_small_catalogue_is_compared_with_store_every_time() -> None:
    here = indexed_store(prod_manifest(), prod_manifest(1))
    here.catalogued().compare_with_store(here.store)
    assert len(here.memory.recall("here", "prod").listing) <= PAGE
    assert here.catalogued().read_cached_index() is None


def test_small_catalogue_is_saved_only_after_a_change() -> None:
    """A hundred clusters are looked at every minute, and each would be a write to the disk."""
    here, kept = indexed_store(prod_manifest(), prod_manifest(1)), list[int]()
    keep = here.memory.keep
    here.memory.keep = lambda *words: (kept.append(len(words[2])), keep(*words))[1]  # type: ignore[method-assign]
    for _ in range(3):
        here.catalogued().compare_with_store(here.store)
    assert len(kept) == 1
    del here.store.objects[prod_manifest(1).manifest_key]
    for _ in range(2):
        assert len(here.catalogued().compare_with_store(here.store).manifests) == 1
    assert len(kept) == 2


def test_large_catalogue_is_shown_from_cache_while_fresh() -> None:
    here = many()
    here.catalogued().compare_with_store(here.store)
    asked = here.store.listed
    here.clock.now += FRESH_S
    assert here.catalogued().read_cached_index() == ComparedIndex(
        load_backup_index(MemoryStore(here.store.objects), "prod"), NOW
    )
    assert here.store.listed == asked
    here.clock.now += 1
    assert here.catalogued().read_cached_index() is None


def test_large_catalogue_shows_newest_backups_and_counts_older_ones() -> None:
    here = many()
    write_mark(
        here.noticed,
        Mark(prod_manifest(1).directory, MarkKind.PROTECTED, BACKUP_TIME, "ada", "protect-1"),
        SIGNING_KEY,
    )
    whole = here.catalogued().compare_with_store(here.store)
    found = here.catalogued().read_cached_index(last=2)
    assert found
    assert found.index.manifests == whole.manifests[-2:]
    assert found.older == len(whole.manifests) - 2 > 0
    assert (found.index.marks, found.index.strays) == (whole.marks, {})
    assert here.catalogued().find_distrust_reasons(found.index, ("k",), lambda _: "nobody's") == dict.fromkeys(
        [each.id for each in found.index.manifests], "nobody's"
    )


def test_newest_backups_are_not_selected_by_name_if_one_is_from_the_future() -> None:
    here = many()
    here.clock.now = BACKUP_TIME.timestamp()
    here.catalogued().compare_with_store(here.store)
    assert here.catalogued().read_cached_index(last=2) is None


def test_new_restore_record_invalidates_cached_index() -> None:
    here = many()
    here.catalogued().compare_with_store(here.store)
    before = here.catalogued().read_cached_index(last=2)
    here.noticed.put("prod/operations/restore-1/plan.json", [b"{}"], lambda _: None)
    assert here.catalogued().read_cached_index()
    here.noticed.put("prod/operations/restore-1/outcome.json", [b"{}"], lambda _: None)
    assert here.catalogued().read_cached_index() is None
    here.noticed.put("prod/operations/restore-1/outcome-7.json", [b"{}"], lambda _: None)
    here.noticed.put("prod/operations/backup-1/outcome.json", [b"{}"], lambda _: None)
    here.catalogued().compare_with_store(here.store)
    after = here.catalogued().read_cached_index(last=2)
    assert before
    assert after
    assert (before.restores, after.restores) == (0, 2)


def test_clock_set_back_does_not_refresh_cached_index() -> None:
    here = many()
    here.catalogued().compare_with_store(here.store)
    here.clock.now -= 60
    assert here.catalogued().read_cached_index() is None


def test_local_write_to_store_invalidates_cached_index() -> None:
    here = many()
    here.catalogued().compare_with_store(here.store)
    here.noticed.put("tools/etcdutl", [b"x"], lambda _: None)
    assert here.catalogued().read_cached_index()
    write_mark(
        here.noticed,
        Mark(prod_manifest().directory, MarkKind.PROTECTED, BACKUP_TIME, "ada", "protect-1"),
        SIGNING_KEY,
    )
    assert here.catalogued().read_cached_index() is None
    here.catalogued().compare_with_store(here.store)
    assert here.catalogued().read_cached_index()
    here.noticed.remove(prod_manifest().manifest_key)
    assert here.catalogued().read_cached_index() is None


def test_cached_index_is_not_used_with_damaged_manifest() -> None:
    here = many()
    here.store.objects[prod_manifest().manifest_key] = b"{}"
    here.catalogued().compare_with_store(here.store)
    assert here.catalogued().read_cached_index() is None


@dataclass
class Broken:
    """A disk that is full, a file that is locked."""

    def fail(self, *_: object) -> None:
        raise Failed("the local catalogue: disk I/O error")

    recall = writes = keep = judge = wrote = forget = fail


def test_broken_cache_falls_back_to_store() -> None:
    here = indexed_store(prod_manifest())
    looking = CachedBackupIndex(Broken(), "here", "prod")  # type: ignore[arg-type]
    looking.forget()
    found = looking.compare_with_store(here.store)
    assert found.manifests == (prod_manifest(),)
    assert looking.find_distrust_reasons(found, ("key",), lambda _: "not signed") == {
        prod_manifest().id: "not signed"
    }
    assert "disk I/O error" in looking.cache_error
    CacheInvalidatingStore(here.store, Broken(), "here").put("prod/c1/20261121T104500Z-1/x", [b""], lambda _: None)  # type: ignore[arg-type]


class TestManifestSignatures:
    def test_manifest_signature_is_verified_once_for_same_keys(self, tmp_path: Path) -> None:
        key, other = load_signing_key(tmp_path / "one"), load_signing_key(tmp_path / "two")
        here = indexed_store(sign_anew(prod_manifest(), key), strip_signature(prod_manifest(1)))
        proved: list[str] = []

        def doubted(trust: tuple[str, ...]) -> Mapping[str, str]:
            proved.clear()
            looking = here.catalogued()

            def why(manifest: Manifest) -> str:
                proved.append(manifest.id)
                return find_signature_problem(manifest, trust, SshSignatures())

            return looking.find_distrust_reasons(looking.compare_with_store(here.store), trust, why)

        assert doubted((key.public_key,)) == {prod_manifest(1).id: "its manifest is not signed"}
        assert len(proved) == 2
        assert doubted((key.public_key,)) == {prod_manifest(1).id: "its manifest is not signed"}
        assert proved == []
        assert set(doubted((other.public_key,))) == {prod_manifest().id, prod_manifest(1).id}
        assert len(proved) == 2
        assert set(doubted(())) == {prod_manifest().id, prod_manifest(1).id}

    def test_changed_manifest_is_verified_again(self, tmp_path: Path) -> None:
        """What was said of the one before says nothing of it."""
        key = load_signing_key(tmp_path / "one")
        here = indexed_store(sign_anew(prod_manifest(), key))

        def doubted() -> Mapping[str, str]:
            looking = here.catalogued()
            trust = (key.public_key,)
            return looking.find_distrust_reasons(
                looking.compare_with_store(here.store),
                trust,
                lambda each: find_signature_problem(each, trust, SshSignatures()),
            )

        assert doubted() == {}
        here.store.objects[prod_manifest().manifest_key] = strip_signature(prod_manifest()).encode()
        assert doubted() == {prod_manifest().id: "its manifest is not signed"}


def test_cached_verification_does_not_cover_other_manifest_bytes(tmp_path: Path) -> None:
    """Who can write to the state directory can sign as well; but a flipped bit is nobody's signature."""
    memory, store = SqliteStoreCache(tmp_path / "catalogue.db"), DirectoryStore(str(tmp_path / "store"))
    store.put(prod_manifest().key, [b"compressed"], lambda _: None)
    store.put(prod_manifest().manifest_key, [prod_manifest().encode()], lambda _: None)
    found = store.ls("prod/")
    stranger = RememberedManifest(
        next(each for each in found if each.key == prod_manifest().manifest_key), prod_manifest(1).encode(), "t", ""
    )
    memory.keep("here", "prod", found, [stranger], 1.0, 0)
    assert CachedBackupIndex(memory, "here", "prod").compare_with_store(store).manifests == (prod_manifest(),)
    assert CachedStore() == memory.recall("elsewhere", "prod")
