"""The part of a store in which `doctor` rehearses."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field, replace
from datetime import datetime

from activities.engine.store_wrappers import StoreWrapper
from quorate.continuous.segment import format_log_prefix
from quorate.converge import Heartbeat
from quorate.incomplete_uploads import IncompleteUpload
from quorate.inventory.fields import LockMode
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore, StoredObject

SAMPLE_FOLDER, SAMPLE_SUFFIX = "canary/", ".sample"


def list_cluster_folders(cluster: str) -> tuple[str, str]:
    return f"{cluster}/", format_log_prefix(cluster)


@dataclass(frozen=True, slots=True)
class SampleStore(StoreWrapper):
    """Stores `CLUSTER/KEY` as `CLUSTER/canary/RUN/KEY.sample`, and the keys of the change log in the same way.

    So the sample needs the rights of the cluster's own folders, and no version of Quorate takes it for a backup.
    """

    cluster: str
    run: str
    written_keys: set[str] = field(default_factory=set)  # that were not removed

    def at(self, settings: Store) -> ObjectStore:  # noqa: ARG002 - of the port ObjectStores
        return self

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        stored = self.store.put(self._locate_key(key), chunks, tick)
        self.written_keys.add(key)
        return replace(stored, key=key)

    def get(self, key: str) -> Iterator[bytes]:
        return self.store.get(self._locate_key(key))

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        listing = self.store.ls(self._locate_prefix(prefix), skip=skip and self._locate_prefix(skip))
        return tuple(replace(each, key=self._shorten_key(each.key)) for each in listing)

    def list_unfinished_uploads(self, prefix: str) -> tuple[IncompleteUpload, ...]:
        return self.store.list_unfinished_uploads(self._locate_prefix(prefix))

    def remove(self, key: str) -> None:
        self.store.remove(self._locate_key(key))
        self.written_keys.discard(key)

    def remove_many(self, keys: Collection[str]) -> None:
        self.store.remove_many([self._locate_key(key) for key in keys])
        self.written_keys.difference_update(keys)

    def lock(self, key: str, until: datetime, mode: LockMode) -> None:
        self.store.lock(self._locate_key(key), until, mode)

    def describe_lock(self, key: str) -> str:
        return self.store.describe_lock(self._locate_key(key))

    def list_hidden_keys(self, prefix: str, *, skip: str = "") -> tuple[str, ...]:
        keys = self.store.list_hidden_keys(self._locate_prefix(prefix), skip=skip and self._locate_prefix(skip))
        return tuple(map(self._shorten_key, keys))

    def _locate_prefix(self, prefix: str) -> str:
        (folder,) = filter(prefix.startswith, list_cluster_folders(self.cluster))
        return f"{folder}{SAMPLE_FOLDER}{self.run}/{prefix.removeprefix(folder)}"

    def _locate_key(self, key: str) -> str:
        return self._locate_prefix(key) + SAMPLE_SUFFIX

    def _shorten_key(self, key: str) -> str:
        return key.replace(f"/{SAMPLE_FOLDER}{self.run}/", "/", 1).removesuffix(SAMPLE_SUFFIX)
