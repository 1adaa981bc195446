"""A store in memory: create-only, all or nothing, and able to lose, damage or refuse things on purpose."""

import hashlib
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime

from quorate.common.converge import Heartbeat
from quorate.common.errors import AlreadyThere, Denied, Missing, QuorateError
from quorate.common.incomplete_uploads import IncompleteUpload
from quorate.inventory.fields import LockMode
from quorate.inventory.stores import Store as StoreSettings
from quorate.ports import ObjectStore, StoredObject


@dataclass
class MemoryStore:
    objects: dict[str, bytes] = field(default_factory=dict)
    half_done: dict[str, bytes] = field(default_factory=dict)  # what a killed worker leaves behind
    began: float = 0.0  # when all of that was begun
    refuses: Callable[[str, int], QuorateError | None] = lambda key, size_bytes: None
    gives_back: Callable[[str, bytes], bytes] = lambda key, data: data
    keeps: bool = True  # False: counts the bytes and forgets them
    hiding: dict[str, bytes] = field(default_factory=dict)  # what somebody has deleted by name
    under_lock: dict[str, datetime] = field(default_factory=dict)
    forgotten: dict[str, int] = field(default_factory=dict)

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        data, size_bytes = bytearray(), 0
        for chunk in chunks:
            size_bytes += len(chunk)
            if self.keeps:
                data += chunk
            if error := self.refuses(key, size_bytes):
                raise error
            tick(f"{size_bytes} bytes stored")
        if key in self.objects:
            raise AlreadyThere(f"put {key}: it already exists")
        self.objects[key] = bytes(data)
        return StoredObject(key, size_bytes)

    def get(self, key: str) -> Iterator[bytes]:
        if key not in self.objects:
            raise Missing(f"get {key}: the object does not exist")
        data = self.gives_back(key, self.objects[key])
        return iter([data[at : at + 65536] for at in range(0, len(data), 65536)])

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        return tuple(
            StoredObject(key, len(data), hashlib.sha256(data).hexdigest())
            for key, data in sorted(self.objects.items())
            if key.startswith(prefix) and not (skip and key.startswith(skip))
        )

    def list_unfinished_uploads(self, prefix: str) -> tuple[IncompleteUpload, ...]:
        return tuple(
            IncompleteUpload(key, key, self.began) for key in sorted(self.half_done) if key.startswith(prefix)
        )

    def abandon(self, upload: IncompleteUpload) -> None:
        self.half_done.pop(upload.key, None)

    def remove(self, key: str) -> None:
        if key in self.under_lock:
            raise Denied(f"remove {key}: it is under a lock")
        if self.objects.pop(key, self.hiding.pop(key, None)) is None:
            raise Missing(f"remove {key}: the object does not exist")

    def remove_many(self, keys: Collection[str]) -> None:
        for key in keys:
            with suppress(Missing):
                self.remove(key)

    def lock(self, key: str, until: datetime, mode: LockMode) -> None:
        if key not in self.objects:
            raise Missing(f"lock {key}: the object does not exist")
        self.under_lock[key] = until

    def describe_lock(self, key: str) -> str:
        if key not in self.objects:
            raise Missing(f"lock of {key}: the object does not exist")
        until = self.under_lock.get(key)
        return f"locked until {until:%Y-%m-%d %H:%M}Z" if until else ""

    def list_hidden_keys(self, prefix: str, *, skip: str = "") -> tuple[str, ...]:
        found = (key for key in self.hiding if key.startswith(prefix) and not (skip and key.startswith(skip)))
        return tuple(sorted(found))

    def hide(self, key: str) -> None:
        """As whoever deletes by name."""
        self.hiding[key] = self.objects.pop(key)

    def check(self) -> None:
        return


@dataclass(frozen=True)
class MemoryStores:
    store: MemoryStore

    def at(self, settings: StoreSettings) -> ObjectStore:
        return self.store
