"""Compare the staged data of all nodes, and verify a restored cluster."""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import partial

from activities.attempt import AttemptThreads
from activities.cluster.queries import PARALLEL, Tunnels, try_asking, tunnel_or_connect
from activities.engine.audited import AuditedEtcds
from activities.engine.deadlines import Deadline
from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, Facts, define_step
from activities.restore.node_activities import NodeActivities
from activities.streams.pipeline import run_both
from quorate.common.advice import advise
from quorate.common.converge import ActRun, Receipt, require_success
from quorate.common.errors import (
    CommandFailed,
    Corrupt,
    DidNotConverge,
    Failed,
    NoAnswer,
    QuorateError,
    Refusal,
    Unreachable,
)
from quorate.engine.approved_plan import NodePlan
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.step_results import EtcdVerification, StagedData
from quorate.etcd.consistency_checks import (
    find_content_mismatch,
    find_hash_mismatch,
    find_missing_keys,
    find_wrong_identity,
    find_wrong_revision,
)
from quorate.etcd.members import EtcdStatus, HashKV, compute_member_id
from quorate.etcd.membership import order_leader_last
from quorate.etcd.routine_keys import build_canary_key
from quorate.kubernetes.admission_fence import BINDING_KEY
from quorate.node.data.data_directory import build_digest_command, list_undecided_nodes
from quorate.ports import EtcdClient
from quorate.remote.command import Ticket
from quorate.restore.canary_writes import find_overtaken_mark

POLL_S = 0.1
RECONNECT_S = 5.0  # longer than an election
SILENT_S = 120.0  # the time of the step `verify`, if the revision need not be advanced


@dataclass(frozen=True)
class ClusterActivities:
    services: Services
    tunnels: Tunnels

    @define_step("nodes.same")
    def same(self, step: ClusterStep) -> Facts:
        """Check that every node has staged the same content, because etcd itself would never notice a difference.

        The bytes may differ: bbolt's freelist is a Go map, so the choice between two free spans that fit varies (seen
        on etcd 3.6.14 with a fragmented db: 1 of 12 restores of one file had another sha256, all 12 had one hash).
        """
        task = step.task
        with AttemptThreads(len(task.shares)) as pool:
            digests = pool.map(partial(self._read_digest, step), task.shares)
        staged = {node_plan.node.name: digest for node_plan, digest in zip(task.shares, digests, strict=True)}
        staged |= run_for_each(list_undecided_nodes(staged), partial(self._read_status_digest, step))
        if wrong := find_content_mismatch(staged):
            raise Corrupt(f"the nodes staged different content: {wrong}; nothing was stopped")
        if task.mark and (late := find_overtaken_mark(task.mark, self._highest(step))):
            raise Refusal(f"{late}; nothing was stopped", next=advise("plan", "restore", task.cluster))
        return StagedData(next(iter(staged.values()))).encode()

    @define_step("members.verify")
    def verify(self, step: ClusterStep) -> Receipt:
        """Verify the cluster's identity, its keys, a write through every member, and one hash of all members."""
        end, silent_since, ran = step.start_deadline(step.task.patience_s), math.inf, tuple[ActRun, ...]()
        while True:
            try:
                with self._all(step) as etcds:
                    facts = ClusterVerification(step, etcds, end).verify().encode()
                return step.build_receipt(ran, facts)
            except Unreachable:
                silent_since = min(silent_since, now := step.clock.monotonic())
                if now >= min(end.at, silent_since + SILENT_S):
                    raise
            ran += self._start_stopped_members(step.task)
            step.clock.sleep(POLL_S)

    def _start_stopped_members(self, task: ClusterStepInput) -> tuple[ActRun, ...]:
        """Repeat the start, which does nothing where etcd runs. Its error names the node and the reason."""
        nodes, starts = NodeActivities(self.services), {each.share.node.name: each for each in task.starts}

        def start_member(name: str) -> Receipt:
            try:
                return nodes.start(starts[name])
            except (CommandFailed, DidNotConverge) as error:
                raise DidNotConverge(f"{name}: etcd has stopped, and does not start again: {error}") from error

        return tuple(act for receipt in run_for_each(starts, start_member).values() for act in receipt.ran)

    def _read_digest(self, step: ClusterStep, node_plan: NodePlan) -> str:
        data = node_plan.get_data_dir(step.task.operation)
        seen = self.services.hosts.at(node_plan.node, data.look(), step.ticket).look()
        return seen.texts.get(data.digest, "")

    def _read_status_digest(self, step: ClusterStep, name: str) -> str:
        """Replace the checksum of a node's staged database by its status."""
        node_plan = next(each for each in step.task.shares if each.node.name == name)
        data, tool = node_plan.get_data_dir(step.task.operation), node_plan.get_restore_tool_path(step.task.operation)
        host = self.services.hosts.at(node_plan.node, data.look(), step.ticket)
        command = build_digest_command(tool, f"{data.member}/snap/db", data.digest, is_examined=False)
        done = require_success(host.do((command,), step.tick))
        return (done.seen or host.look()).texts.get(data.digest, "")

    def _highest(self, step: ClusterStep) -> int:
        """Return the highest revision that any member reports."""
        seen = read_member_states(self.services.etcds, step.task.shares, step.ticket)
        return max((each.revision for _, each in seen if isinstance(each, EtcdStatus)), default=0)

    @contextmanager
    def _all(self, step: ClusterStep) -> Iterator[dict[str, EtcdClient]]:
        task, ticket = step.task, step.ticket
        with ExitStack() as stack:
            tunnels = {each.member: tunnel_or_connect(self.tunnels, each.node, each.target) for each in task.shares}
            dialled = run_for_each(tunnels, lambda name: stack.enter_context(tunnels[name]))
            yield {name: stack.enter_context(self.services.etcds.at(each, ticket)) for name, each in dialled.items()}


@dataclass(frozen=True)
class ClusterVerification:
    """Checks of a restored cluster, in the order of `verify`. After a failed check the later ones mean nothing."""

    step: ClusterStep
    etcds: Mapping[str, EtcdClient]
    end: Deadline

    @property
    def task(self) -> ClusterStepInput:
        return self.step.task

    @property
    def canary(self) -> str:
        return build_canary_key(self.task.operation)

    def verify(self) -> EtcdVerification:
        ids = {
            node_plan.member: compute_member_id(node_plan.peer_urls, self.task.token)
            for node_plan in self.task.shares
        }
        with AttemptThreads(1, "revision") as pool:
            served = pool.submit(try_asking, self._any().linearizable_revision)
            seen = self._retry(lambda: run_for_each(self.etcds, lambda name: self.etcds[name].look()))
        require_condition("this is not the restored cluster", find_wrong_identity(seen, ids))
        armed = any(etcd.alarms for etcd in seen.values())
        disarmed = self._any().disarm() if armed else ()
        with AttemptThreads(1, "keys") as pool:
            counting = pool.submit(self._check_keys, self._choose_count_revision(served.result()))
            if self.task.mark:
                counting.result()  # the mark compacts the counted revision
                self._pass_mark()
            writes = run_for_each(self.etcds, self._write)
        uncounted = counting.result()
        (first, written), last_writer = min(writes.values()), max(writes, key=writes.__getitem__)
        require_condition("the revision is too low", find_wrong_revision(self.task.lowest_revision, first))
        # Every member has applied its own write, and so the first one.
        compared = order_leader_last(seen) if len(seen) > 1 else ()
        _, hashes = run_both(lambda: self._read_back(last_writer), lambda: self._hashes(compared, first))
        require_condition("the members differ", find_hash_mismatch(hashes) if hashes else "")
        run_for_each(self.etcds, lambda name: self.etcds[name].delete(self.canary))
        if self.task.api_urls and self._any().get(BINDING_KEY.decode()):  # the backup is from during an undelete
            self._any().delete(BINDING_KEY.decode())
        return EtcdVerification(
            cluster_id=next(iter(seen.values())).cluster_id,
            served_revision=first,
            first_write=written,
            disarmed=", ".join(disarmed),
            hash_kv=next((each.hash for each in hashes.values()), None),
            uncounted=uncounted or None,
        )

    @property
    def has_writers(self) -> bool:
        """Tell whether a control plane has started together with etcd, and writes during these checks."""
        return any(node_plan.etcd.runs_control_plane for node_plan in self.task.shares)

    def _check_keys(self, restored: int) -> str:
        """Compare the numbers of keys with the snapshot's. Return why they cannot be counted any more, or "".

        An API server compacts the restored revision some minutes after its start, so during a long hold.
        """
        try:
            keys = run_for_each(self.task.snapshot.keys, lambda prefix: self._count(prefix, restored))
        except Failed as error:
            if self.has_writers and error.compacted:
                return f"the API server had compacted revision {restored} by then"
            raise
        require_condition("keys are missing", find_missing_keys(self.task.snapshot.keys, keys))
        return ""

    def _retry[T](self, ask: Callable[[], T]) -> T:
        """Repeat the request, because a cluster may have no leader yet.

        A silent etcd soon ends this round of checks: after a reboot, its tunnel would stay dead.
        """
        deadline = self.step.start_deadline(min(self.end.left_s, RECONNECT_S))
        return deadline.retry(ask, POLL_S, lambda error: isinstance(error, Unreachable), "waiting for etcd to answer")

    def _any(self) -> EtcdClient:
        return next(iter(self.etcds.values()))

    def _choose_count_revision(self, served: int | NoAnswer) -> int:
        """Return the revision at which keys are counted: the restored one, so that later writes do not count.

        A keyspace without any write has no revision to which the bump could be added, and serves one less. Above the
        mark an earlier attempt has compacted; then count the present keys without the canary.
        """
        if isinstance(served, NoAnswer):
            served = self._retry(self._any().linearizable_revision)
        if 0 < self.task.mark < served:
            return self._retry(lambda: self._any().delete(self.canary))
        return min(self.task.snapshot.revision + self.task.bump, served)

    def _count(self, prefix: str, revision: int) -> int:
        return self._retry(lambda: self._any().count(prefix, revision))

    def _pass_mark(self) -> None:
        """Advance the revision above the mark and compact, like a bump with `--mark-compacted`.

        No revision is served twice, and old watches end with an error.
        """
        etcd = self._any()
        passed = self._retry(lambda: etcd.advance(self.canary, self.task.mark, self._tick))
        self._retry(lambda: etcd.compact(passed))

    def _tick(self, said: str) -> None:
        if self.end.is_over:
            raise DidNotConverge(f"the time limit of this step was reached at {said}; a retry continues from there")
        self.step.tick(said)

    def _write(self, name: str) -> tuple[int, float]:
        """Put a key through a member; return the revision and the time.

        The key stays until the hashes are compared. Without any key etcd also hashes what a compaction has yet to
        remove, and members differ in that (seen on 3.4.23).
        """
        revision = self._retry(partial(self.etcds[name].put, self.canary, name.encode()))
        return revision, self.step.clock.time()

    def _read_back(self, last_writer: str) -> None:
        for name, value in run_for_each(self.etcds, lambda name: self.etcds[name].get(self.canary)).items():
            if value != last_writer.encode():
                raise Failed(f"a read through {name} did not return the value that was written last")

    def _hashes(self, order: tuple[str, ...], revision: int) -> dict[str, HashKV]:
        """Request the hashes at once if clients are blocked, else in turn: each blocks its member's writes."""
        self.step.tick("comparing hashes")
        shut = all(node_plan.clients.firewall for node_plan in self.task.shares)
        with AttemptThreads(len(self.etcds) if shut else 1, "hash") as pool:
            asked = {name: pool.submit(self.etcds[name].hash_kv, revision) for name in order}
        return {name: replace(each.result(), revision=revision) for name, each in asked.items()}


def run_for_each[T](names: Iterable[str], ask: Callable[[str], T]) -> dict[str, T]:
    """Ask all at the same time, because every round trip is part of the outage. The first error is raised."""
    with AttemptThreads(PARALLEL, "verify") as pool:
        answers = {name: pool.submit(ask, name) for name in names}
    return {name: each.result() for name, each in answers.items()}


def read_member_states(
    etcds: AuditedEtcds, node_plans: tuple[NodePlan, ...], ticket: Ticket
) -> tuple[tuple[NodePlan, EtcdStatus | QuorateError], ...]:
    """Return the status or the error of every member; all are asked at the same time."""

    def look(node_plan: NodePlan) -> EtcdStatus | QuorateError:
        try:
            with etcds.at(node_plan.target, ticket) as etcd:
                return etcd.look()
        except QuorateError as error:
            return error

    with AttemptThreads(len(node_plans)) as pool:
        return tuple(zip(node_plans, pool.map(look, node_plans), strict=True))


def require_condition(what: str, wrong: str) -> None:
    """Raise Failed with the observed defect, if there is one."""
    if wrong:
        raise Failed(f"{what}: {wrong}")
