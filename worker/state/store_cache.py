"""Open the cache of store contents. This module imports little, so that listings are fast."""

from contextlib import suppress
from functools import partial

from activities.adapters.local.sqlite_store_cache import SqliteStoreCache
from activities.adapters.stores.kinds import note_earlier_use
from activities.cluster.cached_backup_index import CachedBackupIndex
from quorate.common.errors import QuorateError
from quorate.inventory.models import Inventory
from quorate.ports import StoreCache
from worker.inventory_file import Settings

CACHE_FILE = "catalogue.db"  # relative to the state directory


def open_store_cache(settings: Settings) -> StoreCache:
    """Open the cache. A directory in which it knows backups is noted as in use, before a listing can empty it."""
    cache = SqliteStoreCache(settings.state / CACHE_FILE)
    for name, store in settings.inventory.stores.items():
        with suppress(OSError, QuorateError):  # a restore must not depend on the state directory
            note_earlier_use(store, settings.state, partial(has_cached_backups, cache, settings.inventory, name))
    return cache


def has_cached_backups(cache: StoreCache, inventory: Inventory, store: str) -> bool:
    clusters = (name for name, each in inventory.clusters.items() if store in each.backup.stores)
    return any(cache.recall(inventory.stores[store].place, name, 1).listing for name in clusters)


def open_backup_index(settings: Settings, cluster: str, store: str = "") -> CachedBackupIndex:
    return CachedBackupIndex(open_store_cache(settings), settings.get_store(cluster, store).place, cluster)
