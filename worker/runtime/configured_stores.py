"""Open the stores of the inventory, with their cache, their time limit and the objects that wait for them."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from activities.adapters.stores.directory_store import DirectoryStore
from activities.continuous.spool import SPOOL_FOLDER, StoreWithSpool
from activities.engine.damage_marks import StoreWithDamageMarks
from activities.engine.store_group import OpenStore, StoreGroup, StoreProbe, WatchedStore, ask_stores
from activities.engine.store_wrappers import CacheInvalidatingStore, TimeLimitedStore, TrackedStore
from activities.engine.unsent_objects import StoreWithUnsent, get_unsent_directory, send_objects
from activities.links import MeasuredLinks
from quorate.backup.store_listing import describe_unread_store
from quorate.common.control_characters import show_on_one_line
from quorate.common.link import SURVEY_ROUND_TRIPS
from quorate.continuous.segment import LOG_FOLDER
from quorate.inventory.models import Inventory
from quorate.inventory.stores import Store
from quorate.ports import KeySigner, ObjectStore, StoreCache

UNSENT_RESERVE_BYTES = 128 << 20  # for the audit trail and Temporal, which share the state disk
PROBE_FOLDER = "probe/"  # beside the backups of a cluster; nothing is ever written there


def get_key_cluster(key: str) -> str:
    return key.removeprefix(LOG_FOLDER).partition("/")[0]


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
    load_key: Callable[[], KeySigner]  # signs the marks of damage
    answer_s: float | None = None  # the time limit for each answer to a read; None leaves that to the library
    hung_at: dict[str, float] = field(default_factory=dict)  # when a store last gave no answer, by place
    defers_writes: bool = False  # new objects wait in the state directory
    joins_copies: bool = False  # the first store of a cluster stands for all its stores
    is_only_store: bool = False  # no other store can stand in, so a silent one is not given up
    links: MeasuredLinks = field(default_factory=MeasuredLinks)
    probes: dict[str, tuple[Store, StoreProbe]] = field(default_factory=dict)  # by place
    relations: StoreRelations = field(default_factory=StoreRelations)

    def at(self, settings: Store) -> ObjectStore:
        if len(self.list_stores("", settings)) == 1:
            store = self._open_one_of(settings, store_count=1)
        else:
            store = StoreGroup(partial(self._find_stores, settings), self.defers_writes)
        return StoreWithDamageMarks(store, partial(self._find_copies, settings), self.load_key)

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

    def ask_each[T](
        self, cluster: str, settings: Store, ask: Callable[[ObjectStore, Store], T], warn: Callable[[str], None]
    ) -> list[T]:
        """Ask each store that `settings` stands for, and warn of those that fail. Raise if none answers."""
        stores = self.list_stores(cluster, settings)
        answers, errors = ask_stores(stores, lambda each: ask(self._open_one_of(each, len(stores)), each))
        for name, error in errors.items():
            warn(f"warning: {show_on_one_line(describe_unread_store(name, str(error)))}")
        return list(answers.values())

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
        stores = self.list_stores(get_key_cluster(key), settings)
        return {name: partial(self._open_one_of, each, len(stores)) for name, each in stores.items()}

    def _find_copies(self, settings: Store, key: str) -> tuple[dict[str, OpenStore], list[str]]:
        """Return all stores of the key's cluster, and the names of those that `settings` stands for."""
        inventory, cluster = self.get_inventory(), get_key_cluster(key)
        entry = inventory.clusters.get(cluster)
        stores = {name: inventory.stores[name] for name in (entry.backup.stores if entry else ())}
        places = {each.place for each in self.list_stores(cluster, settings).values()}
        open_store = replace(self, defers_writes=False, is_only_store=False).open_alone
        read_names = [name for name, each in stores.items() if each.place in places]
        return {name: partial(open_store, each) for name, each in stores.items()}, read_names

    def _open_one_of(self, settings: Store, store_count: int) -> ObjectStore:
        """Open a store. If a reader of all stores has only this one, a person has named it or it has no copy."""
        is_only_store = self.joins_copies and store_count == 1
        return (replace(self, is_only_store=True) if is_only_store else self).open_alone(settings)

    def _open_store(self, settings: Store) -> ObjectStore:
        store = self._watch_store(self.open_adapter(settings), settings)
        if self.answer_s:
            # After a drop of a long link, TCP pauses for about as long again before it repeats a packet.
            timeout_s = self.links.extend_wait(self.answer_s, 2 * SURVEY_ROUND_TRIPS)
            store = TimeLimitedStore(store, settings.place, timeout_s, self.hung_at)
        return CacheInvalidatingStore(store, self.cache, settings.place)

    def _watch_store(self, store: ObjectStore, settings: Store) -> ObjectStore:
        """Watch a store for which another one can stand in."""
        if self.is_only_store:
            return store
        inventory = self.get_inventory()
        probes = {
            inventory.stores[name].place: self._find_probe(inventory.stores[name], cluster)
            for names, cluster in self.relations.list_groups(inventory).items()
            if any(inventory.stores[name].place == settings.place for name in names)
            for name in names
        }
        own = probes.pop(settings.place, None)

        def find_others(key: str) -> tuple[StoreProbe, ...]:
            if (entry := inventory.clusters.get(get_key_cluster(key))) is None:
                return tuple(probes.values())
            places = [inventory.stores[name].place for name in entry.backup.stores]
            return tuple(probes[each] for each in places if each in probes) if settings.place in places else ()

        return WatchedStore(store, own, find_others) if own and probes else store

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
