"""Read the records that a cluster had at a revision: from etcd's own history, or else from a backup and the log."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field
from functools import cache, cached_property, partial
from pathlib import Path
from typing import Any, cast

from activities.continuous.change_log import ChangeLog
from activities.continuous.fold_file import (
    EncryptedFile,
    check_fold_room,
    open_backup_copy,
    open_database_copy,
    open_value_cache,
)
from activities.continuous.snapshot_stream import read_guarded_snapshot
from activities.engine.services import Services
from activities.engine.step_context import StepContext
from activities.streams.snapshot_reader import read_snapshot
from quorate.backup.catalogue import Manifest, find_backup
from quorate.common.advice import advise
from quorate.common.converge import Heartbeat
from quorate.common.errors import BadInput, Failed, Unreachable
from quorate.continuous.changes import Moment
from quorate.continuous.fold import Fold
from quorate.continuous.fold_index import KEY_BUCKET, TICK_STEPS
from quorate.continuous.log_index import LogIndex
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.object_keys import decode_key
from quorate.engine.gates import is_listing_unnoticed, is_scan_unnoticed
from quorate.engine.operation import OperationRequest
from quorate.engine.operation_records import load_lineages
from quorate.engine.plan import Gate
from quorate.etcd.database.records import decode_key_value, decode_record_name
from quorate.etcd.database.tree_reader import TreeReader
from quorate.etcd.key_ranges import StoredRecord
from quorate.etcd.members import EtcdTarget, build_etcd_target
from quorate.ports import EtcdClient, EtcdClients
from quorate.remote.command import Ticket
from quorate.undelete.exact_gates import SOURCE_RULE, RecordSource, list_ancestor_ids
from quorate.undelete.runbook import UndeleteStepInput

# Fold former states of a cluster from its backups and its change log.


@dataclass
class StateFolds:
    """Keeps its copy of the last backup until it is closed, so that further states need no second download."""

    log: ChangeLog
    directory: Path
    copies: dict[str, EncryptedFile] = field(default_factory=dict)  # at most one, by the id of its backup
    files: ExitStack = field(default_factory=ExitStack)

    @contextmanager
    def open_fold(self, manifest: Manifest, moment: Moment | None, tick: Heartbeat) -> Iterator[Fold]:
        """Fold a backup, up to a moment if there is one. Only one fold may be open at a time."""
        log = self.log
        if manifest.id not in self.copies:
            self.close()
            check_fold_room(self.directory, manifest.size_bytes)
            chunks = read_snapshot(log.store, log.cipher, manifest, log.identities)
            self.copies[manifest.id] = self.files.enter_context(open_database_copy(chunks, self.directory, tick))
        reader = log.build_reader(moment, manifest.revision) if moment else lambda: iter(())
        with open_value_cache(self.directory) as cache:
            yield Fold(self.copies[manifest.id].read, reader, (moment or manifest).revision, tick, cache)

    def close(self) -> None:
        self.copies.clear()
        self.files.close()


# Choose between etcd's history and a folded state, and read the records.

Records = dict[bytes, StoredRecord]
SYSTEM_NAMESPACE_SUFFIX = b"/namespaces/kube-system"  # every API server has this key below its prefix


@dataclass(frozen=True, slots=True)
class RecordState:
    """The keys and records of one revision."""

    list_keys: Callable[[bytes], Iterable[bytes]]  # under a prefix
    read_records: Callable[[Iterable[bytes]], Records]


@dataclass(frozen=True, slots=True)
class SelectedRecords:
    """The records of one state that an undelete may reach."""

    records: Records = field(repr=False)
    volumes: Records = field(default_factory=dict, repr=False)  # of the claims among them


@dataclass(frozen=True)
class FormerRecords:
    """The past of one cluster. `etcd` is one of its members that has a quorum."""

    etcd: EtcdClient
    folds: StateFolds
    tick: Heartbeat

    @property
    def log(self) -> ChangeLog:
        return self.folds.log

    @cached_property
    def index(self) -> LogIndex:
        return self.log.read_index()

    @cached_property
    def backups(self) -> tuple[Manifest, ...]:
        return self.log.read_backups()

    @cached_property
    def cluster_id(self) -> str:
        return self.etcd.look().cluster_id

    def find_manifest(self, snapshot: str) -> Manifest:
        log = self.log
        trusted = next((each for each in self.backups if each.id == snapshot), None)
        return trusted or find_backup(
            log.read_backup_index(log.store, log.cluster).manifests, snapshot, log.cluster, ()
        )

    def list_source_gates(self, snapshots: Iterable[str]) -> Iterator[Gate]:
        for manifest in map(self.find_manifest, dict.fromkeys(snapshots)):
            source = RecordSource(manifest, manifest in self.backups, lambda: self.cluster_id, self._list_own_ids)
            yield from SOURCE_RULE.judge_case(source)

    def read_state[T](self, snapshot: str, moment: Moment | None, read: Callable[[RecordState], T]) -> T:
        """Call `read` with a backup or a moment. etcd has a moment itself until it compacts it."""
        newest, etcd = self.index.chains[-1] if moment and self.index.chains else None, self.etcd
        if moment and newest and not newest.end and (newest.id, newest.cluster_id) == (moment.chain, self.cluster_id):
            revision = moment.revision
            with suppress(Failed):
                return read(
                    RecordState(
                        lambda prefix: etcd.list_keys(prefix, revision),
                        lambda keys: etcd.read_records(keys, revision),
                    )
                )
        with self.folds.open_fold(self.find_manifest(snapshot), moment, self.tick) as fold:
            return read(
                RecordState(
                    lambda prefix: (key for key in fold.list_keys() if key.startswith(prefix)), fold.read_records
                )
            )

    def read_versions(self, revisions: Mapping[bytes, int]) -> Records:
        """Read each key at its own revision. BadInput if a revision is in a gap of the log."""
        if not revisions:
            return {}
        first = min(revisions.values())
        moment = self.log.resolve_moment(MomentChoice(revision=first), self.backups, index=self.index).moment
        ranges = (each for each in self.index.list_ranges(self.backups) if each.chain == moment.chain)
        reach = max((each.last for each in ranges if each.first <= first <= each.last), default=first)
        near = {key: revision for key, revision in revisions.items() if revision <= reach}
        records = self.read_state(moment.backup, moment, lambda state: state.read_records(near))
        last = max(near.values())
        later = (
            self.log.read_transactions(moment.chain, after=first, until=last, index=self.index)
            if last > first
            else ()
        )
        for revision, change in ((each.revision, change) for each in later for change in each.changes):
            if revision <= near.get(change.key, 0):
                records[change.key] = StoredRecord(change.value, revision, change.create_revision, change.lease)
        existing = {key: record for key, record in records.items() if record.create_revision}
        return existing | self.read_versions(
            {key: revision for key, revision in revisions.items() if key not in near}
        )

    def refuse_api_prefix(self, prefix: str, keys: Iterable[bytes]) -> None:
        """Refuse a prefix that overlaps that of an API server with any `--etcd-prefix`. `keys` are those under it."""
        parts = prefix.encode().split(b"/")
        above = (b"/".join(parts[:count]) + SYSTEM_NAMESPACE_SUFFIX for count in range(1, len(parts) + 1))
        for key in (*self.etcd.read_records(above), *keys):
            if key.endswith(SYSTEM_NAMESPACE_SUFFIX):
                root = decode_key(key.removesuffix(SYSTEM_NAMESPACE_SUFFIX))
                raise BadInput(f"the prefix {prefix!r} overlaps {root}/, which belongs to an API server")

    def _list_own_ids(self) -> set[str]:
        return list_ancestor_ids(self.cluster_id, load_lineages(self.log.store, self.log.cluster))


@dataclass(frozen=True, slots=True)
class RecordSources:
    """Connects to the first member of a cluster that has a quorum, and to its change log."""

    services: Services
    etcds: EtcdClients  # for reading, which needs no ticket
    open_log: Callable[[OperationRequest], ChangeLog]

    @contextmanager
    def open_records(
        self,
        request: OperationRequest,
        tick: Heartbeat,
        ticket: Ticket | None = None,
        *,
        folds: StateFolds | None = None,
    ) -> Iterator[FormerRecords]:
        """`folds` are those of a command, which may have read the backup and the log already."""
        reasons = list[str]()
        for target in (build_etcd_target(request.settings, each) for each in request.settings.members):
            with ExitStack() as stack:
                try:
                    etcd = stack.enter_context(
                        self.services.etcds.at(target, ticket) if ticket else self.etcds.at(target)
                    )
                    etcd.linearizable_revision()
                except (Unreachable, Failed) as error:
                    reasons.append(str(error))
                    continue
                folds = folds or stack.enter_context(
                    closing(StateFolds(self.open_log(request), self.services.fold_directory))
                )
                if not (ticket or request.may_scan or is_scan_unnoticed([etcd.look()])):
                    read_backups = cache(folds.log.read_backups)
                    directory, find_quota = self.services.fold_directory, partial(self._read_quota_bytes, target)
                    spared = SnapshotListingClient(
                        etcd, stack, directory, tick, read_backups, target.name, find_quota
                    )
                    etcd = cast("EtcdClient", spared)
                yield FormerRecords(etcd, folds, tick)
                return
        message = f"no member of {request.cluster} answers with a quorum: {'; '.join(reasons)}"
        raise Unreachable(message, next=advise("inspect", request.cluster))

    def open_for_writing(self, step: StepContext[UndeleteStepInput]) -> AbstractContextManager[FormerRecords]:
        """Connect under the ticket of the step, so that the audit trail has every write."""
        return self.open_records(step.task.request, step.tick, step.ticket)

    def _read_quota_bytes(self, target: EtcdTarget) -> int:
        return self.services.disks.read(target).quota_bytes if self.services.disks else 0


# List the keys of a live member from its snapshot, for a plan that may not make the member scan.


@dataclass(frozen=True)
class SnapshotListingClient:
    """An `EtcdClient` whose long listings come from one snapshot. All other calls go to the member."""

    etcd: EtcdClient
    files: ExitStack  # it closes the encrypted copy of the snapshot
    directory: Path
    tick: Heartbeat
    read_backups: Callable[[], Iterable[Manifest]] = tuple  # they show which prefixes are too small for a snapshot
    member: str = "the member"
    find_quota_bytes: Callable[[], int] = int

    def __getattr__(self, name: str) -> Any:
        return getattr(self.etcd, name)

    @cached_property
    def snapshot_copy(self) -> EncryptedFile:
        self.etcd.linearizable_revision()  # after this the member has every acknowledged write
        snapshot = read_guarded_snapshot(self.etcd, self.member, self.find_quota_bytes)
        return self.files.enter_context(open_backup_copy(snapshot, self.directory, self.tick))

    def list_keys(self, prefix: bytes, revision: int = 0) -> Iterator[bytes]:
        if is_listing_unnoticed(prefix, self.read_backups()):
            return self.etcd.list_keys(prefix, revision)
        self._require_revision(revision)  # so that no snapshot is fetched in vain
        reader, keys = TreeReader(self.snapshot_copy.read), set[bytes]()
        self._require_revision(revision)  # a compaction may have begun before the snapshot
        for count, leaf in enumerate(reader.read_leaves(reader.read_buckets()[KEY_BUCKET])):
            if not count % TICK_STEPS:
                self.tick(f"{len(keys):,} keys listed")
            for name, record, _ in leaf:
                written_at, _, is_tombstone = decode_record_name(name)
                if not record or 0 < revision < written_at:  # the record of a bump is empty
                    continue
                if (key := decode_key_value(record)[0]).startswith(prefix):
                    (keys.discard if is_tombstone else keys.add)(key)
        return iter(sorted(keys))

    def _require_revision(self, revision: int) -> None:
        """Raise Failed if the revision is compacted."""
        self.etcd.read_records([b"\0"], revision)
