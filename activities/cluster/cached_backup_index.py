"""The index of one cluster's backups in one store, cached on this machine and compared with the store."""

import time
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from hashlib import sha256

from pydantic import ValidationError

from quorate.backup.catalogue import (
    BackupIndex,
    Manifest,
    age,
    build_backup_index,
    find_snapshot_directory,
    is_restore_outcome,
    parse_manifest,
    read_small_object,
    select_manifests,
)
from quorate.backup.signatures import CheckedListing, MarkCheck
from quorate.backup.store_listing import list_cluster_objects
from quorate.common.errors import Archived, Corrupt, Missing, QuorateError
from quorate.ports import CachedStore, ObjectStore, RememberedManifest, StoreCache, StoredObject

MANIFEST_READERS = 16  # the S3 adapter has a connection for each
PAGE = 1000  # keys in one answer of S3, which is requested every time
FRESH_S = 150.0  # twice the daemon's interval, plus the time of one comparison


@dataclass(frozen=True, slots=True)
class CachedManifest:
    noted: RememberedManifest
    manifest: Manifest


@dataclass(frozen=True, slots=True)
class ComparedIndex:
    """An index and the time of its comparison with the store. If `older` backups were left out, it has no strays."""

    index: BackupIndex
    compared_at: float
    older: int = 0
    restores: int = 0  # number of recorded restores


@dataclass(slots=True)
class CachedBackupIndex:
    """Reads each manifest and verifies each signature only once. `said` is the error that prevents caching."""

    cache: StoreCache
    place: str
    cluster: str
    clock: Callable[[], float] = time.time
    manifests_by_key: dict[str, CachedManifest] | None = None  # by the manifest's key; None before the cache was read
    cache_error: str = ""
    marks: MarkCheck | None = None  # without it every mark counts by its name

    def compare_with_store(self, store: ObjectStore) -> BackupIndex:
        """List the store, and read only what is new. The result equals that of `read_uncached_index`."""
        if self.manifests_by_key is None:
            self.manifests_by_key = load_cached_manifests(self._recall())
        writes, at = self._try_cache(lambda: self.cache.writes(self.place, self.cluster), -1), self.clock()
        listing = list_cluster_objects(store, self.cluster)
        checked = self.marks.check(store, listing) if self.marks else CheckedListing(tuple(listing), {})
        listing = checked.listing
        there = {each.key: each for each in select_manifests(listing)}
        same = {
            key: each
            for key, each in self.manifests_by_key.items()
            if is_unchanged(each.noted.stored, there.get(key))
        }
        read_now = read_manifests(store, [each for key, each in there.items() if key not in same])
        gone = {find_snapshot_directory(each.stored.key) for each in read_now if each.manifest is None}
        listing = tuple(each for each in listing if not gone or find_snapshot_directory(each.key) not in gone)
        new = {
            each.stored.key: CachedManifest(RememberedManifest(each.stored, each.text), each.manifest)
            for each in read_now
            if isinstance(each.manifest, Manifest)
        }
        unchanged = same.keys() == self.manifests_by_key.keys() and not new
        self.manifests_by_key = {**same, **new}
        # Otherwise the time of the comparison is not used.
        if not unchanged or len(listing) > PAGE or (listing and not same):
            noted = [each.noted for each in new.values()]
            self._try_cache(lambda: self.cache.keep(self.place, self.cluster, listing, noted, at, writes), None)
        bad = {each.stored.key: each.manifest for each in read_now if isinstance(each.manifest, Corrupt | Archived)}
        index = build_backup_index(
            listing, {**{key: each.manifest for key, each in self.manifests_by_key.items()}, **bad}
        )
        return replace(index, unsigned=checked.unsigned)

    def read_cached_index(self, within_s: float = FRESH_S, last: int = 0) -> ComparedIndex | None:
        """Return the index if it was compared recently, without asking the store.

        None if asking the store would be as fast. With `last` return only so many of the newest.
        """
        found = self._recall(last)
        if not 0 <= self.clock() - found.compared <= within_s or found.objects <= PAGE:
            return None
        self.manifests_by_key = load_cached_manifests(found)
        if {each.key for each in select_manifests(found.listing)} != self.manifests_by_key.keys():
            return None  # only the store can tell why a manifest is not trusted
        index = build_backup_index(found.listing, {key: each.manifest for key, each in self.manifests_by_key.items()})
        if found.older and any(age(each)[0] > self.clock() for each in index.manifests[-1:]):
            return None  # they were selected by the times in their names, and a clock was wrong
        restores = sum(is_restore_outcome(each.key) for each in found.listing)
        return ComparedIndex(
            replace(index, strays={}) if found.older else index, found.compared, found.older, restores
        )

    @property
    def recalls(self) -> bool:
        """Whether the store was compared before, so that the next comparison reads only what is new."""
        return bool(self._recall(1).listing)

    def find_distrust_reasons(
        self, index: BackupIndex, trusted: tuple[str, ...], why_not: Callable[[Manifest], str]
    ) -> Mapping[str, str]:
        """Return the same as `find_untrusted_backups`. The result for a manifest and these keys is cached."""
        trust, known = digest_trusted_keys(trusted), self.manifests_by_key or {}
        said = {each.manifest_key: self._get_cached_verdict(each, trust) for each in index.manifests}
        new = {each.manifest_key: why_not(each) for each in index.manifests if said[each.manifest_key] is None}
        for key in new.keys() & known.keys():
            old = known[key]
            known[key] = CachedManifest(
                RememberedManifest(old.noted.stored, old.noted.text, trust, new[key]), old.manifest
            )
        if new:
            self._try_cache(lambda: self.cache.judge(self.place, self.cluster, trust, new), None)
        both = {**said, **new}
        return {each.id: why for each in index.manifests if (why := both[each.manifest_key])}

    def forget(self) -> None:
        self.manifests_by_key = None
        self._try_cache(lambda: self.cache.forget(self.place, self.cluster), None)

    def _get_cached_verdict(self, manifest: Manifest, trust: str) -> str | None:
        found = (self.manifests_by_key or {}).get(manifest.manifest_key)
        return found.noted.doubt if found and found.noted.trust == trust else None

    def _recall(self, last: int = 0) -> CachedStore:
        found = self._try_cache(lambda: self.cache.recall(self.place, self.cluster, last), CachedStore())
        self.cache_error = self.cache_error or found.said
        return found

    def _try_cache[T](self, ask: Callable[[], T], otherwise: T) -> T:
        """Use the cache, or the fallback after an error, so that a broken cache never blocks access to the store."""
        try:
            return ask()
        except QuorateError as error:
            self.cache_error = str(error)
            return otherwise


@dataclass(frozen=True, slots=True)
class ManifestRead:
    """The result of a read. Without a manifest, it was removed after the listing."""

    stored: StoredObject
    text: bytes
    manifest: Manifest | Corrupt | Archived | None


def read_manifests(store: ObjectStore, those: Iterable[StoredObject]) -> list[ManifestRead]:
    """Fetch manifests in parallel, and parse them one after another, because parsing only uses the processor."""
    with ThreadPoolExecutor(MANIFEST_READERS, "manifests") as pool:
        return [
            build_manifest_read(*each)
            for each in pool.map(lambda each: (each, read_manifest_text(store, each.key)), those)
        ]


def read_manifest_text(store: ObjectStore, key: str) -> bytes | Corrupt | Archived | None:
    try:
        return read_small_object(store, key)
    except (Corrupt, Archived) as error:
        return error
    except Missing:
        return None


def build_manifest_read(stored: StoredObject, text: bytes | Corrupt | Archived | None) -> ManifestRead:
    if not isinstance(text, bytes):
        return ManifestRead(stored, b"", text)
    try:
        return ManifestRead(stored, text, parse_manifest(text, stored.key))
    except Corrupt as error:
        return ManifestRead(stored, text, error)


def load_cached_manifests(found: CachedStore) -> dict[str, CachedManifest]:
    """Load cached manifests. They were verified before they were cached; a damaged one is read again."""
    known = {}
    for key, noted in found.noted.items():
        try:
            manifest = Manifest.model_validate_json(noted.text)
        except ValidationError:
            continue
        if manifest.manifest_key == key:
            known[key] = CachedManifest(noted, manifest)
    return known


def is_unchanged(known: StoredObject, there: StoredObject | None) -> bool:
    return there is not None and (known.size_bytes, known.etag) == (there.size_bytes, there.etag)


def digest_trusted_keys(trusted: tuple[str, ...]) -> str:
    return sha256("\n".join(sorted(trusted)).encode()).hexdigest()
