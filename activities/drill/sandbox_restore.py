"""Restore a backup in the sandbox: send, restore, compare, start etcd, query it, and remove everything."""

import hashlib
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import wraps

from activities.continuous.change_log import open_change_log
from activities.continuous.moment_snapshot import open_snapshot
from activities.drill.sandbox_member import MemberGuard, SandboxMembers
from activities.drill.sandbox_programs import (
    ProveStep,
    SandboxPrograms,
    refuse_damaged_programs,
    require_member_program,
)
from activities.engine.audited import AuditedStores
from activities.engine.services import Services
from activities.engine.step_context import (
    StepActivities,
    define_step,
)
from activities.streams.node_upload import FileSource, send_file, send_restore_tool
from activities.streams.pipeline import RateLimit
from activities.streams.snapshot_reader import check_pages, feed_examination, find_content_difference
from quorate.backup.catalogue import Manifest, parse_manifest, read_small_object
from quorate.backup.marks import Mark, MarkKind, date_after_overruled, write_mark
from quorate.backup.programs import ETCD, RESTORE_TOOL, choose_stored_tool
from quorate.backup_runbooks.verify import get_newest_counting_id
from quorate.common.advice import advise
from quorate.common.converge import Decide, Heartbeat, require_success
from quorate.common.errors import BadInput, Busy, CommandFailed, Corrupt, DidNotConverge, Refusal
from quorate.continuous.changes import Moment
from quorate.continuous.moment_choice import MomentChoice
from quorate.drill.prove import (
    BackupComparison,
    ProofBackup,
    ProveRequest,
    ProveResult,
    ProveStepInput,
    RestoredBackup,
    build_prove_result,
    choose_proof_backup,
    describe_sandbox_owner,
    draw_revision,
    is_proof_due,
)
from quorate.drill.sandbox.api_server import get_image_tool, get_process_program
from quorate.drill.sandbox.cleanup_watch import CleanupWatch
from quorate.drill.sandbox.etcd_server import (
    START_S,
    build_version_command,
    check_etcd_version,
    compare_hash,
    format_quota_flag,
    name_sandbox,
    opens_version,
    parse_hash_answer,
)
from quorate.drill.sandbox.member_choice import describe_placement
from quorate.etcd.database.bbolt import DatabaseContent
from quorate.etcd.database.snapshot_check import SnapshotCheck, join_blobs
from quorate.etcd.members import get_minor_version
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.programs.restore_tool import UploadedTool
from quorate.node.supervision.log_errors import quote_log
from quorate.node.supervision.process_kind import build_journal_command
from quorate.ports import RemoteNode
from quorate.remote.command import Command, Ticket
from quorate.remote.sudo_log import build_sudo_log_refusal


@contextmanager
def guard_sandbox_member(services: Services, step: ProveStep) -> Iterator[ProveStep]:
    """Watch the member if the sandbox is on its node. Yield a context whose heartbeat raises once it is ended."""
    guard = MemberGuard(SandboxMembers(services, step.task.request, step.ticket))

    def report_unless_ended(progress: str) -> None:
        guard.raise_if_ended()
        step.tick(progress)

    with guard.guard_member():
        yield replace(step, tick=report_unless_ended)
    guard.raise_if_ended()


def guard_step[A: StepActivities, R](
    work: Callable[[A, ProveStep], R],
) -> Callable[[A, ProveStep], R]:
    """Run the whole step within `guard_sandbox_member`."""

    @wraps(work)
    def run_guarded(self: A, step: ProveStep) -> R:
        with guard_sandbox_member(self.services, step) as guarded:
            return work(self, guarded)

    return run_guarded


@dataclass(frozen=True)
class SandboxActivities:
    services: Services
    etcd_version: str = ""  # if an upgrade rehearses another one than that of the backup
    etcd_flags: tuple[str, ...] = ()
    sends_signs: bool = False  # if the caller sends signs of life to a sandbox on a machine of its own

    @define_step("sandbox.choose", has_receipt=False)
    def choose(self, step: ProveStep) -> ProofBackup:
        request = step.task.request
        index = self.services.read_backup_index(
            self.services.stores.at(request.store, step.ticket), request.store, request.cluster
        )
        if not request.snapshot and not is_proof_due(index, request.within_s, self.services.read_utc_time()):
            return ProofBackup(
                note=f"nothing was due: a backup was proved in the last {request.within_s / 86400:g} days"
            )
        doubts = self.services.find_untrusted(index.manifests, request.cluster, request.trust)
        found = choose_proof_backup(index, request, doubts)
        if why := doubts.get(found.id):
            raise Refusal(f"{found.id}: {why}", next=advise("snapshots ls", request.cluster))
        members = SandboxMembers(self.services, request, step.ticket)
        chosen = ProofBackup(
            found.id,
            found.manifest_key,
            hashlib.sha256(found.encode()).hexdigest(),
            placement=members.choose_placement(found.size_bytes) if request.on_member else None,
            moment=request.moment,
        )
        if chosen.placement and request.token_file and not self.etcd_version:
            placed = request.with_placement(chosen.placement)
            require_member_program(self.services, placed, name=ETCD, path=request.etcd)
        if request.moment or not (request.within_s or request.wants_newest_moment):
            return chosen
        choose_moment = find_newest_moment if request.wants_newest_moment else draw_moment
        try:
            return replace(chosen, moment=choose_moment(self.services, request, step.ticket))
        except (BadInput, Corrupt) as error:
            which = "the newest moment of" if request.wants_newest_moment else "the moment that was drawn from"
            return replace(chosen, note=f"{which} the change log cannot be read: {error}")

    @define_step("sandbox.claim", has_receipt=False)
    def claim(self, step: ProveStep) -> None:
        """Claim the sandbox. Busy names the operation that has it, because a terminated one would keep it forever."""
        request, trial = step.task.request, step.task.request.trial
        if self.services.hosts.survey(request.node, Probe()).is_sudo_logged:
            raise build_sudo_log_refusal(request.node.name)
        try:
            self._converge(step, trial.look(), trial.claim.hold)
        except Busy as error:
            if other := self.services.hosts.survey(request.node, trial.claim.look()).holder:
                raise Busy(f"{error}; {describe_sandbox_owner(request, other)}", next=error.advice) from error
            raise
        self._prepare(step)

    @define_step("sandbox.restore", has_receipt=False)
    @guard_step
    def restore(self, step: ProveStep) -> RestoredBackup:
        """Restore the backup.

        It is decrypted and decompressed on the way, and only the sandbox writes it to a disk.
        """
        request, manifest = step.task.request, read_chosen_manifest(self.services.stores, step)
        trial, host = request.trial, self._host(step, self._look(step.task))
        seen = host.look()
        if trial.home not in seen.paths:  # a boot removes it, with the watch and the limits
            self._prepare(step)
        with refuse_damaged_programs():
            etcd_version = self._provide_etcd(SandboxPrograms(self.services, step, manifest), host)
            require_success(host.do(trial.prepare(), step.tick))
            tool = self._provide_tool(step, manifest, seen, etcd_version)
        if request.moment or trial.needs_snapshot(seen, manifest.size_bytes):
            manifest = self._send_snapshot(step, manifest, host)
        self._converge(step, self._look(step.task), lambda now, _: trial.restore(tool, manifest.sha256, now), 1800)
        is_newer = not self.etcd_version and not opens_version(manifest.version, etcd_version)
        return RestoredBackup(tool, manifest.size_bytes, etcd_version if is_newer else "")

    @define_step("sandbox.read", has_receipt=False)
    @guard_step
    def read(self, step: ProveStep) -> BackupComparison:
        """Compare the restored data before an etcd runs on it.

        A running etcd changes it: leases expire, and a started compaction is completed.
        """
        manifest, trial = read_chosen_manifest(self.services.stores, step), step.task.request.trial
        seen = self._host(step, trial.look()).look()
        if trial.db not in seen.paths or not seen.units[trial.unit].gone:
            raise CommandFailed(f"{trial.data} has changed since it was restored")
        if manifest.content is None:
            return BackupComparison(note="the manifest has no content digest: only HashKV was compared")
        command = Command(("cat", "--", trial.db), prints_much=True)
        examination, found = SnapshotCheck(manifest.revision), list[DatabaseContent]()

        def read_content(chunks: Iterator[bytes]) -> str:
            pieces = join_blobs(append_sha256(report_progress(chunks, step.tick)))
            pages = check_pages(feed_examination(pieces, examination))
            examination.facts()
            found.append(pages.end(examination.usage).content)
            return found[0].digest

        try:
            digest = self.services.hosts.process_output(step.task.request.node, command, step.ticket, read_content)
        except Corrupt as error:
            return BackupComparison(differs=f"the restored data is damaged: {error}")
        difference = find_content_difference(found[0], manifest.content, "the restored data")
        return BackupComparison(difference, facts={"content": digest})

    @define_step("sandbox.start", has_receipt=False)
    @guard_step
    def start(self, step: ProveStep) -> BackupComparison:
        """Start etcd and compare its data. If it does not start, the error quotes its journal."""
        task = step.task
        manifest, trial = read_chosen_manifest(self.services.stores, step), task.request.trial
        host = self._host(step, trial.look())
        revision = task.request.moment.revision if task.request.moment else manifest.revision
        flags = (format_quota_flag(max(manifest.size_bytes, task.restored.size_bytes)), *self.etcd_flags)
        try:
            step.converge_host(host, replace(trial, flags=flags).start, START_S)
            (answer,) = require_success(host.do((trial.ask(revision),), step.tick)).ran
        except (DidNotConverge, CommandFailed) as error:
            said = host.do((build_journal_command(trial.unit),), step.tick).ran[0].tail
            raise type(error)(quote_log(error, said)) from error
        found, wanted = parse_hash_answer(answer.tail, revision), manifest.hash_kv
        facts = {"hash": str(found.hash), "revision": str(found.revision)}
        if placement := task.request.placement:
            facts["member"] = describe_placement(placement)
        if task.request.moment:
            return BackupComparison(facts=facts)  # no hash was taken in the cluster at that revision
        if (newer := task.restored.newer_etcd) and manifest.content:
            # Versions of etcd may hash the same data differently, and a difference would quarantine the backup.
            is_equal = wanted is not None and wanted.hash == found.hash
            unused = "" if is_equal else ", so HashKV was not compared"
            return BackupComparison(
                note=f"etcd {newer} opened this backup of etcd {manifest.version}{unused}", facts=facts
            )
        if wanted and wanted.compact_revision == found.compact_revision:
            return BackupComparison(compare_hash(found, wanted.hash), facts=facts)
        why = "the manifest has none"
        if wanted:
            why = f"the cluster had been compacted to {wanted.compact_revision} by then"
        if manifest.content is None:
            raise Refusal(
                f"{manifest.id} cannot be compared: it has no content digest, and HashKV cannot be used: {why}"
            )
        return BackupComparison(note=f"HashKV was not compared: {why}", facts=facts)

    @define_step("sandbox.clear", has_receipt=False)
    def clear(self, step: ProveStep) -> None:
        """Remove everything, but keep the claim for another try."""
        self._clear(step)
        self._prepare(step)

    @define_step("sandbox.remove", has_receipt=False)
    def remove(self, step: ProveStep) -> None:
        """Remove everything, and check that it is gone before the claim is released."""
        trial = step.task.request.trial
        if trial.claim.file not in self._clear(step).paths:
            return  # an earlier attempt has removed everything and released the claim
        host = self._host(step, trial.look())
        require_success(host.do((*trial.forget(), trial.gone()), step.tick))
        step.converge_host(host, trial.claim.release, 60)

    @define_step("sandbox.mark", has_receipt=False)
    def mark(self, step: ProveStep) -> ProveResult:
        task = step.task
        request, manifest = task.request, read_chosen_manifest(self.services.stores, step)
        store = self.services.stores.at(request.store, step.ticket)
        kind = MarkKind.QUARANTINED if task.differs else MarkKind.RESTORED
        at = self.services.read_utc_time()
        mark = Mark(manifest.directory, kind, at, step.ticket.actor, step.ticket.operation, task.differs)
        write_mark(store, date_after_overruled(store, mark), self.services.load_key())
        index = self.services.read_backup_index(store, request.store, request.cluster)
        doubts = self.services.find_untrusted(index.manifests, request.cluster, request.trust)
        return build_prove_result(task, get_newest_counting_id(index, doubts))

    def _prepare(self, step: ProveStep) -> None:
        """Start the watch that cleans up. On a member's node, check the gates before, and set the limits after."""
        request, placement = step.task.request, step.task.request.placement
        watch = CleanupWatch(request.trial, gets_signs=self.sends_signs or placement is not None)
        host = self._host(step, watch.look())
        if watch.over(host.look()):
            if placement:
                SandboxMembers(self.services, request, step.ticket).check_gates(placement)
            require_success(host.do(watch.begin(), step.tick))
        if placement:
            require_success(host.do((placement.limits.build_command(request.trial.home),), step.tick))

    def _send_snapshot(self, step: ProveStep, backup: Manifest, host: RemoteNode) -> Manifest:
        """Send the snapshot of the backup or of the moment, unless it is there. Return its manifest."""
        services, request, trial = self.services, step.task.request, step.task.request.trial
        with open_snapshot(
            services.stores.at(request.store, step.ticket),
            services.cipher,
            backup,
            request.identities,
            request.moment,
            signers=services.find_signers(request.cluster),
            directory=services.fold_directory,
            tick=step.tick,
        ) as snapshot:
            size_bytes = snapshot.manifest.size_bytes
            if trial.needs_snapshot(seen := host.look(), size_bytes):
                if request.placement and size_bytes > request.placement.snapshot_bytes:
                    larger = replace(request.placement, snapshot_bytes=size_bytes)
                    SandboxMembers(services, request, step.ticket).check_gates(larger)
                file = trial.get_incoming(size_bytes)
                pace = RateLimit(trial.limits.write_bytes_s if trial.limits else 0, step.clock)
                check = file.check_sha256(snapshot.manifest.sha256)
                source = FileSource(backup.key, lambda: pace.of(snapshot.read_chunks()), check)
                send_file(host, seen, file, source, step.tick)
                require_success(host.do((trial.arrived(file.path),), step.tick))
            return snapshot.manifest

    def _provide_etcd(self, programs: SandboxPrograms, host: RemoteNode) -> str:
        """Check the machine's own etcd, and return its version. If it is too old, send the one from an image."""
        request, version = programs.request, self.etcd_version or programs.manifest.version

        def check_program(path: str) -> str:
            (ran, *_) = host.do((build_version_command(path),), programs.step.tick).ran
            return check_etcd_version(ran.tail if ran.exit == 0 else "", version, path, request.node.name)

        path = request.etcd
        if request.placement and not self.etcd_version:
            running = programs.find_running(ETCD)
            if not running and request.programs and not programs.is_installed(path):
                return check_program(programs.send(ETCD, (get_minor_version(version),)))
            path = programs.copy_on_node(get_process_program(running) if running else path, ETCD)
        try:
            return check_program(path)
        except Refusal:
            if self.etcd_version or not programs.can_send(ETCD):
                raise
            return check_program(programs.send(ETCD, (get_minor_version(version),)))

    def _provide_tool(self, step: ProveStep, manifest: Manifest, seen: NodeState, etcd_version: str) -> str:
        """Return a restore tool of the machine, else send one of the backup's version from the store or an image."""
        request, wanted = step.task.request, get_minor_version(manifest.version)
        programs = SandboxPrograms(self.services, step, manifest)

        def is_fitting(version: str) -> bool:
            return opens_version(version, wanted) and opens_version(etcd_version, version)

        if is_fitting(seen.tools.get(request.restore_tool, "")):
            return request.restore_tool
        if running := programs.find_running(ETCD):
            path = get_image_tool(running, etcd_version)
            if is_fitting(self.services.hosts.survey(request.node, Probe(tools=(path,))).tools.get(path, "")):
                return path
        store = self.services.stores.at(request.store, step.ticket)
        kept = choose_stored_tool(
            store, manifest.version, seen.architecture, self.services.find_signers(request.cluster)
        )
        no_image = ""
        if (kept is None or kept.unsigned) and programs.can_send(RESTORE_TOOL):
            try:
                return programs.send(RESTORE_TOOL, (wanted,))
            except Refusal as error:  # Kubernetes' own images of etcd 3.6.0 to 3.6.4 have no tool
                no_image = f"; {error}"
        if kept is None:
            advice = advise("doctor", comment=f"after you installed one there as {request.restore_tool}")
            if request.placement:  # a restore lacks the tool too
                advice = advise("page", "no-restore-tool", comment="says how to give the cluster one")
            raise Refusal(
                f"neither {name_sandbox(request.node.name)} nor the store has a restore tool of etcd {wanted}"
                f"{no_image}",
                next=advice,
            )
        if kept.unsigned:
            raise Refusal(
                f"{name_sandbox(request.node.name)} has no restore tool of etcd {wanted}, and that of the store is "
                f"not run: {kept.unsigned}",
                next=advise(
                    "backup", request.cluster, comment="signs the nodes' tool; or install one in the sandbox"
                ),
            )
        pushed = UploadedTool(kept, request.trial.home)
        send_restore_tool(self._host(step, pushed.look()), pushed, store, step.tick)
        self._converge(step, pushed.look(), pushed.proved)
        return pushed.path

    def _clear(self, step: ProveStep) -> NodeState:
        trial = step.task.request.trial
        seen = self._converge(step, trial.look(), trial.remove)
        watch = CleanupWatch(trial)  # it removes the limits and the boot rules, so it has to end before the next one
        self._converge(step, watch.look(), watch.wait_for_end)
        return seen

    def _look(self, task: ProveStepInput) -> Probe:
        request = task.request
        return request.trial.look() | Probe(spaces=(request.data_dir,), tools=(request.restore_tool,))

    def _host(self, step: ProveStep, look: Probe) -> RemoteNode:
        return self.services.hosts.at(step.task.request.node, look, step.ticket)

    def _converge(
        self, step: ProveStep, look: Probe, decide: Decide[NodeState, Command], patience_s: float = 60
    ) -> NodeState:
        return step.converge_host(self._host(step, look), decide, patience_s).seen


def read_chosen_manifest(stores: AuditedStores, step: ProveStep) -> Manifest:
    """Read the manifest of the chosen backup. Refusal if it was replaced meanwhile."""
    task = step.task
    key = task.chosen.manifest_key
    text = read_small_object(stores.at(task.request.store, step.ticket), key)
    if hashlib.sha256(text).hexdigest() != task.chosen.manifest_sha256:
        raise Refusal(f"{key} was replaced after it was chosen", next=advise("snapshots ls", task.request.cluster))
    return parse_manifest(text, key)


def report_progress(chunks: Iterable[bytes], tick: Heartbeat) -> Iterator[bytes]:
    passed = 0
    for chunk in chunks:
        yield chunk
        passed += len(chunk)
        tick(f"{passed >> 20} MiB read back")


def append_sha256(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Append the sha256 to a database, as in a snapshot."""
    whole = hashlib.sha256()
    for chunk in chunks:
        whole.update(chunk)
        yield chunk
    yield whole.digest()


# Choose the moment of the change log that a proof restores after the backup.


def draw_moment(services: Services, request: ProveRequest, ticket: Ticket) -> Moment | None:
    """Draw a moment that can be restored; None if the cluster has no change log."""
    log = open_change_log(services, request.store, request.cluster, request.identities, ticket)
    index = log.read_index()
    drawn = draw_revision(index.list_ranges(log.read_backups()), request.operation) if index.chains else None
    if drawn is None:
        return None
    found, revision = drawn
    return log.resolve_moment(MomentChoice(revision=revision), found.backups, index=index).moment


def find_newest_moment(services: Services, request: ProveRequest, ticket: Ticket) -> Moment:
    """Find the moment of `--at latest`. Corrupt if that is not the end of the log, or if a part of it is unusable."""
    log = open_change_log(services, request.store, request.cluster, request.identities, ticket)
    found = log.resolve_moment(MomentChoice())
    if found.has_damage:
        raise Corrupt(" ".join(found.notes))
    return found.moment
