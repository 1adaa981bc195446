"""Activities on one node. Each passes a decision function to the common loop in `converge`."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace

from temporalio import activity

from activities.attempt import track_transfer
from activities.engine.services import Services
from activities.restore.quorum_watch import QuorumWatch
from activities.streams.checksums import verify_sha256
from activities.streams.compression import decompress_any
from activities.streams.damage_check import DamageCheck
from activities.streams.encryption import decrypt_stream
from activities.streams.node_upload import FileSource, send_file, send_program, send_restore_tool
from activities.streams.shared_reads import SharedReads
from quorate.advice import advise
from quorate.cluster.outside_members import describe_opened_ports
from quorate.continuous.restored_state import RestoredState
from quorate.converge import ActRun, ConvergeResult, Decide, Receipt, RemainingActs, Wait, converge, require_success
from quorate.distributions.old_token import TokenFiles
from quorate.engine.approved_plan import SnapshotRef
from quorate.engine.step_input import ClusterStepInput, NodeStepInput
from quorate.engine.step_results import ClientWrites, NodeRelease, StagedData
from quorate.errors import CommandFailed, DidNotConverge, Refusal
from quorate.link import SURVEY_ROUND_TRIPS
from quorate.node.data.data_directory import RestoreCommand, build_trailer_check
from quorate.node.data.directory_swap import DirectoryOwnership
from quorate.node.data.own_database import prove_open_database
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.firewall.client_firewall import PEER_TABLE
from quorate.node.join.member_join_trial import MemberJoinTrial
from quorate.node.programs.etcd_release import ReleaseProgram, build_flag_trial
from quorate.node.programs.restore_tool import IMAGE_ETCD, UploadedTool
from quorate.node.supervision.log_errors import find_exit_reason, quote_log
from quorate.node.supervision.supervised_processes import NodeServices
from quorate.node.supervision.systemd import merge_acts
from quorate.operation_ids import parse_operation_time
from quorate.ports import RemoteNode
from quorate.remote.command import Command, Ticket
from quorate.remote.disk_sync import list_missing_syncs
from quorate.restore.client_writes import build_whole_log_command, count_client_writes
from quorate.restore.exited_member import (
    START_WAIT_S,
    build_exit_probe,
    keep_empty_member_stopped,
    list_data_paths,
    needs_start,
)

LAST_TURN = 10**9  # above every turn that an operation can reach by adoptions
# These activities write nothing to etcd's disk and start nothing, so they also run while that disk is not mounted.
WORK_WITHOUT_DISK = (
    *("nodes.claim", "nodes.inherit", "nodes.note", "nodes.bar", "nodes.fence", "nodes.release"),
    *("nodes.shut_out", "nodes.let_in", "nodes.unequip", "certificates."),
)


def define_activity(name: str) -> Callable[..., Callable[..., Receipt]]:
    """Define an activity by its name for Temporal. A cancel takes effect between actions, never within one."""
    return activity.defn(name=name, no_thread_cancel_exception=True)


@dataclass(frozen=True)
class NodeActivities:
    services: Services
    readings: SharedReads = field(default_factory=SharedReads)
    restored_states: dict[str, RestoredState] = field(default_factory=dict)  # by cluster, for the followers

    @define_activity("nodes.claim")
    def claim(self, task: NodeStepInput) -> Receipt:
        """Claim the node, and store there what a takeover needs: see `quorate adopt`."""
        look = task.claim.look() | task.operation_files.look()
        return self._converge(
            task, look, lambda seen, s: merge_acts([task.claim.hold(seen, s), task.operation_files.write(seen)])
        )

    @define_activity("nodes.inherit")
    def inherit(self, task: NodeStepInput) -> Receipt:
        """Release the claim of the adopted operation in its name, with a turn above all of its own."""
        if not task.share.inherits:
            return Receipt(started=self.services.clock.time())
        ticket = build_node_ticket(task)
        former = replace(ticket, operation=task.share.inherits, turn=LAST_TURN)
        host = self.services.hosts.at_on_behalf_of(task.share.node, task.inherited_claim.look(), ticket, former)
        return self.converge_node(task, host, task.inherited_claim.release).receipt

    @define_activity("nodes.release")
    def release(self, task: NodeStepInput) -> Receipt:
        """Release the node. As the last step there, it also reports which services should run and do not."""
        self._start_exited_member(task, has_own_bar=False)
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
        host = self.open_node(task, look)
        seen: NodeState | None = host.look()
        if task.has_started_etcd and seen and NodeServices((etcd,)).down(seen):  # a reboot has stopped it since
            with suppress(CommandFailed, DidNotConverge, Refusal):
                self.start(replace(task.with_open_ports(), patience_s=min(task.patience_s, START_WAIT_S)))
            seen = None
        done = self.converge_node(task, host, left, seen)
        down = NodeServices((etcd, *task.share.control)).down(done.seen)
        return replace(
            done.receipt, facts=NodeRelease(f"{task.share.node.name}: {', '.join(down)}" if down else None).encode()
        )

    @define_activity("nodes.equip")
    def equip(self, task: NodeStepInput) -> Receipt:
        """Provide the restore tool and etcd, if the plan needs them and found none on the node."""
        started, began, ran = self.services.clock.time(), self.services.clock.monotonic(), tuple[ActRun, ...]()
        if task.share.image:
            ran = self._converge(task, task.image_programs.look(), task.image_programs.copy).ran
        for each in task.uploaded_tools:
            ran += self._push(task, each)
        return Receipt(ran, started, self.services.clock.monotonic() - began)

    @define_activity("nodes.unequip")
    def unequip(self, task: NodeStepInput) -> Receipt:
        if not task.temporary_programs:
            return Receipt(started=self.services.clock.time())
        look = Probe()
        for each in task.temporary_programs:
            look |= each.look()
        return self._converge(
            task, look, lambda seen, s: merge_acts([each.remove(seen, s) for each in task.temporary_programs])
        )

    @define_activity("nodes.stage")
    def stage(self, task: NodeStepInput) -> Receipt:
        """Send the snapshot to the node unless it is there, then restore it beside the live data."""
        started, began = self.services.clock.time(), self.services.clock.monotonic()
        look = (
            task.data_dir.look()
            | task.operation_files.look()
            | task.data_dir.look_for_room()
            | task.data_dir.get_incoming(task.snapshot.size_bytes).look()
        )
        host = self.open_node(task, look)
        seen = host.look()
        task.data_dir.require_surveyed_data(seen, task.share.data_inode)
        if task.data_dir.needs_snapshot(seen, task.snapshot.size_bytes):
            self._send(task, host, seen)
        restored = build_restored(task)

        def decide_staging(now: NodeState, _waited_s: float) -> RemainingActs[Command]:
            arrival = task.data_dir.name_snapshot(now, task.snapshot.size_bytes)
            return merge_acts([arrival, task.operation_files.write(now), task.data_dir.stage(restored, now)])

        done = self.converge_node(task, host, decide_staging, seen)
        self._settle(task.data_dir.folders, host, done)
        facts = StagedData(done.seen.texts.get(task.data_dir.digest, "")).encode()
        return Receipt(done.receipt.ran, started, self.services.clock.monotonic() - began, facts)

    @define_activity("nodes.discard")
    def discard(self, task: NodeStepInput) -> Receipt:
        return self._converge(task, task.data_dir.look(), task.data_dir.discard)

    @define_activity("nodes.bar")
    def bar(self, task: NodeStepInput) -> Receipt:
        """Prevent restarts before anything stops.

        Reloading systemd and reading the disk then do not prolong the outage.
        """
        clients, units = task.share.clients, task.all_services
        host = self.open_node(task, units.look() | clients.look())

        def bar(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            witness = clients.add_witness(seen) if task.swaps_data and task.share.etcd.runs_control_plane else ()
            return protect_source(
                task, seen, merge_acts([units.bar(seen, waited_s), clients.close(seen, waited_s), witness])
            )

        done = self.converge_node(task, host, bar)
        if not task.snapshot.key:  # nothing is staged, or the member's snapshot is not taken yet
            return done.receipt
        if not task.had_quorum:  # the outage has begun, so one more reading would prolong it
            return done.receipt
        warmed = require_success(host.do((task.data_dir.warm(),), self.services.tick))
        return replace(done.receipt, ran=(*done.receipt.ran, *warmed.ran))

    @define_activity("nodes.unbar")
    def unbar(self, task: NodeStepInput) -> Receipt:
        clients, units = task.share.clients, task.all_services
        look = units.look() | clients.look()
        return self._converge(task, look, lambda seen, s: merge_acts([clients.admit(seen, s), units.unbar(seen, s)]))

    @define_activity("nodes.admit")
    def admit(self, task: NodeStepInput) -> Receipt:
        self._note_restore(task, is_admitted=True)
        return self._converge(task, task.share.clients.look(), task.share.clients.admit_soon)

    @define_activity("nodes.note")
    def note(self, task: NodeStepInput) -> Receipt:
        """Write down which services run now, for a later thaw."""
        return self._converge(task, task.freeze_note.look(), task.freeze_note.write)

    @define_activity("nodes.tidy")
    def tidy(self, task: NodeStepInput) -> Receipt:
        return self._converge(task, task.leftover_removal.look(), task.leftover_removal.remove)

    @define_activity("nodes.fence")
    def fence(self, task: NodeStepInput) -> Receipt:
        def decide_fence(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            return protect_source(task, seen, task.step_services.fence(seen, waited_s))

        return self._durably(task, task.step_services.look(), decide_fence, task.step_services.folders)

    @define_activity("nodes.resume")
    def resume(self, task: NodeStepInput) -> Receipt:
        """Start what ran before. etcd may need the space of the staged data, and the control plane needs etcd."""
        if task.control:
            self._start_exited_member(task, has_own_bar=True)
            units = task.step_services
            return self._start_processes(task, self.open_node(task, units.look()), units.resume)
        if task.frees_staged_data:
            self._free_staged_data(task)
        return self._resume_etcd(task)

    def _free_staged_data(self, task: NodeStepInput) -> None:
        """Remove the staged data. A failed removal does not delay the start: the undo of `stage` reports it."""

        def discard(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            task.data_dir.check_pair(seen, restored=False)  # the removal takes the evidence for this check
            return task.data_dir.discard(seen, waited_s)

        with suppress(CommandFailed, DidNotConverge):
            self._converge(task, task.data_dir.look(), discard)

    def _start_exited_member(self, task: NodeStepInput, *, has_own_bar: bool) -> None:
        """Start a member that the restore has not stopped itself.

        If it does not start, `release` reports that. A hold would keep the claims, and so prevent its repair.
        """
        if not task.undoes_restore:
            return
        if needs_start(task, self.open_node(task, build_exit_probe(task)).look(), has_own_bar=has_own_bar):
            node_plan = replace(task.share, peers=None)  # after a slow start, no later step would open the peer ports
            with suppress(CommandFailed, DidNotConverge, Refusal):
                self.resume(
                    replace(task, share=node_plan, control=False, patience_s=min(task.patience_s, START_WAIT_S))
                )

    def _resume_etcd(self, task: NodeStepInput) -> Receipt:
        """Admit clients first: an API server that resumes next may use another node's etcd."""
        clients, units = task.share.clients, task.step_services
        look = units.look() | build_exit_probe(task) | clients.look() | task.data_dir.look_for_pair()

        def resume(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            task.data_dir.check_pair(seen, restored=False)
            resumed = keep_empty_member_stopped(task, seen)
            if task.share.etcd.runs_control_plane or closes_peers_for_unit(task):
                return resume_with_closed_peers(resumed, seen, waited_s)
            return clients.admit(seen, waited_s) or resumed.step_services.resume(seen, waited_s)

        return self._start_processes(task, self.open_node(task, look), resume)

    @define_activity("nodes.swap")
    def swap(self, task: NodeStepInput) -> Receipt:
        """Put the staged data in place. A node that waits for its join has none yet, and only sets its own aside."""
        data = task.data_dir

        def swap(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            if task.snapshot and not task.replaced:  # a joining member gets its data from the others
                data.require_surveyed_data(seen, task.share.data_inode)
            if task.is_waiting and not task.replaced:
                return *task.operation_files.write(seen), *data.set_aside(seen)
            cleared = tuple(act for each in data.swapped for act in each.clear_place(seen)) if task.is_waiting else ()
            return cleared or merge_acts([task.operation_files.write(seen), data.swap(seen, waited_s)])

        self._require_silent_ports(task)
        return self._rename_data(task, task.operation_files.look(), swap)

    @define_activity("nodes.put_back")
    def put_back(self, task: NodeStepInput) -> Receipt:
        def put_back(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            task.data_dir.require_own_names(seen, has_started=not task.frees_staged_data)
            return task.data_dir.put_back(seen, waited_s)

        return self._rename_data(task, Probe(), put_back)

    def _rename_data(self, task: NodeStepInput, look: Probe, decide: Decide[NodeState, Command]) -> Receipt:
        """Rename no data under an etcd that runs. Somebody may have lifted the fence since it was laid."""
        process = task.share.etcd
        etcd = NodeServices((process,))

        def decide_renames(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            renames = decide(seen, waited_s)
            is_running = renames and (not process.seen(seen).gone or process.answers(seen))  # a pod outlives RKE2
            return (etcd.fence(seen, waited_s) if is_running else ()) or renames

        return self._durably(task, look | task.data_dir.look() | etcd.look(), decide_renames, task.data_dir.folders)

    @define_activity("nodes.count_writes")
    def count_writes(self, task: NodeStepInput) -> Receipt:
        """Count the writes that a rollback would discard. This leaves the claim as it is."""
        started, began = self.services.clock.time(), self.services.clock.monotonic()
        hosts, node, clients, writes = self.services.hosts, task.share.node, task.share.clients, 0
        seen = hosts.survey(node, clients.look() | task.data_dir.look())
        if not (task.share.etcd.runs_control_plane and clients.has_stayed_closed(seen)):
            task.data_dir.require_own_names(seen, has_started=True)  # a log that is not visible may have writes
            _, log = list_data_paths(task)
            writes = hosts.process_output(
                node,
                build_whole_log_command(log),
                build_node_ticket(task),
                lambda chunks: count_client_writes(decompress_any(chunks, f"the log of {node.name}")),
            )
        return Receipt((), started, self.services.clock.monotonic() - began, ClientWrites(writes).encode())

    @define_activity("nodes.start")
    def start(self, task: NodeStepInput) -> Receipt:
        """Start etcd or the control plane. If a unit does not start, the error quotes its journal."""
        if not task.control:
            self._require_silent_ports(task)
            self._note_restore(task, is_admitted=False)
        host = self.open_node(task, task.step_services.look() | task.share.clients.look() | task.data_dir.look())

        def start(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            if not task.control:
                task.data_dir.check_pair(seen, restored=True)
                if task.swaps_data:
                    task.data_dir.require_swapped(seen, has_database=task.is_waiting)
                else:
                    task.data_dir.require_surveyed_data(seen, task.share.data_inode)
            starts = close_peers_first(task, seen, task.step_services.start(seen, waited_s))
            return load_client_block(task, seen) or starts or open_peers(task, seen)

        return self._start_processes(task, host, start)

    def _start_processes(self, task: NodeStepInput, host: RemoteNode, decide: Decide[NodeState, Command]) -> Receipt:
        """Run a loop that starts the processes of the step. If it fails, the error quotes their log."""
        try:
            done = self.converge_node(task, host, decide)
        except (DidNotConverge, CommandFailed) as error:
            log = host.do((task.step_services.journal(),), self.services.tick).ran[0].tail
            raise type(error)(quote_log(error, log)) from error
        return replace(done.receipt, ran=done.receipt.ran + self._settle(task.step_services.folders, host, done))

    @define_activity("nodes.kubelets")
    def kubelets(self, task: NodeStepInput) -> Receipt:
        return self._converge(task, task.kubelet_restart.look(), task.kubelet_restart.restart)

    @define_activity("nodes.shut_out")
    def shut_out(self, task: NodeStepInput) -> Receipt:
        """Block removed nodes, if the node has a firewall; the plan reports nodes without one."""
        return self._change_block(task, task.block_rule.shut_out)

    @define_activity("nodes.let_in")
    def let_in(self, task: NodeStepInput) -> Receipt:
        return self._change_block(task, task.block_rule.let_in)

    @define_activity("nodes.unlist")
    def unlist(self, task: NodeStepInput) -> Receipt:
        return self._converge(task, task.etcd_servers_edit.look(), task.etcd_servers_edit.take_out)

    @define_activity("nodes.list_again")
    def list_again(self, task: NodeStepInput) -> Receipt:
        return self._converge(task, task.etcd_servers_edit.look(), task.etcd_servers_edit.put_back)

    @define_activity("nodes.replay")
    def replay(self, task: NodeStepInput) -> Receipt:
        """Start a temporary etcd on a copy. If it cannot replay the log, the error quotes its journal."""
        host = self.open_node(task, task.data_replay.look())
        if task.data_replay.scratch.release:
            self._send_etcd(task, host)
        try:
            return self.converge_node(task, host, task.data_replay.start).receipt
        except (DidNotConverge, CommandFailed) as error:
            queries = (task.data_replay.journal(), task.data_replay.build_fatal_query())
            journal, fatal_lines = (host.do((each,), self.services.tick).ran[0].tail for each in queries)
            damage = task.data_replay.explain_failure(task.share.node.name, fatal_lines)
            raise damage or DidNotConverge(quote_log(error, fatal_lines or journal)) from error

    def _require_silent_ports(self, task: NodeStepInput) -> None:
        """Raise Refusal if a member has come back that the plan took for gone. Hours may have passed since."""
        if task.silent_ports:
            seen = self.services.hosts.survey(task.share.node, Probe(dials=task.silent_ports))
            if message := describe_opened_ports(task.share.node.name, seen.dials):
                raise Refusal(message, next=advise("page", "member-outside"))

    def _change_block(self, task: NodeStepInput, decide: Decide[NodeState, Command]) -> Receipt:
        """Pass over a node on which the plan of a restore has found no working firewall."""
        if task.block_rule.absent.addresses and not (task.share.clients.firewall or task.replaced):
            return Receipt(started=self.services.clock.time())
        return self._converge(task, task.block_rule.look(), decide)

    def _send_etcd(self, task: NodeStepInput, host: RemoteNode) -> None:
        """Send the etcd of `etcd.programs` to the node, and check its version there."""
        scratch, releases, tick = task.data_replay.scratch, self.services.releases, self.services.tick
        program = releases.find_program(scratch.release, IMAGE_ETCD)
        chunks = releases.read_program(scratch.release, program)
        send_program(host, program.get_upload(task.claim.home), chunks, tick)
        scratch.check_version(host.do((build_flag_trial(scratch.binary, ()),), tick).ran[0].tail)

    @define_activity("nodes.forget")
    def forget(self, task: NodeStepInput) -> Receipt:
        return self._converge(task, task.data_replay.look(), task.data_replay.forget)

    @define_activity("nodes.check")
    def check(self, task: NodeStepInput) -> Receipt:
        """Test space, program, flags and files, which would otherwise fail after the point of no return."""
        started, began, joining = self.services.clock.time(), self.services.clock.monotonic(), task.member_join
        ran = require_success(self.open_node(task, joining.look()).do(joining.checks(), self.services.tick)).ran
        trial = joining.trial
        host = self.open_node(task, trial.look())
        ran += self._end(host, trial)
        # A member that the others still block is admitted right before the removal, and cannot ask them until then.
        for tried in (trial.serve(),) if task.absent else (trial.serve(), trial.ask()):
            ran += host.do(tried, self.services.tick).ran
            failed = ran[-1] if ran[-1].exit else None
            journal = host.do((trial.journal(),), self.services.tick).ran[0].tail if failed else ""
            ran += self._end(host, trial)
            if failed:
                why = find_exit_reason((*failed.tail.splitlines(), *journal.splitlines()))
                effect = "" if task.is_waiting else "; nothing was stopped or removed"
                raise DidNotConverge(
                    f"a new member could not join with the flags and files of {joining.joiner.process}: {why}{effect}"
                )
        return Receipt(ran, started, self.services.clock.monotonic() - began)

    def _end(self, host: RemoteNode, trial: MemberJoinTrial) -> tuple[ActRun, ...]:
        left = trial.end(host.look())
        return require_success(host.do(left, self.services.tick)).ran if left else ()

    @define_activity("nodes.join")
    def join(self, task: NodeStepInput) -> Receipt:
        """Start the new member. If it cannot join, the error quotes its journal."""
        joining = task.member_join
        host = self.open_node(task, joining.look())
        if left := joining.forget(host.look()):
            require_success(host.do(left, self.services.tick))
        try:
            done = self.converge_node(task, host, joining.join)
        except (DidNotConverge, CommandFailed) as error:
            said = host.do((joining.journal(),), self.services.tick).ran[0].tail
            raise DidNotConverge(quote_log(error, said)) from error
        return replace(done.receipt, ran=done.receipt.ran + self._settle(task.data_dir.folders, host, done))

    @define_activity("nodes.unjoin")
    def unjoin(self, task: NodeStepInput) -> Receipt:
        return self._converge(task, task.member_join.look(), task.member_join.undo)

    def _converge(self, task: NodeStepInput, look: Probe, decide: Decide[NodeState, Command]) -> Receipt:
        return self.converge_node(task, self.open_node(task, look), decide).receipt

    def _durably(
        self, task: NodeStepInput, look: Probe, decide: Decide[NodeState, Command], folders: tuple[str, ...]
    ) -> Receipt:
        """Run the loop, then sync these directories, so that all renames in them are on disk."""
        host = self.open_node(task, look)
        done = self.converge_node(task, host, decide)
        return replace(done.receipt, ran=done.receipt.ran + self._settle(folders, host, done))

    def _settle(
        self, folders: tuple[str, ...], host: RemoteNode, done: ConvergeResult[NodeState]
    ) -> tuple[ActRun, ...]:
        left = list_missing_syncs(folders, done.receipt.ran)
        return require_success(host.do(left, self.services.tick)).ran if left else ()

    def converge_node(
        self, task: NodeStepInput, host: RemoteNode, decide: Decide[NodeState, Command], seen: NodeState | None = None
    ) -> ConvergeResult[NodeState]:
        patience_s = host.link.extend_wait(task.patience_s, SURVEY_ROUND_TRIPS)
        tick = QuorumWatch(self.services, task.voters, build_node_ticket(task)).tick
        return converge(host, decide, patience_s, self.services.clock, tick, seen=seen)

    def open_node(self, task: NodeStepInput, look: Probe) -> RemoteNode:
        return self.services.hosts.at(task.share.node, look, build_node_ticket(task))

    def _push(self, task: NodeStepInput, pushed: UploadedTool) -> tuple[ActRun, ...]:
        """Send a program. It is verified while it is read from the store, and again on the node."""
        host, ticket = self.open_node(task, pushed.look()), build_node_ticket(task)
        if (tool := pushed.tool).is_local:
            program = ReleaseProgram(tool.program, tool.size_bytes, tool.sha256)
            chunks = self.services.releases.read_program(tool.key, program)
            send_program(host, pushed, chunks, self.services.tick)
            return self.converge_node(task, host, pushed.proved).receipt.ran
        placed = send_restore_tool(host, pushed, self.services.stores.at(task.store, ticket), self.services.tick)
        return (*placed, *self.converge_node(task, host, pushed.proved).receipt.ran)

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

    def _send(self, task: NodeStepInput, host: RemoteNode, seen: NodeState) -> None:
        """Send what the node lacks of the snapshot. It is verified while it is read from the store."""
        snapshot, file = task.snapshot, task.data_dir.get_incoming(task.snapshot.size_bytes)
        store = self.services.stores.at(task.store, build_node_ticket(task))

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
            send_file(host, seen, file, source, self.services.tick)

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


def build_node_ticket(task: NodeStepInput | ClusterStepInput) -> Ticket:
    info = activity.info()
    verb, directories = task.verb or info.activity_type, list_needed_directories(task, info.activity_type)
    return Ticket(task.operation, task.turn, info.attempt, task.step, task.actor, verb, directories=directories)


def list_needed_directories(task: NodeStepInput | ClusterStepInput, verb: str) -> tuple[str, ...]:
    """List the directories whose disks have to be mounted. The release of an undone restore may start etcd."""
    may_start = isinstance(task, NodeStepInput) and task.undoes_restore and verb == "nodes.release"
    if verb.startswith(WORK_WITHOUT_DISK) and not may_start:
        return ()
    node_plans = (task.share,) if isinstance(task, NodeStepInput) else task.shares
    return tuple(dict.fromkeys(path for each in node_plans for path in (each.data_dir, each.wal_dir) if path))
