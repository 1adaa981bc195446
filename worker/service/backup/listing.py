"""List the backups in a store: from the cache, compared with the store, or read again completely."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from enum import Enum, auto
from functools import cached_property
from typing import TYPE_CHECKING

from activities.cluster.cached_backup_index import ComparedIndex
from quorate.backup.catalogue import BackupIndex, Manifest, age
from quorate.backup.marks import MarkState
from quorate.backup.signatures import MarkCheck
from quorate.backup.store_listing import StoreGap, merge_distrust, merge_indexes
from worker.inventory_file import Settings
from worker.service.settings import gc_disabled
from worker.state.store_cache import open_backup_index
lazy from activities.engine.store_group import ask_stores
lazy from quorate.backup.signatures import find_signature_problem
lazy from worker.state.store_gaps import read_store_gaps

if TYPE_CHECKING:
    from worker.runtime.store_wiring import StoreWiring


class ReadMode(Enum):
    """How a store is read. With thousands of backups, a fresh cache is shown without asking the store."""

    CACHE = auto()
    COMPARE = auto()
    REBUILD = auto()


@dataclass(frozen=True, slots=True)
class ClusterBackups:
    """The backups of one cluster."""

    index: BackupIndex
    distrust_reasons: Mapping[str, str]  # by backup id
    compared_at: datetime
    cache_error: str  # why the cache cannot be used; "" if it can
    is_from_cache: bool
    older_count: int  # of the backups that were left out
    gaps: tuple[StoreGap, ...] = ()
    unread_stores: Mapping[str, str] = field(default_factory=dict)  # by name, why it gave no answer
    unshown_counts: Mapping[str, int] = field(default_factory=dict)  # by copy, its backups that the first store lacks


@dataclass(frozen=True, slots=True)
class BackupList:
    """The backups of one or more clusters, by the name of the cluster."""

    clusters: Mapping[str, ClusterBackups]

    @property
    def backups(self) -> list[tuple[Manifest, MarkState]]:
        """Each backup with its marks: cluster by cluster, the newest first."""
        indexes = (each.index for each in self.clusters.values())
        return [(manifest, index.standing(manifest)) for index in indexes for manifest in reversed(index.manifests)]

    @property
    def untrusted_ids(self) -> set[str]:
        return {id_ for each in self.clusters.values() for id_ in each.distrust_reasons}

    @property
    def discount_reasons(self) -> dict[str, str]:
        """Why backups are quarantined or untrusted, by id. Manifests that say so themselves are left out."""
        return merge_reasons({**each.index.quarantined, **each.distrust_reasons} for each in self.clusters.values())

    @property
    def damaged_objects(self) -> dict[str, str]:
        """What is wrong with invalid manifests and marks, by key."""
        return merge_reasons(each.index.damaged for each in self.clusters.values())

    @property
    def archived_objects(self) -> dict[str, str]:
        """The errors of manifests that the store has archived, by key."""
        return merge_reasons(each.index.archived for each in self.clusters.values())

    @property
    def lacking_stores(self) -> dict[str, list[str]]:
        """By id, the stores to which a backup has not been delivered yet."""
        stores: dict[str, list[str]] = {}
        for gap in (gap for each in self.clusters.values() for gap in each.gaps):
            for id_ in gap.snapshots:
                stores.setdefault(id_, []).append(gap.store)
        return stores

    @property
    def has_findings(self) -> bool:
        is_incomplete = any(each.gaps or each.unread_stores for each in self.clusters.values())
        is_incomplete |= any(each.index.damaged_bundles for each in self.clusters.values())
        return is_incomplete or bool(self.damaged_objects or self.archived_objects or self.discount_reasons)


def list_backups(settings: Settings, cluster: str, store: str, *, mode: ReadMode, limit: int = 0) -> BackupList:
    """List the backups of one cluster, or of all. With a `limit`, list only so many of the newest of each.

    Garbage collection is off: with thousands of backups it takes a third of the time.
    """
    reader, names = BackupReader(settings, store, mode), [cluster] if cluster else settings.inventory.clusters
    with gc_disabled():
        return BackupList({name: reader.read_cluster(name, limit) for name in names})


@dataclass(frozen=True)
class BackupReader:
    """Reads backups through the cache. Its late imports load heavy modules only when the cache is not enough."""

    settings: Settings
    store: str
    mode: ReadMode
    own_wiring: StoreWiring | None = None  # of a process that has one already

    @cached_property
    def wiring(self) -> StoreWiring:
        from worker.runtime.store_wiring import StoreWiring

        return self.own_wiring or StoreWiring(self.settings, chain="cli")

    def read_cluster(self, cluster: str, limit: int) -> ClusterBackups:
        """Read the named store, or else all stores of the cluster that answer."""
        policy = self.settings.get_cluster(cluster).backup
        if not policy.copies:
            return self._read_store(cluster, self.store, limit)
        gaps = read_store_gaps(self.settings, cluster)
        if self.store:
            own_gaps = tuple(each for each in gaps if each.store == self.store)
            return replace(self._read_store(cluster, self.store, limit), gaps=own_gaps)
        found, errors = ask_stores(
            {each: each for each in policy.stores}, lambda each: self._read_store(cluster, each, limit)
        )
        joined = join_cluster_backups(found, gaps)
        return replace(joined, gaps=gaps, unread_stores={name: str(error) for name, error in errors.items()})

    def _read_store(self, cluster: str, store: str, limit: int) -> ClusterBackups:
        cache = open_backup_index(self.settings, cluster, store)
        if self.mode is ReadMode.REBUILD:
            cache.forget()
        comparison = cache.read_cached_index(last=limit) if self.mode is ReadMode.CACHE else None
        if comparison is None:
            cache.marks = MarkCheck(lambda: self.wiring.find_signers(cluster))
            stores = self.wiring.named_stores if self.store else self.wiring.stores
            index = cache.compare_with_store(stores.at(self.settings.get_store(cluster, store)))
            older_count = max(0, len(index.manifests) - limit) if limit else 0
            comparison = ComparedIndex(replace(index, manifests=index.manifests[older_count:]), 0.0, older_count)
        trust = self.wiring.find_signers(cluster).backup_keys
        distrust_reasons = cache.find_distrust_reasons(
            comparison.index, trust, lambda each: find_signature_problem(each, trust, self.wiring.signatures)
        )
        is_from_cache = bool(comparison.compared_at)
        return ClusterBackups(
            index=comparison.index,
            distrust_reasons=distrust_reasons,
            compared_at=datetime.fromtimestamp(comparison.compared_at, UTC) if is_from_cache else datetime.now(UTC),
            cache_error=cache.cache_error,
            is_from_cache=is_from_cache,
            older_count=comparison.older,
        )


def join_cluster_backups(by_store: Mapping[str, ClusterBackups], gaps: Iterable[StoreGap]) -> ClusterBackups:
    """Add to the first store's backups the newer ones of the others, and those that it is known to lack.

    Any other backup that only a copy has may have been pruned in the first store.
    """
    (name, first), parts = next(iter(by_store.items())), by_store.values()
    index = merge_indexes([each.index for each in parts])
    wanted = {each.id for each in first.index.manifests}.union(*(gap.snapshots for gap in gaps if gap.store == name))
    newest = max(map(age, first.index.manifests), default=(0, 0, 0))
    manifests = tuple(each for each in index.manifests if each.id in wanted or age(each) > newest)
    reasons, shown = (
        merge_distrust([(each.index, each.distrust_reasons) for each in parts]),
        {m.id for m in manifests},
    )
    oldest = min(map(age, first.index.manifests)) if first.older_count else (0, 0, 0)
    unshown_counts = {
        store: sum(each.id not in shown and age(each) > oldest for each in backups.index.manifests)
        for store, backups in by_store.items()
    }
    return replace(
        first,
        index=replace(index, manifests=manifests),
        unshown_counts={store: count for store, count in unshown_counts.items() if count},
        distrust_reasons={id_: reason for id_, reason in reasons.items() if id_ in shown},
    )


def merge_reasons(parts: Iterable[Mapping[str, str]]) -> dict[str, str]:
    return {key: reason for part in parts for key, reason in part.items()}
