"""Use the stores of a cluster as one. An object has the same key and the same bytes in each of them."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from concurrent.futures import FIRST_COMPLETED, Future, wait
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from itertools import chain, groupby, islice

from activities.attempt import AttemptThreads
from activities.engine.store_watch import start_call
from quorate.backup.catalogue import MANIFEST_FILE, find_snapshot_directory, parse_manifest, read_small_object
from quorate.backup.marks import UNMARKED, read_mark_states
from quorate.continuous.segment import SEGMENT_BYTES_MAX, parse_segment_key, split_segment
from quorate.converge import Heartbeat
from quorate.errors import Corrupt, Missing, QuorateError, Unreachable
from quorate.incomplete_uploads import IncompleteUpload
from quorate.inventory.fields import LockMode
from quorate.ports import ObjectStore, StoredObject
from quorate.size_limits import join_chunks

OpenStore = Callable[[], ObjectStore]  # it may raise, for example if a key cannot be read
HEAD_START_S = 5.0  # for the first chunk of a backup


def ask_stores[S, T](stores: Mapping[str, S], ask: Callable[[S], T]) -> tuple[dict[str, T], dict[str, QuorateError]]:
    """Ask all at the same time, and return the answers and the errors by name. Raise if none answers.

    `WatchedStore` ends the wait for a silent one.
    """
    if len(stores) == 1:
        return {name: ask(each) for name, each in stores.items()}, {}
    with AttemptThreads(len(stores), "stores") as pool:
        asked = {name: pool.submit(ask, each) for name, each in stores.items()}
    errors = {name: error for name, each in asked.items() if isinstance(error := each.exception(), QuorateError)}
    if len(errors) == len(stores):
        raise choose_error(errors.values())
    return {name: each.result() for name, each in asked.items() if name not in errors}, errors


def choose_error(errors: Iterable[QuorateError]) -> QuorateError:
    """Return the first error. An object is only missing if every store says so."""
    return min(errors, key=lambda each: isinstance(each, Missing))


@dataclass(frozen=True, slots=True)
class StoreGroup:
    """Reads from every store that answers, and writes a new object to the first one that works.

    `find_stores` returns the stores for a key or a prefix by name, the first store first.
    """

    find_stores: Callable[[str], Mapping[str, OpenStore]]
    defers_writes: bool = False  # new objects wait in the state directory, so no store has to answer
    ignores_silent: bool = False  # an object that only a silent store may have is missing, as it is in a listing

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        """Store an object. The objects of one backup stay together, and a mark goes to the copy that is read."""
        stores = self.find_stores(key)
        if self.defers_writes:
            return next(iter(stores.values()))().put(key, chunks, tick)
        prefix = f"{directory}/" if (directory := find_snapshot_directory(key)) else key
        listings, _ = ask_stores(stores, lambda open_store: open_store().ls(prefix))
        name = min(listings, key=lambda name: (not listings[name], is_quarantined(listings[name], directory)))
        return stores[name]().put(key, chunks, tick)

    def get(self, key: str) -> Iterator[bytes]:
        errors: list[QuorateError] = []
        for get_chunks in chain.from_iterable(open_in_turn(each, key) for each in self._rank_sources(key)):
            try:
                return get_chunks()
            except (Unreachable, Missing, Corrupt) as error:
                errors.append(error)
        missing = (each for each in errors if self.ignores_silent and isinstance(each, Missing))
        raise next(missing, choose_error(errors))

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        listings = self._ask(prefix, lambda store: store.ls(prefix, skip=skip))
        rows = sorted(chain(*reversed(listings)), key=lambda each: not each.is_archived)  # a readable copy counts
        by_key = {each.key: each for each in rows}
        return tuple(by_key[key] for key in sorted(by_key))

    def list_unfinished_uploads(self, prefix: str) -> tuple[IncompleteUpload, ...]:
        return tuple(chain(*self._ask(prefix, lambda store: store.list_unfinished_uploads(prefix))))

    def abandon(self, upload: IncompleteUpload) -> None:
        self._ask(upload.key, lambda store: store.abandon(upload))

    def remove(self, key: str) -> None:
        self._ask(key, lambda store: store.remove(key))

    def remove_many(self, keys: Collection[str]) -> None:
        for first in islice(keys, 1):
            self._ask(first, lambda store: store.remove_many(keys))

    def lock(self, key: str, until: datetime, mode: LockMode) -> None:
        self._ask(key, lambda store: store.lock(key, until, mode))

    def describe_lock(self, key: str) -> str:
        return max(self._ask(key, lambda store: store.describe_lock(key)))

    def list_hidden_keys(self, prefix: str, *, skip: str = "") -> tuple[str, ...]:
        return tuple(sorted({*chain(*self._ask(prefix, lambda store: store.list_hidden_keys(prefix, skip=skip)))}))

    def check(self) -> None:
        self._ask("", lambda store: store.check())

    def _ask[T](self, key: str, ask: Callable[[ObjectStore], T]) -> list[T]:
        return list(ask_stores(self.find_stores(key), lambda open_store: ask(open_store()))[0].values())

    def _rank_sources(self, key: str) -> list[list[OpenStore]]:
        """Order the stores. Those with equally good data of a backup share a rank.

        One in which that data is quarantined or cut short comes later.
        """
        stores, directory = self.find_stores(key), find_snapshot_directory(key)
        one_by_one = [[each] for each in stores.values()]
        if not directory or key.endswith(MANIFEST_FILE) or "/marks/" in key:
            return one_by_one
        try:
            listings, _ = ask_stores(stores, lambda open_store: open_store().ls(f"{directory}/"))
        except Unreachable:  # the backup may wait in the state directory
            return one_by_one

        def rank_store(name: str) -> tuple[bool, bool, int]:
            sizes = {each.key: each.size_bytes for each in listings.get(name, ())}
            return key not in sizes, is_quarantined(listings.get(name, ()), directory), -sizes.get(key, 0)

        ranks = groupby(sorted(stores, key=rank_store), rank_store)
        return [[stores[name] for name in names] for _, names in ranks]


def open_in_turn(stores: list[OpenStore], key: str) -> Iterator[Callable[[], Iterator[bytes]]]:
    """Yield a way to get the object from each store, in the order in which their first chunks or errors arrive.

    Each store has a head start over the next one, so a second request is made only if the first is slow or fails.
    """
    waiting = [partial(lambda open_store: open_object(open_store(), key), each) for each in stores]
    if len(waiting) == 1:
        yield waiting.pop()
    calls = set[Future[Iterator[bytes]]]()
    while waiting or calls:
        if waiting:
            calls.add(start_call(waiting.pop(0)))
        ended, calls = wait(calls, HEAD_START_S if waiting else None, FIRST_COMPLETED)
        yield from (each.result for each in ended)


def is_quarantined(listing: Iterable[StoredObject], directory: str) -> bool:
    return read_mark_states(each.key for each in listing).get(directory, UNMARKED).quarantined is not None


def open_object(store: ObjectStore, key: str) -> Iterator[bytes]:
    """Begin to read an object, so that its errors show while another store can still be asked."""
    if key.endswith(f"/{MANIFEST_FILE}") and find_snapshot_directory(key):
        return iter((parse_manifest(read_small_object(store, key), key).encode(),))
    if parse_segment_key(key):
        data = join_chunks(store.get(key), SEGMENT_BYTES_MAX, key, Corrupt)
        split_segment(data, key)  # it compares the sha256
        return iter((data,))
    chunks = iter(store.get(key))
    return chain(tuple(islice(chunks, 1)), chunks)
