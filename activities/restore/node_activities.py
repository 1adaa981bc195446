"""Activities on one node. Each passes a decision function to the common loop in `converge`."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace

from activities.attempt import track_transfer
from activities.engine.services import Services
from activities.engine.step_context import Facts, NodeStep, define_step
from activities.restore.quorum_watch import QuorumWatch
from activities.streams.codecs import decompress_any, decrypt_stream
from activities.streams.node_upload import FileSource, SharedReads, send_file, send_program, send_restore_tool
from activities.streams.pipeline import verify_sha256
from activities.streams.snapshot_reader import DamageCheck
from quorate.cluster.outside_members import describe_opened_ports
from quorate.common.advice import advise
from quorate.common.converge import (
    ActRun,
    ConvergeResult,
    Decide,
    Receipt,
    RemainingActs,
    Wait,
    converge,
    require_success,
)
from quorate.common.errors import CommandFailed, DidNotConverge, Refusal
from quorate.common.link import SURVEY_ROUND_TRIPS
from quorate.common.operation_ids import parse_operation_time
from quorate.continuous.changes import RestoredState
from quorate.engine.approved_plan import SnapshotRef
from quorate.engine.step_input import NodeStepInput
from quorate.engine.step_results import ClientWrites, NodeRelease, StagedData
from quorate.node.data.data_directory import RestoreCommand, build_trailer_check
from quorate.node.data.directory_swap import DirectoryOwnership
from quorate.node.data.own_database import prove_open_database
from quorate.node.distributions.server_state import TokenFiles
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.firewall.client_firewall import PEER_TABLE
from quorate.node.join.member_join import MemberJoinTrial
from quorate.node.programs.etcd_release import ReleaseProgram, build_flag_trial
from quorate.node.programs.restore_tool import IMAGE_ETCD, UploadedTool
from quorate.node.supervision.log_errors import find_exit_reason, quote_log
from quorate.node.supervision.supervised_processes import NodeServices
from quorate.node.supervision.systemd import merge_acts
from quorate.ports import RemoteNode
from quorate.remote.command import Command
from quorate.remote.disk_sync import list_missing_syncs
from quorate.restore.undo import (
    START_WAIT_S,
    build_exit_probe,
    build_whole_log_command,
    count_client_writes,
    keep_empty_member_stopped,
    list_data_paths,
    needs_start,
)

LAST_TURN = 10**9  # above every turn that an operation can reach by adoptions


@dataclass(frozen=True)
class NodeActivities:
    services: Services
    readings: SharedReads = field(default_factory=SharedReads)
    restored_states: dict[str, RestoredState] = field(default_factory=dict)  # by cluster, for the followers

    @define_step("nodes.claim")
    def claim(self, step: NodeStep) -> Receipt:
        """Claim the node, and store there what a takeover needs: see `quorate adopt`."""
        task = step.task
        look = task.claim.look() | task.operation_files.look()
        return self._converge(
            step, look, lambda seen, s: merge_acts([task.claim.hold(seen, s), task.operation_files.write(seen)])
        )

    @define_step("nodes.inherit")
    def inherit(self, step: NodeStep) -> Receipt:
        """Release the claim of the adopted operation in its name, with a turn above all of its own."""
        task = step.task
        if not task.share.inherits:
            return Receipt(started=step.started)
        former = replace(step.ticket, operation=task.share.inherits, turn=LAST_TURN)
        host = self.services.hosts.at_on_behalf_of(task.share.node, task.inherited_claim.look(), step.ticket, former)
        return self.converge_node(step, host, task.inherited_claim.release).receipt

    @define_step("nodes.release")
    def release(self, step: NodeStep) -> Receipt:
        """Release the node. As the last step there, it also reports which services should run and do not."""
        task = step.task
        self._start_exited_member(step, has_own_bar=False)
        token_copy = TokenFiles(task.claim.home).archive
        arrivals = (task.data_dir.arrivals,) if task.undoes_restore else ()  # `take` and `fold` send to the nodes too
        look = (
            task.claim.look()
            | task.all_services.look()
            | task.freeze_note.look()
            | Probe(paths=(token_copy, *arrivals))
        )

        def left(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            if token_copy in seen.paths:
                return (Command(("rm", "-f", token_copy)),)
            if any(seen.has(*arrivals)):
                return (Command(("rm", "-rf", *arrivals)),)
            frozen = any(unit.frozen(seen) for unit in task.all_services.units)
            return merge_acts(
                [() if frozen else task.freeze_note.remove(seen, waited_s), task.claim.release(seen, waited_s)]
            )

        etcd = replace(task.share.etcd, before="active") if task.has_started_etcd else task.share.etcd
        host = self.open_node(step, look)
        seen: NodeState | None = host.look()
        if task.has_started_etcd and seen and NodeServices((etcd,)).down(seen):  # a reboot has stopped it since
            with suppress(CommandFailed, DidNotConverge, Refusal):
                self.start(replace(task.with_open_ports(), patience_s=min(task.patience_s, START_WAIT_S)))
            seen = None
        done = self.converge_node(step, host, left, seen)
        down = NodeServices((etcd, *task.share.control)).down(done.seen)
        return replace(
            done.receipt, facts=NodeRelease(f"{task.share.node.name}: {', '.join(down)}" if down else None).encode()
        )

    @define_step("nodes.equip")
    def equip(self, step: NodeStep) -> Receipt:
        """Provide the restore tool and etcd, if the plan needs them and found none on the node."""
        task = step.task
        ran = tuple[ActRun, ...]()
        if task.share.image:
            ran = self._converge(step, task.image_programs.look(), task.image_programs.copy).ran
        for each in task.uploaded_tools:
            ran += self._push(step, each)
        return step.build_receipt(ran)

    @define_step("nodes.unequip")
    def unequip(self, step: NodeStep) -> Receipt:
        if not step.task.temporary_programs:
            return Receipt(started=step.started)
        look = Probe()
        for each in step.task.temporary_programs:
            look |= each.look()
        return self._converge(
            step, look, lambda seen, s: merge_acts([each.remove(seen, s) for each in step.task.temporary_programs])
        )

    @define_step("nodes.stage")
    def stage(self, step: NodeStep) -> Receipt:
        """Send the snapshot to the node unless it is there, then restore it beside the live data."""
        task = step.task
        look = (
            task.data_dir.look()
            | task.operation_files.look()
            | task.data_dir.look_for_room()
            | task.data_dir.get_incoming(task.snapshot.size_bytes).look()
        )
        host = self.open_node(step, look)
        seen = host.look()
        task.data_dir.require_surveyed_data(seen, task.share.data_inode)
        if task.data_dir.needs_snapshot(seen, task.snapshot.size_bytes):
            self._send(step, host, seen)
        restored = build_restored(task)

        def decide_staging(now: NodeState, _waited_s: float) -> RemainingActs[Command]:
            arrival = task.data_dir.name_snapshot(now, task.snapshot.size_bytes)
            return merge_acts([arrival, task.operation_files.write(now), task.data_dir.stage(restored, now)])

        done = self.converge_node(step, host, decide_staging, seen)
        self._sync_folders(step, task.data_dir.folders, host, done.receipt)
        facts = StagedData(done.seen.texts.get(task.data_dir.digest, "")).encode()
        return step.build_receipt(done.receipt.ran, facts)

    @define_step("nodes.discard")
    def discard(self, step: NodeStep) -> Receipt:
        return self._converge(step, step.task.data_dir.look(), step.task.data_dir.discard)

    @define_step("nodes.bar")
    def bar(self, step: NodeStep) -> Receipt:
        """Prevent restarts before anything stops.

        Reloading systemd and reading the disk then do not prolong the outage.
        """
        task = step.task
        clients, units = task.share.clients, task.all_services
        host = self.open_node(step, units.look() | clients.look())

        def bar(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            witness = clients.add_witness(seen) if task.swaps_data and task.share.etcd.runs_control_plane else ()
            return protect_source(
                task, seen, merge_acts([units.bar(seen, waited_s), clients.close(seen, waited_s), witness])
            )

        done = self.converge_node(step, host, bar)
        if not task.snapshot.key:  # nothing is staged, or the member's snapshot is not taken yet
            return done.receipt
        if not task.had_quorum:  # the outage has begun, so one more reading would prolong it
            return done.receipt
        warmed = require_success(host.do((task.data_dir.warm(),), step.tick))
        return replace(done.receipt, ran=(*done.receipt.ran, *warmed.ran))

    @define_step("nodes.unbar")
    def unbar(self, step: NodeStep) -> Receipt:
        clients, units = step.task.share.clients, step.task.all_services
        look = units.look() | clients.look()
        return self._converge(step, look, lambda seen, s: merge_acts([clients.admit(seen, s), units.unbar(seen, s)]))

    @define_step("nodes.admit")
    def admit(self, step: NodeStep) -> Receipt:
        self._note_restore(step.task, is_admitted=True)
        return self._converge(step, step.task.share.clients.look(), step.task.share.clients.admit_soon)

    @define_step("nodes.note")
    def note(self, step: NodeStep) -> Receipt:
        """Write down which services run now, for a later thaw."""
        return self._converge(step, step.task.freeze_note.look(), step.task.freeze_note.write)

    @define_step("nodes.tidy")
    def tidy(self, step: NodeStep) -> Receipt:
        return self._converge(step, step.task.leftover_removal.look(), step.task.leftover_removal.remove)

    @define_step("nodes.fence")
    def fence(self, step: NodeStep) -> Receipt:
        task = step.task

        def decide_fence(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            return protect_source(task, seen, task.step_services.fence(seen, waited_s))

        return self._durably(step, task.step_services.look(), decide_fence, task.step_services.folders)

    @define_step("nodes.resume")
    def resume(self, step: NodeStep) -> Receipt:
        """Start what ran before. etcd may need the space of the staged data, and the control plane needs etcd."""
        if step.task.control:
            self._start_exited_member(step, has_own_bar=True)
            units = step.task.step_services
            return self._start_processes(step, self.open_node(step, units.look()), units.resume)
        if step.task.frees_staged_data:
            self._free_staged_data(step)
        return self._resume_etcd(step)

    def _free_staged_data(self, step: NodeStep) -> None:
        """Remove the staged data. A failed removal does not delay the start: the undo of `stage` reports it."""

        def discard(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            step.task.data_dir.check_pair(seen, restored=False)  # the removal takes the evidence for this check
            return step.task.data_dir.discard(seen, waited_s)

        with suppress(CommandFailed, DidNotConverge):
            self._converge(step, step.task.data_dir.look(), discard)

    def _start_exited_member(self, step: NodeStep, *, has_own_bar: bool) -> None:
        """Start a member that the restore has not stopped itself.

        If it does not start, `release` reports that. A hold would keep the claims, and so prevent its repair.
        """
        task = step.task
        if not task.undoes_restore:
            return
        if needs_start(task, self.open_node(step, build_exit_probe(task)).look(), has_own_bar=has_own_bar):
            node_plan = replace(task.share, peers=None)  # after a slow start, no later step would open the peer ports
            with suppress(CommandFailed, DidNotConverge, Refusal):
                self.resume(
                    replace(task, share=node_plan, control=False, patience_s=min(task.patience_s, START_WAIT_S))
                )

    def _resume_etcd(self, step: NodeStep) -> Receipt:
        """Admit clients first: an API server that resumes next may use another node's etcd."""
        task = step.task
        clients, units = task.share.clients, task.step_services
        look = units.look() | build_exit_probe(task) | clients.look() | task.data_dir.look_for_pair()

        def resume(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            task.data_dir.check_pair(seen, restored=False)
            resumed = keep_empty_member_stopped(task, seen)
            if task.share.etcd.runs_control_plane or closes_peers_for_unit(task):
                return resume_with_closed_peers(resumed, seen, waited_s)
            return clients.admit(seen, waited_s) or resumed.step_services.resume(seen, waited_s)

        return self._start_processes(step, self.open_node(step, look), resume)

    @define_step("nodes.swap")
    def swap(self, step: NodeStep) -> Receipt:
        """Put the staged data in place. A node that waits for its join has none yet, and only sets its own aside."""
        task = step.task
        data = task.data_dir

        def swap(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            if task.snapshot and not task.replaced:  # a joining member gets its data from the others
                data.require_surveyed_data(seen, task.share.data_inode)
            if task.is_waiting and not task.replaced:
                return *task.operation_files.write(seen), *data.set_aside(seen)
            cleared = tuple(act for each in data.swapped for act in each.clear_place(seen)) if task.is_waiting else ()
            return cleared or merge_acts([task.operation_files.write(seen), data.swap(seen, waited_s)])

        self._require_silent_ports(task)
        return self._rename_data(step, task.operation_files.look(), swap)

    @define_step("nodes.put_back")
    def put_back(self, step: NodeStep) -> Receipt:
        def put_back(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            step.task.data_dir.require_own_names(seen, has_started=not step.task.frees_staged_data)
            return step.task.data_dir.put_back(seen, waited_s)

        return self._rename_data(step, Probe(), put_back)

    def _rename_data(self, step: NodeStep, look: Probe, decide: Decide[NodeState, Command]) -> Receipt:
        """Rename no data under an etcd that runs. Somebody may have lifted the fence since it was laid."""
        process, data = step.task.share.etcd, step.task.data_dir
        etcd = NodeServices((process,))

        def decide_renames(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            renames = decide(seen, waited_s)
            is_running = renames and (not process.seen(seen).gone or process.answers(seen))  # a pod outlives RKE2
            return (etcd.fence(seen, waited_s) if is_running else ()) or renames

        return self._durably(step, look | data.look() | etcd.look(), decide_renames, data.folders)

    @define_step("nodes.count_writes")
    def count_writes(self, step: NodeStep) -> Facts:
        """Count the writes that a rollback would discard. This leaves the claim as it is."""
        task = step.task
        hosts, node, clients, writes = self.services.hosts, task.share.node, task.share.clients, 0
        seen = hosts.survey(node, clients.look() | task.data_dir.look())
        if not (task.share.etcd.runs_control_plane and clients.has_stayed_closed(seen)):
            task.data_dir.require_own_names(seen, has_started=True)  # a log that is not visible may have writes
            _, log = list_data_paths(task)
            writes = hosts.process_output(
                node,
                build_whole_log_command(log),
                step.ticket,
                lambda chunks: count_client_writes(decompress_any(chunks, f"the log of {node.name}")),
            )
        return ClientWrites(writes).encode()

    @define_step("nodes.start")
    def start(self, step: NodeStep) -> Receipt:
        """Start etcd or the control plane. If a unit does not start, the error quotes its journal."""
        task = step.task
        if not task.control:
            self._require_silent_ports(task)
            self._note_restore(task, is_admitted=False)
        host = self.open_node(step, task.step_services.look() | task.share.clients.look() | task.data_dir.look())

        def start(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            if not task.control:
                task.data_dir.check_pair(seen, restored=True)
                if task.swaps_data:
                    task.data_dir.require_swapped(seen, has_database=task.is_waiting)
                else:
                    task.data_dir.require_surveyed_data(seen, task.share.data_inode)
            starts = close_peers_first(task, seen, task.step_services.start(seen, waited_s))
            return load_client_block(task, seen) or starts or open_peers(task, seen)

        return self._start_processes(step, host, start)

    def _start_processes(self, step: NodeStep, host: RemoteNode, decide: Decide[NodeState, Command]) -> Receipt:
        """Run a loop that starts the processes of the step. If it fails, the error quotes their log."""
        try:
            done = self.converge_node(step, host, decide)
        except (DidNotConverge, CommandFailed) as error:
            log = host.do((step.task.step_services.journal(),), step.tick).ran[0].tail
            raise type(error)(quote_log(error, log)) from error
        return self._sync_folders(step, step.task.step_services.folders, host, done.receipt)

    @define_step("nodes.kubelets")
    def kubelets(self, step: NodeStep) -> Receipt:
        return self._converge(step, step.task.kubelet_restart.look(), step.task.kubelet_restart.restart)

    @define_step("nodes.shut_out")
    def shut_out(self, step: NodeStep) -> Receipt:
        """Block removed nodes, if the node has a firewall; the plan reports nodes without one."""
        return self._change_block(step, step.task.block_rule.shut_out)

    @define_step("nodes.let_in")
    def let_in(self, step: NodeStep) -> Receipt:
        return self._change_block(step, step.task.block_rule.let_in)

    @define_step("nodes.unlist")
    def unlist(self, step: NodeStep) -> Receipt:
        return self._converge(step, step.task.etcd_servers_edit.look(), step.task.etcd_servers_edit.take_out)

    @define_step("nodes.list_again")
    def list_again(self, step: NodeStep) -> Receipt:
        return self._converge(step, step.task.etcd_servers_edit.look(), step.task.etcd_servers_edit.put_back)

    @define_step("nodes.replay")
    def replay(self, step: NodeStep) -> Receipt:
        """Start a temporary etcd on a copy. If it cannot replay the log, the error quotes its journal."""
        task = step.task
        host = self.open_node(step, task.data_replay.look())
        if task.data_replay.scratch.release:
            self._send_etcd(step, host)
        try:
            return self.converge_node(step, host, task.data_replay.start).receipt
        except (DidNotConverge, CommandFailed) as error:
            queries = (task.data_replay.journal(), task.data_replay.build_fatal_query())
            journal, fatal_lines = (host.do((each,), step.tick).ran[0].tail for each in queries)
            damage = task.data_replay.explain_failure(task.share.node.name, fatal_lines)
            raise damage or DidNotConverge(quote_log(error, fatal_lines or journal)) from error

    def _require_silent_ports(self, task: NodeStepInput) -> None:
        """Raise Refusal if a member has come back that the plan took for gone. Hours may have passed since."""
        if task.silent_ports:
            seen = self.services.hosts.survey(task.share.node, Probe(dials=task.silent_ports))
            if message := describe_opened_ports(task.share.node.name, seen.dials):
                raise Refusal(message, next=advise("page", "member-outside"))

    def _change_block(self, step: NodeStep, decide: Decide[NodeState, Command]) -> Receipt:
        """Pass over a node on which the plan of a restore has found no working firewall."""
        task = step.task
        if task.block_rule.absent.addresses and not (task.share.clients.firewall or task.replaced):
            return Receipt(started=step.started)
        return self._converge(step, task.block_rule.look(), decide)

    def _send_etcd(self, step: NodeStep, host: RemoteNode) -> None:
        """Send the etcd of `etcd.programs` to the node, and check its version there."""
        scratch, releases = step.task.data_replay.scratch, self.services.releases
        program = releases.find_program(scratch.release, IMAGE_ETCD)
        chunks = releases.read_program(scratch.release, program)
        send_program(host, program.get_upload(step.task.claim.home), chunks, step.tick)
        scratch.check_version(host.do((build_flag_trial(scratch.binary, ()),), step.tick).ran[0].tail)

    @define_step("nodes.forget")
    def forget(self, step: NodeStep) -> Receipt:
        return self._converge(step, step.task.data_replay.look(), step.task.data_replay.forget)

    @define_step("nodes.check")
    def check(self, step: NodeStep) -> Receipt:
        """Test space, program, flags and files, which would otherwise fail after the point of no return."""
        joining = step.task.member_join
        ran = require_success(self.open_node(step, joining.look()).do(joining.checks(), step.tick)).ran
        trial = joining.trial
        host = self.open_node(step, trial.look())
        ran += self._end(step, host, trial)
        # A member that the others still block is admitted right before the removal, and cannot ask them until then.
        for tried in (trial.serve(),) if step.task.absent else (trial.serve(), trial.ask()):
            ran += host.do(tried, step.tick).ran
            failed = ran[-1] if ran[-1].exit else None
            journal = host.do((trial.journal(),), step.tick).ran[0].tail if failed else ""
            ran += self._end(step, host, trial)
            if failed:
                why = find_exit_reason((*failed.tail.splitlines(), *journal.splitlines()))
                effect = "" if step.task.is_waiting else "; nothing was stopped or removed"
                raise DidNotConverge(
                    f"a new member could not join with the flags and files of {joining.joiner.process}: {why}{effect}"
                )
        return step.build_receipt(ran)

    def _end(self, step: NodeStep, host: RemoteNode, trial: MemberJoinTrial) -> tuple[ActRun, ...]:
        left = trial.end(host.look())
        return require_success(host.do(left, step.tick)).ran if left else ()

    @define_step("nodes.join")
    def join(self, step: NodeStep) -> Receipt:
        """Start the new member. If it cannot join, the error quotes its journal."""
        joining = step.task.member_join
        host = self.open_node(step, joining.look())
        if left := joining.forget(host.look()):
            require_success(host.do(left, step.tick))
        try:
            done = self.converge_node(step, host, joining.join)
        except (DidNotConverge, CommandFailed) as error:
            said = host.do((joining.journal(),), step.tick).ran[0].tail
            raise DidNotConverge(quote_log(error, said)) from error
        return self._sync_folders(step, step.task.data_dir.folders, host, done.receipt)

    @define_step("nodes.unjoin")
    def unjoin(self, step: NodeStep) -> Receipt:
        return self._converge(step, step.task.member_join.look(), step.task.member_join.undo)

    def _converge(self, step: NodeStep, look: Probe, decide: Decide[NodeState, Command]) -> Receipt:
        return self.converge_node(step, self.open_node(step, look), decide).receipt

    def _durably(
        self, step: NodeStep, look: Probe, decide: Decide[NodeState, Command], folders: tuple[str, ...]
    ) -> Receipt:
        """Run the loop, then sync these directories, so that all renames in them are on disk."""
        host = self.open_node(step, look)
        return self._sync_folders(step, folders, host, self.converge_node(step, host, decide).receipt)

    def _sync_folders(self, step: NodeStep, folders: tuple[str, ...], host: RemoteNode, receipt: Receipt) -> Receipt:
        """Sync the directories that the commands of the receipt have not synced, and add that to it."""
        left = list_missing_syncs(folders, receipt.ran)
        return replace(receipt, ran=receipt.ran + require_success(host.do(left, step.tick)).ran) if left else receipt

    def converge_node(
        self, step: NodeStep, host: RemoteNode, decide: Decide[NodeState, Command], seen: NodeState | None = None
    ) -> ConvergeResult[NodeState]:
        patience_s = host.link.extend_wait(step.task.patience_s, SURVEY_ROUND_TRIPS)
        watch = QuorumWatch(self.services, step.task.voters, step.ticket)
        return converge(host, decide, patience_s, step.clock, watch.tick, seen=seen)

    def open_node(self, step: NodeStep, look: Probe) -> RemoteNode:
        return self.services.hosts.at(step.task.share.node, look, step.ticket)

    def _push(self, step: NodeStep, pushed: UploadedTool) -> tuple[ActRun, ...]:
        """Send a program. It is verified while it is read from the store, and again on the node."""
        host = self.open_node(step, pushed.look())
        if (tool := pushed.tool).is_local:
            program = ReleaseProgram(tool.program, tool.size_bytes, tool.sha256)
            chunks = self.services.releases.read_program(tool.key, program)
            send_program(host, pushed, chunks, step.tick)
            return self.converge_node(step, host, pushed.proved).receipt.ran
        placed = send_restore_tool(host, pushed, self.services.stores.at(step.task.store, step.ticket), step.tick)
        return (*placed, *self.converge_node(step, host, pushed.proved).receipt.ran)

    def _note_restore(self, task: NodeStepInput, *, is_admitted: bool) -> None:
        """Tell the follower what the cluster begins with. It recognises that state only by its raised revision."""
        cluster, snapshot, now = task.share.node.cluster, task.snapshot, self.services.clock.time()
        if not task.bump or not snapshot.id.startswith(f"{cluster}/"):
            return
        noted = self.restored_states.get(cluster)
        if noted and noted.operation == task.operation:
            started_at = noted.started_at
        else:  # unless this is the start, another daemon has made it
            started_at = parse_operation_time(task.operation) if is_admitted else now
        self.restored_states[cluster] = RestoredState(
            operation=task.operation,
            backup=snapshot.id if snapshot.key else "",
            chain=task.folded_chain,
            revision=snapshot.revision,
            base_revision=snapshot.revision + task.bump,
            started_at=started_at,
            noted_at=now,
            is_admitted=is_admitted,
        )

    def _send(self, step: NodeStep, host: RemoteNode, seen: NodeState) -> None:
        """Send what the node lacks of the snapshot. It is verified while it is read from the store."""
        task = step.task
        snapshot, file = task.snapshot, task.data_dir.get_incoming(task.snapshot.size_bytes)
        store = self.services.stores.at(task.store, step.ticket)

        def read_chunks() -> Iterator[bytes]:
            chunks = self.readings.of(
                f"{task.store.url}/{snapshot.key}",
                lambda: self._clear(store.get(snapshot.key), snapshot),
                consumers=len({entry.partition("=")[0] for entry in task.initial_cluster.split(",")}),
                late_s=host.link.extend_wait(0.0),
            )
            return track_transfer("download", chunks)

        is_whole = file.count_received_bytes(seen) == file.size_bytes
        check = build_trailer_check(file.path, snapshot.db_sha256) if is_whole else file.check_sha256(snapshot.sha256)
        source = FileSource(snapshot.key, read_chunks, check, is_zstd=True, zstd_bytes=snapshot.stored_bytes)
        damage = DamageCheck(store, self.services.cipher, snapshot.key, snapshot.recipients, snapshot.identities)
        with damage.watch_errors():
            send_file(host, seen, file, source, step.tick)

    def _clear(self, stored: Iterator[bytes], snapshot: SnapshotRef) -> Iterator[bytes]:
        """Verify the stored bytes, and decrypt them if necessary."""
        chunks = verify_sha256(stored, snapshot.stored_sha256, snapshot.key)
        return decrypt_stream(self.services.cipher, chunks, snapshot.recipients, snapshot.identities, snapshot.key)


def protect_source(task: NodeStepInput, seen: NodeState, acts: RemainingActs[Command]) -> RemainingActs[Command]:
    """Stop nothing on the node with the only copy of the data, unless that copy outlives its etcd."""
    is_at_risk = task.keeps_source and not task.undoes_restore
    return prove_open_database(task.share.etcd, task.share.database, seen, acts) if is_at_risk else acts


def load_client_block(task: NodeStepInput, seen: NodeState) -> tuple[Command, ...]:
    """Return the commands that load the firewall rule against clients, unless the start of etcd's unit will load it.

    The peers of a static pod are kept out with them, until `open_peers`.
    """
    load = () if task.control else task.share.clients.load(seen)
    peers = None if task.share.clients.loaded_by_unit else task.share.peers
    return (*load, peers.close()) if load and peers else load


def closes_peers_for_unit(task: NodeStepInput) -> bool:
    """Tell whether the step starts etcd's unit behind closed peer ports."""
    node_plan = task.share
    if node_plan.peers is None or node_plan.etcd.is_run_by_kubelet:
        return False
    return node_plan.etcd.runs_control_plane or not task.control


def close_peers_first(task: NodeStepInput, seen: NodeState, starts: RemainingActs[Command]) -> RemainingActs[Command]:
    """Close the peer ports before the commands that start a unit, until `open_peers`."""
    etcd, peers = task.share.etcd, task.share.peers
    if isinstance(starts, Wait) or not (starts and peers and closes_peers_for_unit(task) and etcd.seen(seen).gone):
        return starts
    return peers.close(), *starts


def resume_with_closed_peers(task: NodeStepInput, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
    """Admit the clients and start the unit. Its peers get in as soon as etcd listens, since it needs a quorum."""
    etcd = task.share.etcd
    if admission := task.share.clients.admit(replace(seen, tables=seen.tables - {PEER_TABLE}), waited_s):
        return admission
    remaining = task.step_services.resume(seen, waited_s)
    if etcd.before != "active":
        return remaining
    return (open_peers(task, seen) if etcd.answers(seen) else ()) or close_peers_first(task, seen, remaining)


def open_peers(task: NodeStepInput, seen: NodeState) -> tuple[Command, ...]:
    return task.share.peers.open(seen) if task.share.peers else ()


def build_restored(task: NodeStepInput) -> RestoreCommand:
    node_plan, data = task.share, task.data_dir
    return RestoreCommand(
        tool=task.restore_tool_path,
        name=node_plan.member,
        peer_urls=node_plan.peer_urls,
        initial_cluster=task.initial_cluster,
        token=task.token,
        bump=task.bump,
        size_bytes=task.snapshot.size_bytes,
        db_sha256=task.snapshot.db_sha256,
        db=DirectoryOwnership(node_plan.owner, node_plan.mode),
        wal=DirectoryOwnership(node_plan.wal_owner, node_plan.wal_mode) if data.wal else None,
        additions=() if data.mounted else node_plan.etcd.build_staging_commands(data.live, data.part),
        is_examined=task.snapshot.is_examined,
    )
