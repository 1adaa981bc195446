"""Use the stores of a cluster as one. An object has the same key and the same bytes in each of them."""

import math
import threading
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import contextmanager
from contextvars import copy_context
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from itertools import chain, groupby, islice

from activities.attempt import AttemptThreads
from activities.engine.store_wrappers import StoreWrapper
from quorate.backup.catalogue import MANIFEST_FILE, find_snapshot_directory, parse_manifest, read_small_object
from quorate.backup.marks import UNMARKED, read_mark_states
from quorate.common.converge import Heartbeat
from quorate.common.errors import Corrupt, Denied, Missing, QuorateError, Unreachable
from quorate.common.incomplete_uploads import IncompleteUpload
from quorate.common.input_files import join_chunks
from quorate.continuous.segment import SEGMENT_BYTES_MAX, parse_segment_key, split_segment
from quorate.inventory.fields import LockMode
from quorate.ports import ObjectStore, StoredObject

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


# Give up a silent store as soon as another store of the same cluster answers.
#
# The library of a store waits for minutes. A call that makes no progress is therefore accompanied by a probe, which
# is a listing of an empty folder. A store that answers the probe is only slow, and keeps its time.

IDLE_S = 0.5  # without progress, before a call is accompanied by a probe
SILENT_S = 2.0  # for the answer to a probe
TRANSFER_SILENT_S = 10.0  # the same while a transfer may fill the link
FAILED_SILENT_S = 0.5  # the same if the last probe has failed
SLOW_FACTOR = 3  # a store gets at least this many times as long as its last answer took
ANSWER_VALID_S, FAILURE_VALID_S, FAILURE_PAUSE_S = 2.0, 30.0, 0.5
POLL_S = 0.05
REPEAT_S = 900.0  # a silent store is probed without a pause until nobody has asked for it for so long


def start_call[T](work: Callable[[], T]) -> Future[T]:
    """Run the work in a thread that does not delay the end of the process."""
    future = Future[T]()

    def run() -> None:
        try:
            future.set_result(work())
        except BaseException as error:  # noqa: BLE001 - it is raised where it is waited for
            future.set_exception(error)

    threading.Thread(target=copy_context().run, args=(run,), name="store", daemon=True).start()
    return future


@dataclass(eq=False, slots=True)
class StoreProbe:
    """Whether one store answers. All users of the store in a process share it, so only the first one waits."""

    url: str
    ask: Callable[[], object]
    extend_wait: Callable[[float], float] = float  # for a distant link
    began_at: float | None = None  # of the probe that is under way
    ended_at: float = -math.inf
    wanted_at: float = -math.inf  # when a user of the store last asked for a probe
    answer_s: float = 0.0
    failure: str = ""  # why the last probe got no answer
    is_refusing: bool = False  # it has answered with a refusal
    transfers: list[object] = field(default_factory=list)
    lock: threading.Lock = field(default_factory=threading.Lock)

    @property
    def is_working(self) -> bool:
        is_recent = time.monotonic() - self.ended_at < 2 * ANSWER_VALID_S + self.answer_s
        return is_recent and not (self.failure or self.is_refusing)

    @property
    def is_doubtful(self) -> bool:
        has_failed = self.failure and time.monotonic() - self.ended_at < FAILURE_VALID_S
        return bool(has_failed or (self.began_at is not None and self.describe_silence()))

    def start(self) -> None:
        """Begin a probe, unless one is under way or has just ended."""
        with self.lock:
            self.wanted_at = time.monotonic()
            age_s = self.wanted_at - self.ended_at
            if self.began_at is None and age_s >= (FAILURE_PAUSE_S if self.failure else ANSWER_VALID_S):
                self.began_at, self.failure = time.monotonic(), self.failure if age_s < FAILURE_VALID_S else ""
                start_call(self._probe)

    def describe_silence(self) -> str:
        """Say why the store counts as silent; "" if it answers, or still may."""
        if (began_at := self.began_at) is None:
            return self.failure
        limit_s = FAILED_SILENT_S if self.failure else TRANSFER_SILENT_S if self.transfers else SILENT_S
        waited_s = time.monotonic() - began_at
        if waited_s < max(self.extend_wait(limit_s), SLOW_FACTOR * self.answer_s):
            return ""
        return self.failure or f"the store {self.url} did not answer for {waited_s:.0f} s"

    @contextmanager
    def note_transfer(self) -> Iterator[None]:
        self.transfers.append(None)
        try:
            yield
        finally:
            self.transfers.pop()

    def _probe(self) -> None:
        failure, is_refusing = "", False
        try:
            answer_s = self._outlast_silence()
            # A store that has just come back is told from a slow one by a second answer.
            self.answer_s = min(answer_s, self._time_answer()) if answer_s > IDLE_S else answer_s
        except QuorateError as error:
            is_refusing = isinstance(error, Denied) or not isinstance(error, Unreachable)
            failure = "" if is_refusing else str(error)
        finally:
            with self.lock:
                self.failure, self.is_refusing = failure, is_refusing
                self.began_at, self.ended_at = None, time.monotonic()

    def _outlast_silence(self) -> float:
        """Repeat a probe that has timed out, so that no later step has to find the same silence again."""
        while True:
            began_at = time.monotonic()
            try:
                return self._time_answer()
            except Unreachable as error:
                now = time.monotonic()
                if not error.retryable or now - began_at < SILENT_S or now - self.wanted_at > REPEAT_S:
                    raise
                self.failure = str(error)

    def _time_answer(self) -> float:
        began_at = time.monotonic()
        self.ask()
        return time.monotonic() - began_at


@dataclass(slots=True)
class Upload:
    """The chunks of one put. It is not idle while it waits for their source."""

    chunks: Iterator[bytes]
    idle_since: float = field(default_factory=time.monotonic)
    is_given_up: bool = False

    def pass_chunks(self) -> Iterator[bytes]:
        while not self.is_given_up:
            self.idle_since = math.inf
            try:
                chunk = next(self.chunks, None)
            finally:
                self.idle_since = time.monotonic()
            if chunk is None:
                return
            yield chunk
        raise Unreachable("the upload was given up")


@dataclass(frozen=True, slots=True)
class WatchedStore(StoreWrapper):
    """Raises Unreachable while the store is silent and another one works. The call goes on in its thread."""

    probe: StoreProbe
    find_others: Callable[[str], tuple[StoreProbe, ...]]  # by key or prefix; none for a cluster without copies

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        upload = Upload(iter(chunks))
        self._refuse_known_silence(key)
        try:
            with self.probe.note_transfer():
                return self._await(key, lambda: self.store.put(key, upload.pass_chunks(), tick), upload)
        finally:
            upload.is_given_up = True

    def get(self, key: str) -> Iterator[bytes]:
        chunks = self._call(key, lambda: iter(self.store.get(key)))

        def pass_chunks() -> Iterator[bytes]:
            while True:
                with self.probe.note_transfer():
                    chunk = self._await(key, partial(next, chunks, None))
                if chunk is None:
                    return
                yield chunk

        return pass_chunks()

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        return self._call(prefix, lambda: self.store.ls(prefix, skip=skip))

    def list_unfinished_uploads(self, prefix: str) -> tuple[IncompleteUpload, ...]:
        return self._call(prefix, lambda: self.store.list_unfinished_uploads(prefix))

    def abandon(self, upload: IncompleteUpload) -> None:
        self._call(upload.key, lambda: self.store.abandon(upload))

    def remove(self, key: str) -> None:
        self._call(key, lambda: self.store.remove(key))

    def remove_many(self, keys: Collection[str]) -> None:
        self._call(next(iter(keys), ""), lambda: self.store.remove_many(keys))

    def lock(self, key: str, until: datetime, mode: LockMode) -> None:
        self._call(key, lambda: self.store.lock(key, until, mode))

    def describe_lock(self, key: str) -> str:
        return self._call(key, lambda: self.store.describe_lock(key))

    def list_hidden_keys(self, prefix: str, *, skip: str = "") -> tuple[str, ...]:
        return self._call(prefix, lambda: self.store.list_hidden_keys(prefix, skip=skip))

    def check(self) -> None:
        self._call("", self.store.check)

    def _call[T](self, key: str, work: Callable[[], T]) -> T:
        self._refuse_known_silence(key)
        return self._await(key, work)

    def _refuse_known_silence(self, key: str) -> None:
        """Send nothing more to a store that is known to be silent, since each call would leave a thread behind."""
        while self.probe.is_doubtful and (others := self.find_others(key)):
            self._raise_if_silent(others)
            if all(each.is_refusing or each.describe_silence() for each in others):
                return
            time.sleep(POLL_S)

    def _await[T](self, key: str, work: Callable[[], T], upload: Upload | None = None) -> T:
        if not (others := self.find_others(key)):
            return work()
        call, began_at = start_call(work), time.monotonic()
        while not wait([call], POLL_S).done:
            if time.monotonic() - (upload.idle_since if upload else began_at) > IDLE_S:
                self._raise_if_silent(others)
        return call.result()

    def _raise_if_silent(self, others: tuple[StoreProbe, ...]) -> None:
        self.probe.start()
        if silence := self.probe.describe_silence():
            for each in others:
                each.start()
            if any(each.is_working for each in others):
                raise Unreachable(silence, late=True)
