"""Upload a snapshot, read it back and publish its manifest.

Object Lock is set after the manifest, because half a backup
under a compliance lock could not be removed for weeks.
"""

from collections.abc import Callable, Iterator
from concurrent.futures import Executor, wait
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from functools import cache, partial

from activities.attempt import AttemptThreads, show_transfer
from activities.backup.member_comparison import MemberComparison
from activities.backup.member_stream import find_defragmenting, note_unwatched_disk, open_member_stream, read_disks
from activities.backup.program_upload import RestoreToolUpload, keep_sandbox_programs
from activities.backup.setback_check import (
    CONTINUITY_CHECK,
    ContinuityCheck,
    EarlierBackups,
    SetbackCheck,
    prove_setback,
)
from activities.backup.snapshot_examination import (
    CHUNKS_AHEAD,
    NodeFactsReader,
    SnapshotExamination,
    read_back_snapshot,
)
from activities.backup.undelivered_backups import note_undelivered
from activities.backup.upload_cleanup import clean_up_uploads
from activities.cluster.link_watch import LinkSurveyor
from activities.cluster.queries import ask_all, try_asking
from activities.engine.services import Services, StepTracker, track_nothing
from activities.engine.step_context import StepContext, define_step
from activities.engine.store_group import StoreGroup, ask_stores
from activities.streams.codecs import ZSTD_LEVEL, compress_zstd
from activities.streams.pipeline import (
    StreamChecksum,
    StreamFilter,
    drain_stream,
    prefetch_chunks,
    run_both,
)
from quorate.backup.catalogue import (
    ENCRYPTED_SNAPSHOT_FILE,
    MANIFEST_FILE,
    SNAPSHOT_FILE,
    STATED_TIME,
    BackupIndex,
    Manifest,
    Setback,
    format_snapshot_directory,
    join_key,
    list_time_corrections,
    read_small_object,
)
from quorate.backup.encryption_consent import needs_earlier_backups, refuse_first_unencrypted
from quorate.backup.member_choice import choose_backup_member, choose_least_damaged_member, list_member_problems
from quorate.backup.recovery_kit import lacked_ca_keys
from quorate.backup.request import BackupRequest
from quorate.backup.signatures import sign_manifest
from quorate.backup.store_listing import merge_indexes
from quorate.backup_runbooks.backup import (
    BackupResult,
    BackupSource,
    BackupStepInput,
    ReadBackResult,
    SnapshotMeasurements,
    StreamedSnapshot,
    build_backup_result,
    build_manifest,
    list_backup_notes,
)
from quorate.backup_runbooks.backup_checks import explain_failed_reads, find_backup_baseline, require_timely_answer
from quorate.common.errors import AlreadyThere, Failed, NoAnswer, QuorateError, Refusal, Unreachable
from quorate.engine.operation_records import load_lineages
from quorate.etcd.consistency_checks import order_hash_requests
from quorate.etcd.members import EtcdStatus, EtcdTarget
from quorate.inventory.backup_policy import Lock
from quorate.inventory.stores import Store
from quorate.ports import DiskStatsReader, EtcdClients, KeySigner, ObjectStore, UploadRegistry
from quorate.remote.command import Ticket

RATE_SAMPLE_S, RATE_SAMPLE_BYTES = 1.0, 4 << 20
LISTING_S = 1.0
LOOK_AGAIN_S = 0.5
SETTLE_S = 10.0  # for an election, or a member that catches up
ReadBackProof = Callable[[StepContext[BackupStepInput]], ReadBackResult]


@dataclass(frozen=True, slots=True)
class SnapshotToImport:
    """A snapshot from a file: its bytes, which can be read repeatedly, its time and its revision."""

    chunks: Callable[[], Iterator[bytes]]
    taken: int
    revision: int
    is_time_stated: bool


@dataclass(frozen=True)
class SnapshotActivities:
    services: Services
    signing: KeySigner
    uploads: UploadRegistry
    disks: DiskStatsReader | None = None  # not needed for an import, or if the cluster is down
    patient_etcds: EtcdClients | None = None  # they wait longer for each answer; for attempts after the first
    link_surveyor: LinkSurveyor | None = None
    copy_compressed: StreamFilter = iter  # sees the snapshot before it is encrypted
    start_guard_threads: Callable[[], Executor] = AttemptThreads
    setbacks: SetbackCheck = field(default_factory=SetbackCheck)

    @define_step("backup.choose", has_receipt=False)
    def choose(self, step: StepContext[BackupStepInput]) -> BackupSource:
        """Choose the source. Retry for a while, because an election or a short lag is no reason to fail."""
        steps = self._for_attempt(step.ticket)
        if self.link_surveyor:  # the stream is compressed only on a link that is known to need it
            self.link_surveyor.start_round_trips(step.task.request.nodes)
        choice = steps.choose_source(step)
        if not choice.alone:
            self.setbacks.wait_for_follower(step.task.request.cluster, step.clock, step.tick)
        return choice

    @define_step("snapshots.stream", has_receipt=False)
    def stream(self, step: StepContext[BackupStepInput]) -> StreamedSnapshot:
        """Upload the snapshot. Every attempt has its own key with its time, so that a failed one has no effect.

        Nodes and the store are queried while the member sends.
        """
        task = step.task
        cluster, choice = task.request.cluster, get_choice(task)
        asked = NodeFactsReader(self.services).begun(task.request)

        signers = self.services.find_signers(cluster)
        read_earlier = cache(partial(self._read_earlier_backups, step))
        if needs_earlier_backups(task.request):
            refuse_first_unencrypted(cluster, read_earlier().index.manifests, signers)
        put, earlier = run_both(lambda: self._for_attempt(step.ticket).upload(step), read_earlier)
        index, setback = earlier.index, earlier.setback
        try:
            if not setback and (setback := self._find_unseen_setback(step, put.key, earlier)):
                self.setbacks.keep_note(cluster, earlier.records.build_note(setback, choice.cluster_id))
        except QuorateError:  # that prevents no backup
            put = replace(put, unchecked=(*put.unchecked, CONTINUITY_CHECK))
        nodes = asked.collect_answers()
        dating = list_time_corrections(index.manifests, put.started, nodes.clock_error_s)
        is_partial = len(earlier.indexes) <= len(task.request.copies)
        put = replace(put, allows_ca_keys=not lacked_ca_keys(index.manifests, is_partial=is_partial))
        before = find_backup_baseline(index, earlier.lineages, choice.cluster_id)
        return replace(put, nodes=nodes, before=before, setback=setback, unchecked=(*put.unchecked, *dating))

    def _read_earlier_backups(self, step: StepContext[BackupStepInput]) -> EarlierBackups:
        """Read all stores, since any may lack the newest. Thousands of manifests stay out of the audit trail."""
        task = step.task
        services, cluster = self.services, task.request.cluster
        stores, open_store = list_request_stores(task.request), services.stores.stores.at
        indexes, _ = ask_stores(stores, lambda each: services.read_backup_index(open_store(each), each, cluster))
        index = merge_indexes(list(indexes.values()))
        group = StoreGroup(lambda _key: {name: partial(open_store, stores[name]) for name in indexes})
        lineages, signers = load_lineages(group, cluster), services.find_signers(cluster)
        records = self.setbacks.read_records(cluster, index, lineages, signers, step.clock.time())
        setback = prove_setback(records, get_choice(task), partial(self._linearizable_revision, step))
        if setback:  # at once, because the upload may fail
            self.setbacks.keep_note(cluster, records.build_note(setback, get_choice(task).cluster_id))
        return EarlierBackups(indexes, index, lineages, records, setback)

    def _find_unseen_setback(
        self, step: StepContext[BackupStepInput], key: str, earlier: EarlierBackups
    ) -> Setback | None:
        """Compare the records of the stored snapshot, if the cluster may have gone back while nobody watched it."""
        request, choice, reference = step.task.request, get_choice(step.task), earlier.records.reference
        if not reference or reference.is_imported or reference.cluster_id != choice.cluster_id or choice.alone:
            return None
        chain = self.setbacks.find_unwatched_chain(request.cluster, reference, step.clock.time())
        if chain is None:
            return None
        name = next(name for name, each in earlier.indexes.items() if reference.id in {m.id for m in each.manifests})
        check = ContinuityCheck(self.services, request, step.ticket)
        return check.find_setback(key, reference, list_request_stores(request)[name], chain)

    @define_step("snapshots.read_back", has_receipt=False)
    def read_back(self, step: StepContext[BackupStepInput]) -> ReadBackResult:
        """Read the snapshot back, and compare it with the bytes that etcd sent. Compare the members meanwhile."""
        comparison = MemberComparison(self.services, step, get_choice(step.task), get_streamed(step.task))
        found, agreement = run_both(lambda: self._read_back(step), comparison.compare_members)
        return replace(found, measured=SnapshotMeasurements(findings=agreement.findings, notes=agreement.notes))

    @define_step("snapshots.publish", has_receipt=False)
    def publish(self, step: StepContext[BackupStepInput]) -> BackupResult:
        """Store the manifest, which makes the backup exist.

        An existing one must be equal. Then store the restore tool and the programs for the sandbox.
        """
        task = step.task
        published = self._publish(step)
        tool_notes, program_notes = run_both(
            lambda: RestoreToolUpload(self.services).keep(step), lambda: keep_sandbox_programs(self.services, step)
        )
        if self.link_surveyor:  # so that the plan of a restore need not wait for it
            self.link_surveyor.renew_rate(task.request.nodes, busy_since=get_streamed(task).started)
        return replace(published, notes=(*published.notes, *tool_notes, *program_notes))

    def taken(self, step: StepContext[BackupStepInput]) -> Manifest:
        """Stream, read back and publish in one step, for a member that is already chosen."""

        def put() -> StreamedSnapshot:
            request, services = step.task.request, self.services

            def read_earlier() -> BackupIndex:
                store = services.stores.stores.at(request.store)
                return services.read_backup_index(store, request.store, request.cluster)

            listing = (threads := AttemptThreads(1)).submit(read_earlier)
            threads.shutdown(wait=False)
            streamed = self.upload(step)
            is_listed = wait([listing], LISTING_S).done and not listing.exception()  # an outage waits for no store
            index = listing.result() if is_listed else BackupIndex((), {})
            signers = services.find_signers(request.cluster)
            dating = list_time_corrections(index.manifests, streamed.started, 0.0)
            suspects = self.setbacks.read_records(request.cluster, index, (), signers, streamed.started).suspects
            setback = next(
                (each.setback for each in suspects if each.cluster_id == get_choice(step.task).cluster_id), None
            )
            return replace(streamed, setback=setback, unchecked=(*streamed.unchecked, *dating))

        return self._store_and_read_back(step, put, self.read_back)

    def imported(
        self, step: StepContext[BackupStepInput], source: SnapshotToImport, track_step: StepTracker
    ) -> Manifest:
        """Stream, read back and publish a snapshot that another program has saved."""

        def put() -> StreamedSnapshot:
            stored = self._put(step, source.chunks, source.taken, source.revision)
            return replace(stored, unchecked=(*stored.unchecked, STATED_TIME)) if source.is_time_stated else stored

        return self._store_and_read_back(step, put, self._read_back, track_step=track_step)

    def _store_and_read_back(
        self,
        step: StepContext[BackupStepInput],
        put: Callable[[], StreamedSnapshot],
        proof: ReadBackProof,
        *,
        track_step: StepTracker = track_nothing,
    ) -> Manifest:
        began = step.clock.monotonic()
        with track_step("stream"):
            task = replace(step.task, streamed=put())
        with track_step("read-back"):
            read_back = proof(step.with_task(task))
        task = replace(task, duration_s=step.clock.monotonic() - began, read_back=read_back)
        stores = self.services.list_stores(task.request.cluster)
        if len(stores) > 1 and next(iter(stores.values())).place == task.request.store.place:
            # Any of them may have taken it. The daemon brings it to the others later.
            task = replace(task, request=replace(task.request, copies=dict(stores)))
        with track_step("publish"):
            self._publish(step.with_task(task))
        return build_manifest(task)

    def _for_attempt(self, ticket: Ticket) -> SnapshotActivities:
        """Wait longer for members in a repeated attempt: the first one may have failed because they are slow."""
        if self.patient_etcds is None or ticket.attempt == 1:
            return self
        etcds = replace(self.services.etcds, etcds=self.patient_etcds)
        return replace(self, services=replace(self.services, etcds=etcds), patient_etcds=None)

    def choose_source(self, step: StepContext[BackupStepInput]) -> BackupSource:
        choice = self._choose(step)
        with self.services.etcds.at(choice.target, step.ticket) as etcd:
            auth = bool(choice.target.user) if choice.alone else etcd.auth_enabled()  # the query needs a quorum
        return replace(choice, auth=auth)

    def _choose(self, step: StepContext[BackupStepInput]) -> BackupSource:
        task = step.task
        deadline = step.start_deadline(SETTLE_S)
        sick = task.request.when_sick == "degraded"
        while True:
            try:
                answers, disks = run_both(
                    lambda: (self._linearizable_revision(step), self._look(step)),
                    lambda: read_disks(self.disks, task.request.targets),
                )
                revision, seen = answers
                require_timely_answer(task.request.cluster, seen, task.request.member)
                name = choose_backup_member(seen, revision, task.request.member, find_defragmenting(disks))
                return replace(build_choice(task, name, seen, revision), notes=note_unwatched_disk(disks, name))
            except (Refusal, Unreachable) as error:
                if isinstance(error, Unreachable) and error.late and self.patient_etcds:
                    raise  # the next attempt waits longer
                if deadline.is_over and sick:
                    return self._sick(step, str(error))
                if deadline.is_over or (isinstance(error, Unreachable) and not sick):
                    raise
                deadline.pause(str(error), LOOK_AGAIN_S)

    def _sick(self, step: StepContext[BackupStepInput], why: str) -> BackupSource:
        """Choose a member of a broken cluster. Its data may be outdated, but it may be the last copy."""
        seen = self._look(step)
        name = choose_least_damaged_member(seen, step.task.request.member)
        made = build_choice(step.task, name, seen, 0)
        notes = note_unwatched_disk(read_disks(self.disks, (made.target,)), name)
        findings = (f"taken although {why}", *made.findings)
        return replace(made, alone=True, others=(), findings=findings, notes=notes)

    def _look(self, step: StepContext[BackupStepInput]) -> dict[str, EtcdStatus | NoAnswer]:
        targets = {each.name: each for each in step.task.request.targets}

        def look(name: str) -> EtcdStatus:
            with self.services.etcds.at(targets[name], step.ticket) as etcd:
                return etcd.look()

        return ask_all(targets, look)

    def _linearizable_revision(self, step: StepContext[BackupStepInput]) -> int:
        """Return the revision from the first member that can do a linearizable read; Unreachable if none can."""

        def read(target: EtcdTarget) -> int:
            with self.services.etcds.at(target, step.ticket) as etcd:
                return etcd.linearizable_revision()

        failed = {}
        for target in step.task.request.targets:
            if not isinstance(answer := try_asking(read, target), NoAnswer):
                return answer
            failed[target.name] = answer
        raise explain_failed_reads(step.task.request.cluster, failed, self._look(step))

    def upload(self, step: StepContext[BackupStepInput]) -> StreamedSnapshot:
        with open_member_stream(
            self.services,
            step.task.request,
            get_choice(step.task),
            step.ticket,
            disks=self.disks,
            start_guard_threads=self.start_guard_threads,
        ) as stream:
            return self._put(step, stream.chunks, stream.started, stream.floor)

    def _put(
        self, step: StepContext[BackupStepInput], chunks: Callable[[], Iterator[bytes]], started: int, floor: int
    ) -> StreamedSnapshot:
        """Check, compress, encrypt and store the stream. A damaged snapshot is never stored completely."""
        request, choice = step.task.request, get_choice(step.task)
        store = self.services.stores.at(request.store, step.ticket)
        place = request.store.place
        name, sealed = self._choose_encryption(request.recipients)
        where = format_snapshot_directory(
            request.cluster, choice.cluster_id, datetime.fromtimestamp(started, UTC), floor
        )
        examination, written = SnapshotExamination(floor), StreamChecksum()
        with (
            prefetch_chunks(chunks(), CHUNKS_AHEAD, step.tick) as sent,
            prefetch_chunks(examination.check_bytes(sent), CHUNKS_AHEAD, step.tick) as checked,
            prefetch_chunks(examination.check_pages(checked), CHUNKS_AHEAD, step.tick) as pieces,
        ):
            others = clean_up_uploads(  # while the member begins to send
                store, place, f"{request.cluster}/{choice.cluster_id}/", self.uploads, step.clock.time()
            )
            try:
                with self.uploads.storing(place, join_key(where, name)):
                    stored = store.put(
                        join_key(where, name),
                        written.of(sealed(self.copy_compressed(compress_zstd(pieces)))),
                        step.tick,
                    )
            except AlreadyThere as error:
                raise Failed(f"{error}: another attempt started in the same second") from error
        facts, counted = examination.check.facts(), examination.count_keys()
        return StreamedSnapshot(
            directory=where,
            key=stored.key,
            revision=facts.revision,
            size_bytes=facts.size_bytes,
            sha256=facts.sha256,
            db_sha256=facts.db_sha256,
            stored_bytes=stored.size_bytes,
            stored_sha256=written.sha256,
            level=ZSTD_LEVEL,
            started=started,
            keys=counted.keys,
            hash_kv=counted.hash_kv,
            live=counted.live,
            findings=(*others, *counted.findings),
            walked=examination.walked,
            unchecked=stored.unchecked,
        )

    def _choose_encryption(
        self, recipients: tuple[str, ...]
    ) -> tuple[str, Callable[[Iterator[bytes]], Iterator[bytes]]]:
        """Return the suffix of the object and the function that encrypts it. Keys are tested before etcd is asked."""
        if not recipients:
            return SNAPSHOT_FILE, lambda chunks: chunks
        drain_stream(self.services.cipher.encrypted((), recipients))
        return ENCRYPTED_SNAPSHOT_FILE, lambda chunks: self.services.cipher.encrypted(chunks, recipients)

    def _read_back(self, step: StepContext[BackupStepInput]) -> ReadBackResult:
        task = step.task
        download = self._download(task, self.services.stores.at(task.request.store, step.ticket))
        return read_back_snapshot(download, get_streamed(task), task.request, self.services.cipher, step.tick)

    def _download(self, task: BackupStepInput, store: ObjectStore) -> Iterator[bytes]:
        """Read the stored snapshot. If it is large enough to show the rate of the store, note that."""
        put, began = get_streamed(task), self.services.clock.monotonic()
        yield from show_transfer("read back", store.get(put.key), put.stored_bytes)
        elapsed_s = self.services.clock.monotonic() - began
        if self.link_surveyor and elapsed_s >= RATE_SAMPLE_S and put.stored_bytes >= RATE_SAMPLE_BYTES:
            self.services.links.note_rate((task.request.store.place,), put.stored_bytes / elapsed_s)

    def _publish(self, step: StepContext[BackupStepInput]) -> BackupResult:
        task = step.task
        made = sign_manifest(build_manifest(task), self.signing)
        store = self.services.stores.at(task.request.store, step.ticket)
        key = join_key(get_streamed(task).directory, MANIFEST_FILE)
        for name in task.request.copies:  # first, so that no crash leaves a backup whose copies are forgotten
            note_undelivered(self.services, task.request, made, name)
        try:
            store.put(key, (made.encode(),), step.tick)
        except AlreadyThere:
            if read_small_object(store, key) != made.encode():
                raise
        lock = task.request.lock if task.request.store.can_lock or not task.request.copies else None
        unlocked = lock_objects(store, lock, made) if lock else ()
        return build_backup_result(made, list_backup_notes(task), unlocked)


def lock_objects(store: ObjectStore, lock: Lock, made: Manifest) -> tuple[str, ...]:
    """Lock the verified objects; an incomplete backup would have to be kept as long.

    Return the error if that fails.
    """
    until = made.created_at + timedelta(seconds=lock.keep)
    try:
        for key in made.keys_stored:
            store.lock(key, until, lock.mode)
    except QuorateError as error:
        return (f"it was not locked: {error}",)
    return ()


def build_choice(
    task: BackupStepInput, name: str, seen: dict[str, EtcdStatus | NoAnswer], revision: int
) -> BackupSource:
    source = seen[name]
    assert isinstance(source, EtcdStatus), "a member that did not answer was chosen"
    return BackupSource(
        target=next(target for target in task.request.targets if target.name == name),
        member_id=source.member_id,
        version=source.version,
        cluster_id=source.cluster_id,
        revision=revision,
        members=source.members,
        findings=list_member_problems(seen),
        others=order_hash_requests(name, seen),
    )


def get_choice(task: BackupStepInput) -> BackupSource:
    assert task.choice is not None, "streamed before it was chosen"
    return task.choice


def get_streamed(task: BackupStepInput) -> StreamedSnapshot:
    assert task.streamed is not None, "read back before it was streamed"
    return task.streamed


def list_request_stores(request: BackupRequest) -> dict[str, Store]:
    return {request.store_name: request.store, **request.copies}
