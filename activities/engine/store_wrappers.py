"""Stores in front of another store: one notes changes for the cache, one limits the time of reads."""

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from itertools import chain
from queue import Empty, SimpleQueue
from threading import Thread
from typing import TypeVar

from quorate.backup.catalogue import find_snapshot_directory, is_restore_outcome
from quorate.converge import Heartbeat
from quorate.errors import QuorateError, Unreachable
from quorate.incomplete_uploads import IncompleteUpload
from quorate.inventory.fields import LockMode
from quorate.ports import ObjectStore, StoreCache, StoredObject

T = TypeVar("T")
ANSWER_S = 10.0  # for one answer, or the first bytes of an object; later bytes have no limit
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

    def unfinished(self, prefix: str) -> tuple[IncompleteUpload, ...]:
        return self.store.unfinished(prefix)

    def abandon(self, each: IncompleteUpload) -> None:
        self.store.abandon(each)

    def remove(self, key: str) -> None:
        self.store.remove(key)

    def lock(self, key: str, until: datetime, mode: LockMode) -> None:
        self.store.lock(key, until, mode)

    def locked(self, key: str) -> str:
        return self.store.locked(key)

    def hidden(self, prefix: str, *, skip: str = "") -> tuple[str, ...]:
        return self.store.hidden(prefix, skip=skip)

    def check(self) -> None:
        self.store.check()


@dataclass(frozen=True, slots=True)
class CacheInvalidatingStore(StoreWrapper):
    """Marks the cache as outdated when this machine changes an object."""

    memory: StoreCache
    place: str

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        try:
            return self.store.put(key, chunks, tick)
        finally:
            self._notice(key)

    def remove(self, key: str) -> None:
        try:
            self.store.remove(key)
        finally:
            self._notice(key)

    def _notice(self, key: str) -> None:
        """Mark the cache as outdated after any outcome. If that fails, the next comparison finds the change."""
        if find_snapshot_directory(key) or is_restore_outcome(key):
            with suppress(QuorateError):
                self.memory.wrote(self.place, key.split("/", maxsplit=1)[0])


@dataclass(frozen=True, slots=True)
class TimeLimitedStore(StoreWrapper):
    """Limits the time of reads. Writes have no limit, because their progress would be unknown."""

    place: str
    answer_s: float = ANSWER_S
    hung: dict[str, float] = field(default_factory=dict)  # time by place; shared by all users of a store

    def get(self, key: str) -> Iterator[bytes]:
        def begun() -> tuple[bytes | None, Iterator[bytes]]:
            chunks = iter(self.store.get(key))
            return next(chunks, None), chunks

        first, rest = self._answered(begun)
        return iter(()) if first is None else chain((first,), rest)

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        return self._answered(lambda: self.store.ls(prefix, skip=skip))

    def unfinished(self, prefix: str) -> tuple[IncompleteUpload, ...]:
        return self._answered(lambda: self.store.unfinished(prefix))

    def locked(self, key: str) -> str:
        return self._answered(lambda: self.store.locked(key))

    def hidden(self, prefix: str, *, skip: str = "") -> tuple[str, ...]:
        return self._answered(lambda: self.store.hidden(prefix, skip=skip))

    def check(self) -> None:
        self._answered(self.store.check)

    def _answered(self, ask: Callable[[], T]) -> T:
        """Run `ask` in a daemon thread, which does not delay the end of the process.

        A dead file server never answers.
        """
        silent = Unreachable(f"the store {self.place} did not answer for {self.answer_s:g} s")
        if time.monotonic() < self.hung.get(self.place, -RETRY_AFTER_S) + RETRY_AFTER_S:
            raise silent
        answers = SimpleQueue[Callable[[], T]]()
        Thread(target=lambda: answers.put(capture_outcome(ask)), name="store", daemon=True).start()
        try:
            return answers.get(timeout=self.answer_s)()
        except Empty:
            self.hung[self.place] = time.monotonic()
            raise silent from None


def capture_outcome(ask: Callable[[], T]) -> Callable[[], T]:
    """Return a function that returns the answer or raises the error."""
    try:
        answer = ask()
    except BaseException as error:  # noqa: BLE001 - it is raised where it is waited for
        raised = error

        def fail() -> T:
            raise raised

        return fail
    return lambda: answer
