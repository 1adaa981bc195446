"""Keep in the state directory what a store does not take or still lacks, and send it later."""

import json
import math
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from hashlib import sha256
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from activities.attempt import show_transfer
from activities.durable_files import make_private_directory, replace_file
from activities.engine.store_wrappers import StoreWrapper, merge_listings
from activities.streams.pipeline import StreamChecksum, drain_stream
from quorate.backup.catalogue import FOLD_FOLDER, MANIFEST_FILE, find_snapshot_directory
from quorate.backup.store_listing import StoreGap, UndeliveredBackup, UndeliveredLog, list_store_gaps
from quorate.common.converge import Heartbeat
from quorate.common.errors import AlreadyThere, Corrupt, Failed, QuorateError
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore, StoredObject

# Objects that a store has not taken wait here, so a restore only needs to read from its store.

UNSENT_FOLDER = "unsent"
REFUSALS_MAX = 5  # in one round
OTHER_SENDER_S = 120.0
RESTORE_REST_S = 180.0  # after its snapshot, a restore keeps the link free for at most so long


def get_unsent_directory(state: Path, settings: Store) -> str:
    return str(state / UNSENT_FOLDER / sha256(settings.place.encode()).hexdigest()[:16])


@dataclass(frozen=True, slots=True)
class StoreWithUnsent(StoreWrapper):
    """A store together with the objects that wait for it. With `defers_writes`, new objects wait too."""

    unsent: ObjectStore
    defers_writes: bool = False

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        return (self.unsent if self.defers_writes else self.store).put(key, chunks, tick)

    def get(self, key: str) -> Iterator[bytes]:
        with suppress(QuorateError):
            return self.unsent.get(key)
        return self.store.get(key)

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        """List both. An unsent backup is left out, because it would be lost together with this machine."""
        waiting: list[StoredObject] = []
        with suppress(QuorateError):
            waiting = [each for each in self.unsent.ls(prefix, skip=skip) if not find_snapshot_directory(each.key)]
        return merge_listings(waiting, self.store.ls(prefix, skip=skip))

    def remove(self, key: str) -> None:
        try:
            self.unsent.remove(key)
        except QuorateError:
            self.store.remove(key)


@dataclass(eq=False, slots=True)
class UnsentSender:
    """Sends what waits for a store, in one thread at a time."""

    send: Callable[[Store], int]
    paused_until: float = -math.inf
    locks: dict[str, threading.Lock] = field(default_factory=dict)  # by place

    def send_now(self, settings: Store) -> int:
        """End the pause, and return the number of objects that were sent; 0 if another thread goes on sending."""
        self.paused_until = -math.inf
        if not (lock := self.locks.setdefault(settings.place, threading.Lock())).acquire(timeout=OTHER_SENDER_S):
            return 0
        try:
            return self.send(settings)
        finally:
            lock.release()

    def send_unless_paused(self, settings: Store) -> int:
        return self.send_now(settings) if time.monotonic() >= self.paused_until else 0

    @contextmanager
    def pause_for_restore(self) -> Iterator[None]:
        self.paused_until = math.inf
        try:
            yield
        finally:
            self.paused_until = time.monotonic() + RESTORE_REST_S


def list_keys_to_send(unsent: ObjectStore) -> list[str]:
    """List small objects first, and manifests after all data. A folded snapshot is only temporary."""
    waiting = sorted(unsent.ls(""), key=lambda each: (each.key.endswith(MANIFEST_FILE), each.size_bytes))
    return [each.key for each in waiting if not each.key.partition("/")[2].startswith(FOLD_FOLDER)]


def send_objects(unsent: ObjectStore, open_store: Callable[[], ObjectStore]) -> int:
    """Send what waits, and return how much that was. A refused object holds back only the rest of its backup."""
    keys, errors = list_keys_to_send(unsent), dict[str, QuorateError]()
    for key in keys:
        if (group := find_snapshot_directory(key) or key) not in errors and len(errors) < REFUSALS_MAX:
            try:
                send_object(unsent, open_store(), key)
            except QuorateError as error:
                errors[group] = error
    if errors:
        raise next(iter(errors.values()))
    return len(keys)


def send_object(unsent: ObjectStore, store: ObjectStore, key: str) -> None:
    """Send an object, and remove it here. The data of a backup is read back first."""
    size_bytes = sum(each.size_bytes for each in unsent.ls(key) if each.key == key)
    with suppress(AlreadyThere):
        store.put(key, show_transfer("stored", unsent.get(key), size_bytes), lambda _: None)
    if find_snapshot_directory(key) and hash_object(store, key) != hash_object(unsent, key):
        raise Corrupt(f"the store returned other data than was written to {key}")
    unsent.remove(key)


def hash_object(store: ObjectStore, key: str) -> str:
    checksum = StreamChecksum()
    drain_stream(checksum.of(store.get(key)))
    return checksum.sha256


# The records of what the stores lack, as files in the state directory. Each has a file of its own.

UNDELIVERED_FOLDER = "undelivered"  # in the state directory, with a folder for each cluster


@dataclass(frozen=True, slots=True)
class UndeliveredFiles:
    state: Path

    def write_record(self, record: UndeliveredBackup | UndeliveredLog) -> None:
        """Write a record so that it survives a loss of power. Failed if the disk does not take it."""
        path = self._get_path(record)
        try:
            make_private_directory(path.parent)
            replace_file(path, json.dumps(asdict(record)).encode())
        except OSError as error:
            raise Failed(f"{path} cannot be written: {error}") from error

    def remove_record(self, record: UndeliveredBackup | UndeliveredLog) -> None:
        with suppress(OSError):  # a record that stays only leads to one more look
            self._get_path(record).unlink()

    def list_clusters(self) -> list[str]:
        return sorted(path.name for path in (self.state / UNDELIVERED_FOLDER).glob("*"))

    def list_backups(self, cluster: str) -> list[UndeliveredBackup]:
        return list(self._read_records(cluster, "backup", UndeliveredBackup))

    def list_logs(self, cluster: str) -> list[UndeliveredLog]:
        return list(self._read_records(cluster, "log", UndeliveredLog))

    def list_gaps(self, cluster: str, stores: Iterable[str], *, has_log: bool) -> tuple[StoreGap, ...]:
        logs = self.list_logs(cluster) if has_log else ()
        return list_store_gaps(stores, self.list_backups(cluster), logs, time.time())

    def _read_records[Record: (UndeliveredBackup, UndeliveredLog)](
        self, cluster: str, kind: str, record_type: type[Record]
    ) -> Iterator[Record]:
        """Read the records. One that is not understood is left out, and stops no other."""
        paths: list[Path] = []
        with suppress(OSError):
            paths = sorted((self.state / UNDELIVERED_FOLDER / cluster).glob(f"{kind}-*.json"))
        adapter = TypeAdapter(record_type) if paths else None
        for path in paths:
            assert adapter
            with suppress(OSError, ValidationError):
                yield adapter.validate_json(path.read_bytes())

    def _get_path(self, record: UndeliveredBackup | UndeliveredLog) -> Path:
        kind, subject = ("backup", record.directory) if isinstance(record, UndeliveredBackup) else ("log", "")
        name = sha256(f"{record.store} {subject}".encode()).hexdigest()[:32]
        return self.state / UNDELIVERED_FOLDER / record.cluster / f"{kind}-{name}.json"
