"""Open the stores of the inventory, with their cache, their time limit and the objects that wait for them."""

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from activities.adapters.stores.directory_store import DirectoryStore
from activities.engine.store_wrappers import CacheInvalidatingStore, TimeLimitedStore
from activities.engine.unsent_objects import StoreWithUnsent, get_unsent_directory, send_objects
from quorate.inventory.stores import Store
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

    def at(self, settings: Store) -> ObjectStore:
        return StoreWithUnsent(
            self._open_store(settings),
            DirectoryStore(get_unsent_directory(self.state, settings), reserve_bytes=UNSENT_RESERVE_BYTES),
            self.defers_writes,
        )

    def send_unsent(self, settings: Store) -> int:
        """Send the objects that wait for a store, and return their number."""
        unsent = DirectoryStore(get_unsent_directory(self.state, settings))
        return send_objects(unsent, lambda: self._open_store(settings))

    def _open_store(self, settings: Store) -> ObjectStore:
        store = self.open_adapter(settings)
        if self.is_interactive:
            store = TimeLimitedStore(store, settings.place, hung_at=self.hung_at)
        return CacheInvalidatingStore(store, self.cache, settings.place)
