"""Activities of a restore of one member first: read the logs, restore the own database, and leave a node out."""

from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial

from activities.attempt import AttemptThreads
from activities.cluster.outage_survey import build_database_reader, read_log_end
from activities.cluster.queries import try_asking
from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, Facts, NodeStep, define_step
from activities.restore.cluster_verification import run_for_each
from activities.restore.node_activities import NodeActivities, build_restored
from activities.restore.quorum_watch import QuorumWatch
from activities.streams.pipeline import run_both
from quorate.common.converge import ActRun, Receipt, RemainingActs, require_success
from quorate.common.errors import CommandFailed, Corrupt, DidNotConverge, NoAnswer, Refusal
from quorate.engine.approved_plan import LastAnswer, NodePlan, SnapshotRef
from quorate.engine.step_input import NodeStepInput
from quorate.engine.step_results import SourceAnswer, TakenSnapshot
from quorate.etcd.database.last_revision import read_consistent_index
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.members import get_minor_version
from quorate.node.data.own_database import OwnDatabase, find_damage, parse_status_revision
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.supervision.systemd import merge_acts
from quorate.ports import RemoteNode
from quorate.remote.command import Command
from quorate.restore.first_member import AdvancedLogs, describe_advanced_logs

ELECTION_S, POLL_S = 5.0, 0.5


@dataclass(frozen=True)
class FirstMemberActivities:
    services: Services
    nodes: NodeActivities

    @define_step("members.ask")
    def ask_source(self, step: ClusterStep) -> Facts:
        """Note how far the member's data goes, and how many keys it has. A member that is silent has no answer."""
        task = step.task

        def read_answer() -> LastAnswer:
            assert task.source, "this step exists only in a plan with a source"
            target = task.get_node_plan(task.source.member).target
            with self.services.etcds.at(target, step.ticket) as etcd:
                status = etcd.look()
                return LastAnswer(status.revision, status.raft_applied, etcd.count("", status.revision))

        # A member cannot check a password while it has no leader.
        answer = try_asking(read_answer) if task.last_answer and not task.shares[0].target.user else None
        return SourceAnswer(None if isinstance(answer, NoAnswer) else answer).encode()

    @define_step("members.read_logs")
    def read_logs(self, step: ClusterStep) -> Facts:
        """Find the stopped members that have writes which the plan has not seen."""
        task = step.task
        node_plans = {each.member: each for each in task.shares}

        def read_log(name: str) -> LogPosition | None:
            try:
                return self._read_log(node_plans[name])
            except CommandFailed:
                if name in task.log_positions and task.source and name == task.source.member:
                    raise
                return None  # it has no log

        stopped = {name: each for name, each in run_for_each(node_plans, read_log).items() if each}
        return AdvancedLogs(describe_advanced_logs(task.log_positions, stopped) or None).encode()

    @define_step("members.await_quorum")
    def await_quorum(self, step: ClusterStep) -> Receipt:
        """Raise DidNotConverge unless the voters serve, at the latest after an election."""
        watch = QuorumWatch(self.services, step.task.voters, step.ticket)
        while not watch.ask_voters(ELECTION_S):
            step.clock.sleep(POLL_S)
        return Receipt(started=step.started)

    @define_step("nodes.stage_own")
    def stage_own(self, step: NodeStep) -> Receipt:
        """Restore the stopped member's database. If it lacks committed entries, etcd first replays a copy."""
        task = step.task
        data, path, ran = task.data_dir, task.share.database, tuple[ActRun, ...]()
        host = self.nodes.open_node(step, data.look() | task.data_replay.look() | Probe(paths=(path,)))
        with AttemptThreads(1) as pool:
            positions, seen = pool.submit(self._read_positions, task), host.look()
        data.require_surveyed_data(seen, task.share.data_inode)  # a missing file must not count as a damaged one
        if path not in seen.paths:
            raise Refusal(f"{path} does not exist any more")
        log, index = positions.result()
        if not task.share.etcd.seen(seen).gone:
            raise Refusal(f"{task.share.etcd.name} runs again, so its database cannot be read")
        database = OwnDatabase(path, seen.paths[path].size_bytes, data)
        if not database.is_staged(seen):
            if build_removal(task, seen, 0.0):
                seen = self.nodes.converge_node(step, host, partial(build_removal, task)).seen
            if index < log.commit:
                database = replace(database, path=self._replay(step, host, log))
            done = host.do(database.build_restore(build_restored(task), seen), step.tick)
            if damage := find_damage(done.ran[-1], task.share.node.name, task.data_replay.scratch.source):
                raise damage
            ran, seen = require_success(done).ran, done.seen or host.look()
        if task.data_replay.forget(seen, 0.0):
            seen = self.nodes.converge_node(step, host, task.data_replay.forget).seen
        if not database.is_staged(seen):
            raise DidNotConverge(f"{path} was not restored, because a file or the claim is missing")
        snapshot = describe_own_data(task, database, seen, max(index, log.commit), step.started)
        return step.build_receipt(ran, TakenSnapshot(snapshot).encode())

    @define_step("nodes.discard_own")
    def discard_own(self, step: NodeStep) -> Receipt:
        host = self.nodes.open_node(step, step.task.data_dir.look() | step.task.data_replay.look())
        return self.nodes.converge_node(step, host, partial(build_removal, step.task)).receipt

    @define_step("nodes.stop_join")
    def stop_join(self, step: NodeStep) -> Receipt:
        """Stop the etcd of a join, which has the ports of the member. A later attempt continues with its data."""
        joining = step.task.member_join
        host = self.nodes.open_node(step, joining.look())
        return self.nodes.converge_node(step, host, lambda seen, _: joining.stop(seen)).receipt

    @define_step("nodes.leave_out")
    def leave_out(self, step: NodeStep) -> Receipt:
        """Fence a node whose join a person has skipped, leave it without live data, and release it."""
        task = step.task
        joining, units, data = task.member_join, task.all_services, task.data_dir

        def leave_out(seen: NodeState, waited_s: float) -> RemainingActs[Command]:
            stop = joining.stop(seen) or units.fence(seen, waited_s)
            return stop or joining.trial.end(seen) or data.withdraw(seen)

        host = self.nodes.open_node(step, joining.look() | joining.trial.look() | units.look())
        receipt = self.nodes.converge_node(step, host, leave_out).receipt
        self.nodes.unequip(step)
        self.nodes.release(step)
        return receipt

    @define_step("nodes.unlist_skipped")
    def unlist_skipped(self, step: NodeStep) -> Receipt:
        """Find the files that name a skipped member, and remove it there. A running API server keeps its list."""
        task = step.task
        found = self.services.hosts.survey(task.share.node, Probe(mentions=task.share.unlists)).mentions
        return self.nodes.unlist(replace(task, share=replace(task.share, unlists=tuple(sorted(found)))))

    def _read_positions(self, task: NodeStepInput) -> tuple[LogPosition, int]:
        """Return the end of the member's log, and the index of the last entry that its database has."""
        return run_both(partial(self._read_log, task.share), partial(self._read_index, task, task.share.database))

    def _read_log(self, node_plan: NodePlan) -> LogPosition:
        return read_log_end(self.services.hosts, node_plan.node, node_plan.log_directory)

    def _read_index(self, task: NodeStepInput, database: str) -> int:
        try:
            return read_consistent_index(build_database_reader(self.services.hosts.hosts, task.share.node, database))
        except Corrupt as error:
            raise Corrupt(f"{task.share.node.name}: the data in {database} is damaged: {error}") from error

    def _replay(self, step: NodeStep, host: RemoteNode, log: LogPosition) -> str:
        """Let etcd apply the log to a copy, and stop it cleanly. Return the database of the copy."""
        task = step.task
        self.nodes.replay(step)
        require_success(host.do((task.data_replay.build_stop(),), step.tick))
        database = f"{task.data_replay.copy}/member/snap/db"
        # etcd 3.4 does not save the index of an entry that changes no record, not even when it stops.
        saves_index = get_minor_version(task.snapshot.etcd_version) != "3.4"
        if saves_index and (index := self._read_index(task, database)) < log.commit:
            raise DidNotConverge(f"etcd has replayed the log only up to index {index}, and it goes to {log.commit}")
        return database


def build_removal(task: NodeStepInput, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
    """Remove the copy and the staged data of an earlier attempt."""
    return merge_acts([task.data_replay.forget(seen, waited_s), task.data_dir.discard(seen, waited_s)])


def describe_own_data(
    task: NodeStepInput, database: OwnDatabase, seen: NodeState, index: int, at: float
) -> SnapshotRef:
    """Describe the staged data like a snapshot; DidNotConverge if it has less than the member has answered.

    An entry that changes no record does not always reach the database, so a lower index alone proves no loss.
    """
    revision, answer = parse_status_revision(seen.texts[database.data.digest]), task.last_answer
    # For a database without a key, the restore tool says 0 and etcd says 1.
    if answer and index < answer.applied_index and max(revision, 1) < answer.revision:
        raise DidNotConverge(
            f"the files of {task.share.member} have revision {revision}, but it has answered with {answer.revision}"
        )
    is_comparable = answer and answer.keys is not None and answer.revision == revision
    return replace(
        task.snapshot,
        revision=revision,
        size_bytes=database.size_bytes,
        created_at=datetime.fromtimestamp(at, UTC).isoformat(),
        keys={"": answer.keys or 0} if answer and is_comparable else {},
    )
