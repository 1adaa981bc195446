"""Open the stores of the inventory, with their cache, their time limit and the objects that wait for them."""

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from activities.adapters.stores.directory_store import DirectoryStore
from activities.continuous.spool import SPOOL_FOLDER, StoreWithSpool
from activities.engine.store_wrappers import ANSWER_S, CacheInvalidatingStore, TimeLimitedStore, TrackedStore
from activities.engine.unsent_objects import StoreWithUnsent, get_unsent_directory, send_objects
from activities.links import MeasuredLinks
from quorate.inventory.stores import Store
from quorate.link import SURVEY_ROUND_TRIPS
from quorate.ports import ObjectStore, StoreCache

UNSENT_RESERVE_BYTES = 128 << 20  # for the audit trail and Temporal, which share the state disk


@dataclass(frozen=True)
class ConfiguredStores:
    open_adapter: Callable[[Store], ObjectStore]
    cache: StoreCache
    state: Path
    is_interactive: bool = False  # a user waits at a terminal
    hung_at: dict[str, float] = field(default_factory=dict)  # when a store last gave no answer, by place
    defers_writes: bool = False  # new objects wait in the state directory
    links: MeasuredLinks = field(default_factory=MeasuredLinks)

    def at(self, settings: Store) -> ObjectStore:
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

    def _open_store(self, settings: Store) -> ObjectStore:
        store = self.open_adapter(settings)
        if self.is_interactive:
            # After a drop of a long link, TCP pauses for about as long again before it repeats a packet.
            timeout_s = self.links.extend_wait(ANSWER_S, 2 * SURVEY_ROUND_TRIPS)
            store = TimeLimitedStore(store, settings.place, timeout_s, self.hung_at)
        return CacheInvalidatingStore(store, self.cache, settings.place)
