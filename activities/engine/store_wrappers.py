"""Stores in front of another store: they track transfers, note changes for the cache, or limit the time of reads."""

import time
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from itertools import chain
from queue import Empty, SimpleQueue
from threading import Thread

from activities.attempt import track_transfer
from quorate.backup.catalogue import find_snapshot_directory, is_restore_outcome
from quorate.common.converge import Heartbeat
from quorate.common.errors import QuorateError, Unreachable
from quorate.common.incomplete_uploads import IncompleteUpload
from quorate.continuous.segment import LOG_FOLDER
from quorate.inventory.fields import LockMode
from quorate.ports import ObjectStore, StoreCache, StoredObject

ANSWER_S = 10.0  # for one answer, or the first bytes of an object; later bytes have no limit
LOG_LISTING_ANSWERS = 60  # a change log whose segments cannot be removed has many pages of names
RETRY_AFTER_S = 30.0  # pause after which a store that hung is asked again


@dataclass(frozen=True, slots=True)
class StoreWrapper:
    """Passes every call on to `store`. A subclass overrides the calls that it changes."""

    store: ObjectStore

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        return self.store.put(key, chunks, tick)

    def get(self, key: str) -> Iterator[bytes]:
        return self.store.get(key)

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        return self.store.ls(prefix, skip=skip)

    def list_unfinished_uploads(self, prefix: str) -> tuple[IncompleteUpload, ...]:
        return self.store.list_unfinished_uploads(prefix)

    def abandon(self, upload: IncompleteUpload) -> None:
        self.store.abandon(upload)

    def remove(self, key: str) -> None:
        self.store.remove(key)

    def remove_many(self, keys: Collection[str]) -> None:
        self.store.remove_many(keys)

    def lock(self, key: str, until: datetime, mode: LockMode) -> None:
        self.store.lock(key, until, mode)

    def describe_lock(self, key: str) -> str:
        return self.store.describe_lock(key)

    def list_hidden_keys(self, prefix: str, *, skip: str = "") -> tuple[str, ...]:
        return self.store.list_hidden_keys(prefix, skip=skip)

    def check(self) -> None:
        self.store.check()


@dataclass(frozen=True, slots=True)
class TrackedStore(StoreWrapper):
    """Counts every transfer as progress of the running step."""

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        """Track all uploads under one name, because each attempt has a key of its own."""
        return self.store.put(key, track_transfer("put", chunks), tick)

    def get(self, key: str) -> Iterator[bytes]:
        return track_transfer(f"get {key}", self.store.get(key))


@dataclass(frozen=True, slots=True)
class CacheInvalidatingStore(StoreWrapper):
    """Marks the cache as outdated when this machine changes an object."""

    cache: StoreCache
    place: str

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        try:
            return self.store.put(key, chunks, tick)
        finally:
            self._invalidate_cache(key)

    def remove(self, key: str) -> None:
        try:
            self.store.remove(key)
        finally:
            self._invalidate_cache(key)

    def remove_many(self, keys: Collection[str]) -> None:
        try:
            self.store.remove_many(keys)
        finally:
            for key in keys:
                self._invalidate_cache(key)

    def _invalidate_cache(self, key: str) -> None:
        """Mark the cache as outdated after any outcome. If that fails, the next comparison finds the change."""
        if find_snapshot_directory(key) or is_restore_outcome(key):
            with suppress(QuorateError):
                self.cache.wrote(self.place, key.split("/", maxsplit=1)[0])


@dataclass(frozen=True, slots=True)
class TimeLimitedStore(StoreWrapper):
    """Limits the time of reads. Writes have no limit, because their progress would be unknown."""

    place: str
    timeout_s: float = ANSWER_S
    hung_at: dict[str, float] = field(default_factory=dict)  # by place; shared by all users of a store

    def get(self, key: str) -> Iterator[bytes]:
        def read_first_chunk() -> tuple[bytes | None, Iterator[bytes]]:
            chunks = iter(self.store.get(key))
            return next(chunks, None), chunks

        first, rest = self._call_with_timeout(read_first_chunk)
        return iter(()) if first is None else chain((first,), rest)

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        timeout_s = self.timeout_s * (LOG_LISTING_ANSWERS if prefix.startswith(LOG_FOLDER) else 1)
        return self._call_with_timeout(lambda: self.store.ls(prefix, skip=skip), timeout_s)

    def list_unfinished_uploads(self, prefix: str) -> tuple[IncompleteUpload, ...]:
        return self._call_with_timeout(lambda: self.store.list_unfinished_uploads(prefix))

    def describe_lock(self, key: str) -> str:
        return self._call_with_timeout(lambda: self.store.describe_lock(key))

    def list_hidden_keys(self, prefix: str, *, skip: str = "") -> tuple[str, ...]:
        return self._call_with_timeout(lambda: self.store.list_hidden_keys(prefix, skip=skip))

    def check(self) -> None:
        self._call_with_timeout(self.store.check)

    def _call_with_timeout[T](self, read: Callable[[], T], timeout_s: float = 0.0) -> T:
        """Run `read` in a daemon thread, which does not delay the end of the process.

        A dead file server never answers.
        """
        timeout_s = timeout_s or self.timeout_s
        timeout_error = Unreachable(f"the store {self.place} did not answer for {timeout_s:g} s")
        if time.monotonic() < self.hung_at.get(self.place, -RETRY_AFTER_S) + RETRY_AFTER_S:
            raise timeout_error
        outcomes = SimpleQueue[Callable[[], T]]()
        Thread(target=lambda: outcomes.put(capture_outcome(read)), name="store", daemon=True).start()
        try:
            return outcomes.get(timeout=timeout_s)()
        except Empty:
            self.hung_at[self.place] = time.monotonic()
            raise timeout_error from None


def capture_outcome[T](read: Callable[[], T]) -> Callable[[], T]:
    """Return a function that returns the answer or raises the error."""
    try:
        answer = read()
    except BaseException as error:  # noqa: BLE001 - it is raised where it is waited for
        caught = error

        def raise_error() -> T:
            raise caught

        return raise_error
    return lambda: answer


def merge_listings(waiting: Collection[StoredObject], stored: tuple[StoredObject, ...]) -> tuple[StoredObject, ...]:
    """Add the objects that wait on this machine to the listing of their store."""
    if not waiting:
        return stored
    by_key = {each.key: each for each in (*waiting, *stored)}
    return tuple(by_key[key] for key in sorted(by_key))
