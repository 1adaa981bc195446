"""Read the records that a cluster had at a revision: from etcd's own history, or else from a backup and the log."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field
from functools import cache, cached_property, partial
from typing import cast

from activities.continuous.change_log import ChangeLog
from activities.engine.services import Services
from activities.engine.step_context import StepContext
from activities.undelete.snapshot_listing import SnapshotListingClient
from activities.undelete.state_folds import StateFolds
from quorate.advice import advise
from quorate.backup.catalogue import Manifest, find_backup
from quorate.continuous.changes import Moment
from quorate.continuous.log_index import LogIndex
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.object_keys import decode_key
from quorate.converge import Heartbeat
from quorate.engine.member_scans import is_scan_unnoticed
from quorate.engine.operation import OperationRequest
from quorate.engine.operation_records import load_lineages
from quorate.engine.plan import Gate
from quorate.errors import BadInput, Failed, Unreachable
from quorate.etcd.members import EtcdTarget, build_etcd_target
from quorate.etcd.transactions import StoredRecord
from quorate.ports import EtcdClient, EtcdClients
from quorate.remote.command import Ticket
from quorate.runbooks.undelete import UndeleteStepInput
from quorate.undelete.exact_gates import SOURCE_RULE, RecordSource, list_ancestor_ids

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
