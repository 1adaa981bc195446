"""Write an operation's record and its audit trail here and to the store."""

from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import wait
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from temporalio import activity

from activities.durable_files import make_private_directory, replace_file
from activities.engine.store_group import start_call
from activities.path_checks import path_exists
from quorate.common.advice import Advice
from quorate.common.errors import AlreadyThere, Failed, QuorateError, Unreachable
from quorate.engine.operation_records import RecordFile
from quorate.engine.record_layout import CLUSTER_FILE, get_record_directory
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore, ObjectStores

PLAN_FILE = "plan.json"


class Sealable(Protocol):
    def seal(self, elsewhere: Mapping[str, str] | None = None) -> None: ...


@contextmanager
def map_record_errors(operation: str, root: Path) -> Iterator[None]:
    """Map errors to Unreachable, which is retried: no operation ends before its outcome is recorded."""
    try:
        yield
    except (OSError, Failed) as error:
        raise Unreachable(
            f"the record of {operation} cannot be written ({error}): the write is repeated until it succeeds",
            next=Advice(f"df -h {root}", comment="free space; then the operation ends by itself"),
        ) from error


@dataclass(frozen=True)
class RecordWriter:
    """Writes records.

    `root` has a directory for each operation; the store gets the same files, which are never overwritten.
    """

    root: Path
    journals: Callable[[str], Sealable]
    stores: ObjectStores
    # Heads of this operation's chains on other daemons.
    read_remote_heads: Callable[[], Mapping[str, str]] = dict
    note_outcome: Callable[[Path], None] = lambda _directory: (
        None
    )  # notes what the daemon has to remember of a record
    deferring_stores: ObjectStores | None = None  # for the files that the store does not take
    list_stores: Callable[[str], Mapping[str, Store]] = lambda _cluster: {}  # by cluster
    store_s: float = 20.0  # for all files of one record; after that they wait in the state directory

    @activity.defn(name="ledger.write")
    def write_record(self, entry: RecordFile) -> str:
        """Write one file. Return why the store has not taken it, or ""."""
        self._write_locally(entry)
        return self._copy_to_store(entry, (entry.name,))

    @activity.defn(name="ledger.seal")
    def seal_record(self, entry: RecordFile) -> None:
        """Write the outcome, seal the audit trail, then copy everything to the store.

        What the store does not take is sent later, and another store of the cluster gets the whole record at once.
        """
        remote_heads = self.read_remote_heads()  # first, because an outcome without a seal means a damaged trail
        self._write_locally(entry)
        with map_record_errors(entry.operation, self.root):
            self.note_outcome(self.root / entry.operation)
            self.journals(entry.operation).seal(remote_heads)
        chain_files = sorted(path.name for path in (self.root / entry.operation / "audit").glob("*.jsonl"))
        names = (*(f"audit/{name}" for name in chain_files), entry.name)
        if self._copy_to_store(entry, names):
            has_plan = path_exists(self.root / entry.operation / PLAN_FILE)
            self._copy_to_other_store(entry, (*names, PLAN_FILE) if has_plan else names)

    def _write_locally(self, entry: RecordFile) -> None:
        """Write a file, and the name of the cluster, which not every outcome contains."""
        with map_record_errors(entry.operation, self.root):
            for name, text in ((CLUSTER_FILE, entry.cluster), (entry.name, entry.text)):
                path = self.root / entry.operation / name
                make_private_directory(path.parent)
                replace_file(path, text.encode())

    def _copy_to_store(self, entry: RecordFile, names: tuple[str, ...]) -> str:
        refusal = ""
        for stores in filter(None, (self.stores, self.deferring_stores)):
            try:
                self._put_files(stores, entry.store, entry, names)
                break
            except QuorateError as error:
                refusal = refusal or str(error)
                activity.logger.warning("the record of %s is not in the store: %s", entry.operation, error)
        return refusal

    def _copy_to_other_store(self, entry: RecordFile, names: tuple[str, ...]) -> None:
        """Copy the plan after the outcome: without one, it would keep its backup from being pruned."""
        for settings in self.list_stores(entry.cluster).values():
            if settings.place != entry.store.place:
                with suppress(QuorateError):
                    self._put_files(self.stores, settings, entry, names)
                    return

    def _put_files(self, stores: ObjectStores, settings: Store, entry: RecordFile, names: tuple[str, ...]) -> None:
        """Give up a silent store in time. Its library waits longer than the step may take, which would never end."""

        def put_all() -> None:
            for name in names:
                self._put_file(stores.at(settings), entry, name)

        call = start_call(put_all)
        if not wait([call], self.store_s).done:
            raise Unreachable(f"the store {settings.url} did not take the record within {self.store_s:g} s")
        call.result()

    def _put_file(self, store: ObjectStore, entry: RecordFile, name: str) -> None:
        data = (self.root / entry.operation / name).read_bytes()
        try:
            store.put(f"{get_record_directory(entry.cluster, entry.operation)}/{name}", (data,), lambda _: None)
        except AlreadyThere:
            activity.logger.info("%s of %s is in the store already", name, entry.operation)
