"""Run the code of a backup, the change log, a listing, a fetch, a lock and a prune on a sample in a store."""

import os
import secrets
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

from activities.backup.backup_removal import PruneActivities
from activities.backup.snapshot_upload import SnapshotActivities, SnapshotToImport
from activities.continuous.change_log import ChangeLog, open_change_log
from activities.continuous.log_upkeep import LogTidying, UpkeepResult
from activities.engine.services import Services, track_nothing
from activities.engine.step_context import begin_step
from activities.engine.store_wrappers import StoreWrapper
from activities.streams.snapshot_reader import verify_snapshot
from quorate.backup.catalogue import Manifest
from quorate.backup.marks import parse_name_time
from quorate.backup.request import BackupRequest
from quorate.backup.snapshot_file import FileLocation, SnapshotFile
from quorate.backup.store_listing import list_cluster_objects
from quorate.backup_runbooks.backup import ImportedSnapshot, build_import_input
from quorate.backup_runbooks.prune import PruneRequest, PruneStepInput, build_prune_decision
from quorate.common.advice import advise
from quorate.common.audit import AuditedAct
from quorate.common.converge import ActRun, Heartbeat
from quorate.common.errors import Denied, Failed, QuorateError
from quorate.common.incomplete_uploads import IncompleteUpload
from quorate.common.times import format_compact_time
from quorate.continuous.changes import Change, Transaction
from quorate.continuous.segment import format_log_prefix
from quorate.etcd.database.tree_writer import SAMPLE_KEY, SAMPLE_REVISION, build_sample_snapshot
from quorate.inventory.backup_policy import Retention
from quorate.inventory.fields import LockMode
from quorate.inventory.stores import Store
from quorate.ports import AuditJournal, ObjectStore, ObjectStores, StoredObject
from quorate.remote.command import Ticket

# The part of a store in which `doctor` rehearses.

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


# The rehearsal itself.

LARGE_BYTES = 5 << 20  # with its pages, a little more than one part of an upload to S3
LISTING_S, POLL_S = 15.0, 0.5
LOCK_TIMES_S = (4, *range(60, 961, 60))  # a later one is for a slow link, or a store whose clock is ahead
RUN_TIME = timedelta(hours=1)  # an older sample belongs to no rehearsal that still runs
SAMPLE_FILE = SnapshotFile(FileLocation("/sample"), 0, "", "", SAMPLE_REVISION, "3.6", members=(), auth=False)
ORIGIN, TICKET = ImportedSnapshot(SAMPLE_FILE, "1", "3.6.0"), Ticket("rehearsal", 1, 1, "rehearse", "doctor")


class NoJournal(AuditJournal):
    """A rehearsal is no operation, and has no audit trail."""

    def intent(self, act: AuditedAct) -> int:  # noqa: ARG002
        return 0

    def outcome(self, seq: int, ran: ActRun | BaseException) -> None: ...


class NoUploads:
    """A rehearsal has a folder of its own, so it has no uploads to tell apart."""

    active_since = 0.0

    def storing(self, *_: str, **__: str) -> AbstractContextManager[None]:
        return nullcontext()

    def live(self, *_: str, **__: str) -> frozenset[str]:
        return frozenset()

    left = live

    def forget(self, *_: str, **__: str) -> None: ...


@dataclass
class StoreRehearsal:
    """The jobs of one rehearsal. Each raises the error that the real job would end with."""

    services: Services
    settings: Store
    sample: SampleStore
    large_bytes: int
    locked_until: float = 0.0

    def back_up(self) -> Manifest:
        """Take a backup in several parts, and a later one in one part. Return the later one."""
        now = int(self.services.clock.time())
        self._store_snapshot(build_sample_snapshot(os.urandom(self.large_bytes)), now - 1)
        return self._store_snapshot(build_sample_snapshot(), now)

    def _store_snapshot(self, snapshot: bytes, taken_at: int) -> Manifest:
        steps = SnapshotActivities(self.services, self.services.load_key(), NoUploads())
        request = BackupRequest(TICKET.operation, self.sample.cluster, (), self.settings, TICKET.actor)
        source = SnapshotToImport(lambda: iter((snapshot,)), taken_at, SAMPLE_REVISION, is_time_stated=True)
        step = begin_step(self.services, build_import_input(request, ORIGIN), TICKET)
        return steps.imported(step, source, track_nothing)

    def write_log(self) -> None:
        log, now = self._open_log(), self.services.clock.time()
        position = log.begin_chain(cluster_id=ORIGIN.cluster_id, revision=SAMPLE_REVISION, now=now)
        deletion = Transaction(SAMPLE_REVISION + 1, (Change(SAMPLE_KEY),), now, now)
        log.store_segment(log.encode_segment(position, (deletion,)))

    def wait_for_listing(self) -> None:
        """Wait until the store lists all that was written. Some stores do so only after a while."""
        clock, cluster, deadline = (
            self.services.clock,
            self.sample.cluster,
            self.services.clock.monotonic() + LISTING_S,
        )
        while True:
            log = self.sample.ls(format_log_prefix(cluster)) if self.list_log_keys() else ()
            listed = {each.key for each in (*list_cluster_objects(self.sample, cluster), *log)}
            if listed >= self.sample.written_keys:
                return
            if clock.monotonic() > deadline:
                raise Denied(f"the store does not list a new object within {LISTING_S:.0f} s")
            clock.sleep(POLL_S)

    def fetch(self, backup: Manifest) -> None:
        verify_snapshot(self.sample, self.services.cipher, backup, ())
        if self.list_log_keys():
            log = self._open_log()
            for chain in (index := log.read_index()).chains:
                list(log.read_transactions(chain.id, after=SAMPLE_REVISION, index=index))

    def prune(self) -> bool:
        """Prune the older backup, and tell whether it is gone. A lock by default of the bucket keeps it."""
        steps, rule = PruneActivities(self.services, Path(os.devnull)), Retention(last=1, min_verified=1)
        request = PruneRequest(TICKET.operation, self.sample.cluster, self.settings, TICKET.actor, rule)
        task = PruneStepInput(request, "prune", 1, build_prune_decision(request, *steps.look(self.sample, request)))
        return bool(steps.prune(begin_step(self.services, task, TICKET)).removed)

    def shorten_log(self) -> bool:
        """Remove a segment as the upkeep of the log does, and tell whether the store allows that."""
        log, tidying = self._open_log(), LogTidying(UpkeepResult(), 0.0, self.services.clock.time())
        with suppress(QuorateError):
            return tidying.remove_objects(log, dict.fromkeys(self.list_log_keys()[:1], 0.0))
        return False

    def try_lock(self, backup: Manifest, mode: LockMode) -> None:
        """Lock the sample for a moment. Failed if the store removes it all the same."""
        clock, keys = self.services.clock, [*self.list_log_keys()[:1], backup.manifest_key]
        for duration_s in LOCK_TIMES_S:
            until = int(clock.time()) + duration_s
            try:
                for key in keys:
                    self.sample.lock(key, datetime.fromtimestamp(until, UTC), mode)
            except Denied:
                if duration_s == LOCK_TIMES_S[-1]:
                    raise
                continue
            self.locked_until = until
            is_locked = bool(self.sample.describe_lock(backup.manifest_key))
            try:
                self.sample.remove(backup.manifest_key)
            except Denied:
                if is_locked:
                    return
                if clock.time() < until:
                    raise Denied("the store shows no lock: these keys need the right to read the retention") from None
            else:  # the lock may have ended by the store's clock
                self.sample.put(backup.manifest_key, (backup.encode(),), self.services.tick)
        raise Failed(
            "the store does not keep an object that it was asked to lock: backups are not protected",
            next=advise(
                "doctor",
                comment="after you enabled Object Lock on the bucket, without the right to bypass governance",
            ),
        )

    def remove_sample(self) -> None:
        """Remove what the store lets go, after a short lock has ended. A later rehearsal removes the rest."""
        if -1 < (left_s := self.locked_until - self.services.clock.time()) <= LOCK_TIMES_S[0]:
            self.services.clock.sleep(left_s + 1)
        log_keys = self.list_log_keys()
        for keys in (sorted(self.sample.written_keys.difference(log_keys)), log_keys):
            with suppress(QuorateError):
                self.sample.remove_many(keys)

    def list_log_keys(self) -> list[str]:
        return sorted(
            key for key in self.sample.written_keys if key.startswith(format_log_prefix(self.sample.cluster))
        )

    def _open_log(self) -> ChangeLog:
        return open_change_log(self.services, self.settings, self.sample.cluster, (), TICKET)


@contextmanager
def open_rehearsal(
    build_services: Callable[[ObjectStores], Services], settings: Store, store: ObjectStore, cluster: str
) -> Iterator[StoreRehearsal]:
    """Begin a rehearsal under a new name, and remove its sample at the end."""
    now = datetime.now(UTC)
    store.check()
    remove_old_samples(store, cluster, now)
    # A store that removes nothing gets one large sample a day.
    earlier = store.ls(f"{cluster}/{SAMPLE_FOLDER}{now:%Y%m%d}")
    large_bytes = 0 if any(each.size_bytes > LARGE_BYTES for each in earlier) else LARGE_BYTES
    sample = SampleStore(store, cluster, f"{format_compact_time(now)}-{secrets.token_hex(4)}")
    rehearsal = StoreRehearsal(build_services(sample), settings, sample, large_bytes)
    try:
        yield rehearsal
    finally:
        rehearsal.remove_sample()


def remove_old_samples(store: ObjectStore, cluster: str, now: datetime) -> None:
    """Remove what was locked at the end of an earlier rehearsal, or what a killed one has left."""
    for prefix in (folder + SAMPLE_FOLDER for folder in list_cluster_folders(cluster)):
        with suppress(QuorateError):
            times = {each.key: parse_name_time(each.key.removeprefix(prefix)[:16]) for each in store.ls(prefix)}
            store.remove_many([key for key, at in times.items() if at and at.tzinfo and now - at > RUN_TIME])
