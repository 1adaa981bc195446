"""Choose the adapter for each kind of store, and add the extra care that a directory needs."""

import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from activities.adapters.stores.directory_store import DirectoryMarker, DirectoryStore, map_disk_errors
from activities.path_checks import is_directory
from quorate.common.errors import Denied
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore, SecretResolver

if TYPE_CHECKING:
    from activities.adapters.stores.azure_clients import AzureStores
    from activities.adapters.stores.s3_clients import S3Stores


@dataclass(frozen=True)
class StoreAdapters:
    """Opens the adapter for a store's settings. A library is loaded when the first store needs it."""

    secrets: SecretResolver
    load_azure: Callable[[SecretResolver], AzureStores]  # its libraries may not be installed
    state: Path | None = None  # where this machine notes the directory stores that it knows

    def open_store(self, store: Store) -> ObjectStore:
        if store.s3:
            return self._s3_stores.at(store.s3)
        if store.azure:
            return self._azure_stores.at(store.azure)
        assert store.directory is not None
        return DirectoryStore(store.directory, self.state)

    @cached_property
    def _s3_stores(self) -> S3Stores:
        from activities.adapters.stores.s3_clients import S3Stores  # noqa: PLC0415 - it loads boto3

        return S3Stores(RecentSecrets(self.secrets))

    @cached_property
    def _azure_stores(self) -> AzureStores:
        return self.load_azure(RecentSecrets(self.secrets))


def create_store(store: Store) -> None:
    """Create a directory. Quorate creates no bucket and no container."""
    if store.directory:
        DirectoryStore(store.directory).check()


def check_bucket(store: Store, objects: ObjectStore) -> None:
    """Name a missing bucket or container more clearly than a listing does. A directory may be created later."""
    if not store.directory:
        objects.check()


@contextmanager
def open_for_trial(store: Store, objects: ObjectStore) -> Iterator[ObjectStore]:
    """Yield `objects`; for a directory that does not exist yet, a temporary one on the same file system."""
    if not store.directory or os.access(store.directory, os.F_OK):
        yield objects
        return
    path = Path(store.directory)
    parent = next(each for each in path.parents if os.access(each, os.F_OK))
    if not is_directory(parent) or not os.access(parent, os.W_OK | os.X_OK):
        raise Denied(f"{path} cannot be created, because this account cannot write to {parent}")
    with map_disk_errors(f"directory {parent}"), TemporaryDirectory(prefix=".quorate-", dir=parent) as trial:
        yield DirectoryStore(trial)


def note_earlier_use(store: Store, state: Path, has_backups: Callable[[], bool]) -> None:
    """Note that a directory has held backups, so that an empty mount point is not taken for it."""
    if store.directory:
        DirectoryMarker(Path(store.directory), state).note_earlier_use(has_backups)


def may_have_backups(store: Store, cluster: str) -> bool:
    """Look into a directory, since the same path on another machine is usually another store."""
    return not store.directory or os.path.lexists(f"{store.directory}/{cluster}")


# Bridge the moment in which the file with a key of a store is replaced.

KEPT_S = 300.0  # a file that stays away is reported, because the next start would fail


@dataclass(frozen=True, slots=True)
class RecentSecrets:
    """Returns the last value of a reference for a while, if its file is missing or empty."""

    secrets: SecretResolver
    clock: Callable[[], float] = time.monotonic
    values: dict[str, bytes] = field(default_factory=dict, repr=False)
    failed_at: dict[str, float] = field(default_factory=dict)  # since when a reference has no value

    def resolve(self, reference: str) -> bytes:
        try:
            if not (value := self.secrets.resolve(reference)).strip():
                raise Denied(f"{reference} is empty")
        except Denied:
            now = self.clock()
            if reference in self.values and now - self.failed_at.setdefault(reference, now) < KEPT_S:
                return self.values[reference]
            raise
        self.values[reference] = value
        self.failed_at.pop(reference, None)
        return value
