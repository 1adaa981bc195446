"""Open the stores of the inventory, with their cache, their time limit and the objects that wait for them."""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from activities.adapters.stores.directory_store import DirectoryStore
from activities.continuous.spool import SPOOL_FOLDER, StoreWithSpool
from activities.engine.store_group import OpenStore, StoreGroup
from activities.engine.store_watch import StoreProbe, WatchedStore
from activities.engine.store_wrappers import ANSWER_S, CacheInvalidatingStore, TimeLimitedStore, TrackedStore
from activities.engine.unsent_objects import StoreWithUnsent, get_unsent_directory, send_objects
from activities.links import MeasuredLinks
from quorate.continuous.segment import LOG_FOLDER
from quorate.inventory.models import Inventory
from quorate.inventory.stores import Store
from quorate.link import SURVEY_ROUND_TRIPS
from quorate.ports import ObjectStore, StoreCache

UNSENT_RESERVE_BYTES = 128 << 20  # for the audit trail and Temporal, which share the state disk
PROBE_FOLDER = "probe/"  # beside the backups of a cluster; nothing is ever written there


@dataclass(slots=True)
class StoreRelations:
    """Which stores of an inventory keep copies for one another. A large fleet is searched only once."""

    inventory: Inventory | None = None
    groups: dict[tuple[str, ...], str] = field(default_factory=dict)  # the stores of a cluster with copies: its name

    def list_groups(self, inventory: Inventory) -> dict[tuple[str, ...], str]:
        if inventory is not self.inventory:
            clusters = inventory.clusters.items()
            self.groups = {each.backup.stores: name for name, each in clusters if each.backup.copies}
            self.inventory = inventory
        return self.groups


@dataclass(frozen=True)
class ConfiguredStores:
    open_adapter: Callable[[Store], ObjectStore]
    cache: StoreCache
    state: Path
    get_inventory: Callable[[], Inventory]
    is_interactive: bool = False  # a user waits at a terminal
    hung_at: dict[str, float] = field(default_factory=dict)  # when a store last gave no answer, by place
    defers_writes: bool = False  # new objects wait in the state directory
    joins_copies: bool = False  # the first store of a cluster stands for all its stores
    links: MeasuredLinks = field(default_factory=MeasuredLinks)
    probes: dict[str, tuple[Store, StoreProbe]] = field(default_factory=dict)  # by place
    relations: StoreRelations = field(default_factory=StoreRelations)

    def at(self, settings: Store) -> ObjectStore:
        if len(self.list_stores("", settings)) == 1:
            return self.open_alone(settings)
        return StoreGroup(partial(self._find_stores, settings), self.defers_writes)

    def list_stores(self, cluster: str, settings: Store) -> dict[str, Store]:
        """Return by name the stores that `settings` stands for. A key of no known cluster may be in any copy."""
        inventory, names = self.get_inventory(), list[str]()
        if self.joins_copies:
            entry = inventory.clusters.get(cluster)
            groups = [entry.backup.stores] if entry else self.relations.list_groups(inventory)
            names = [name for each in groups if inventory.stores[each[0]].place == settings.place for name in each]
        if not names:
            return {"": settings}
        return {name: inventory.stores[name] for name in names} | {names[0]: settings}

    def open_alone(self, settings: Store) -> ObjectStore:
        return StoreWithSpool(self.open_without_spool(settings), self.state / SPOOL_FOLDER)

    def open_without_spool(self, settings: Store) -> ObjectStore:
        """Open the store for the writers of the change log, who have to know what it really has."""
        store = StoreWithUnsent(
            self._open_store(settings),
            DirectoryStore(get_unsent_directory(self.state, settings), reserve_bytes=UNSENT_RESERVE_BYTES),
            self.defers_writes,
        )
        return TrackedStore(store)

    def send_unsent(self, settings: Store) -> int:
        """Send the objects that wait for a store, and return their number."""
        unsent = DirectoryStore(get_unsent_directory(self.state, settings))
        return send_objects(unsent, lambda: TrackedStore(self._open_store(settings)))

    def _find_stores(self, settings: Store, key: str) -> dict[str, OpenStore]:
        cluster = key.removeprefix(LOG_FOLDER).partition("/")[0]
        return {name: partial(self.open_alone, each) for name, each in self.list_stores(cluster, settings).items()}

    def _open_store(self, settings: Store) -> ObjectStore:
        store = self._watch_store(self.open_adapter(settings), settings)
        if self.is_interactive:
            # After a drop of a long link, TCP pauses for about as long again before it repeats a packet.
            timeout_s = self.links.extend_wait(ANSWER_S, 2 * SURVEY_ROUND_TRIPS)
            store = TimeLimitedStore(store, settings.place, timeout_s, self.hung_at)
        return CacheInvalidatingStore(store, self.cache, settings.place)

    def _watch_store(self, store: ObjectStore, settings: Store) -> ObjectStore:
        """Watch a store for which another one can stand in."""
        inventory = self.get_inventory()
        probes = {
            inventory.stores[name].place: self._find_probe(inventory.stores[name], cluster)
            for names, cluster in self.relations.list_groups(inventory).items()
            if any(inventory.stores[name].place == settings.place for name in names)
            for name in names
        }
        own = probes.pop(settings.place, None)
        return WatchedStore(store, own, tuple(probes.values())) if own and probes else store

    def _find_probe(self, settings: Store, cluster: str) -> StoreProbe:
        known = self.probes.get(settings.place)
        if not known or known[0] != settings:
            probe = StoreProbe(
                settings.url,
                lambda: self.open_adapter(settings).ls(f"{cluster}/{PROBE_FOLDER}"),
                self.links.extend_wait,
            )
            known = self.probes[settings.place] = settings, probe
        return known[1]
