"""Replace one member of a cluster. Each step first finds out what an earlier attempt has done."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial, wraps
from urllib.parse import urlsplit

from activities.engine.deadlines import start_deadline
from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, Facts, NodeStep, StepActivities, define_step
from activities.restore.cluster_verification import read_member_states
from activities.restore.quorum_watch import QuorumWatch
from quorate.common.actor_names import is_automatic
from quorate.common.converge import Decide, Receipt
from quorate.common.errors import Denied, Failed, Missing, QuorateError, Refusal, Unreachable
from quorate.engine.approved_plan import MemberReplacement, NodePlan
from quorate.engine.gates import UNCOMPARED, is_scan_unnoticed
from quorate.engine.step_input import ClusterStepInput, NodeStepInput
from quorate.engine.step_results import MemberChange
from quorate.etcd.consistency_checks import find_hash_mismatch
from quorate.etcd.defragmentation import NOSPACE_ALARM, list_nospace_members
from quorate.etcd.members import EtcdStatus, HashKV, ListedMember
from quorate.etcd.membership import (
    UNKNOWN_MEMBER_ID,
    count_votes_without,
    find_membership_problem,
    find_new_member,
    get_member_list,
    order_leader_last,
)
from quorate.etcd.routine_keys import build_canary_key
from quorate.node.data.directory_swap import DirectoryOwnership
from quorate.node.distributions.rejoin import find_join_url_problem, format_dial_address
from quorate.node.distributions.server_state import read_server_state
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.join.member_join import MemberRejoin
from quorate.ports import EtcdClient
from quorate.remote.command import Command

POLL_S = 0.5


def retry_step[A: StepActivities](
    work: Callable[[A, ClusterStep], MemberChange],
) -> Callable[[A, ClusterStep], Facts]:
    """Repeat the step until it succeeds: an election or a learner that catches up is no failure yet."""

    def may_pass(error: QuorateError) -> bool:
        return isinstance(error, Failed | Unreachable) and not isinstance(error, Denied)

    @wraps(work)
    def run_repeatedly(self: A, step: ClusterStep) -> Facts:
        watch = QuorumWatch(self.services, step.task.voters, step.ticket)
        deadline = start_deadline(step.clock, step.task.patience_s, watch.tick)
        return deadline.retry(lambda: work(self, step), POLL_S, may_pass).encode()

    return run_repeatedly


@dataclass(frozen=True)
class MemberReplacementActivities:
    services: Services

    @define_step("members.weigh")
    @retry_step
    def weigh(self, step: ClusterStep) -> MemberChange:
        """Check that the others serve while the member is fenced, and will do so without it.

        Otherwise everything is undone.
        """
        return self._check_quorum_without_member(step)

    @define_step("members.remove")
    @retry_step
    def remove(self, step: ClusterStep) -> MemberChange:
        """Remove the member. If it is missing, an earlier attempt without an answer has removed it.

        The votes are counted again, because a hold or an adoption may lie between this step and `weigh`.
        """
        former = get_replaced(step.task).former
        with self._other(step) as etcd:
            if any(row.id == former for row in etcd.look().members):
                self._check_quorum_without_member(step)
                with suppress(Missing):
                    etcd.remove(former)
        return MemberChange(removed=former)

    @define_step("members.add")
    @retry_step
    def add(self, step: ClusterStep) -> MemberChange:
        """Add the member, unless its URLs and a new id show that an earlier attempt has added it.

        etcd first requires some seconds with all members healthy.
        """
        with self._other(step) as etcd:
            require_removal(get_replaced(step.task), etcd)
            there = self._newcomer(step.task, etcd)
            return MemberChange(
                member_id=there.id if there else etcd.add_learner(find_replaced_node(step.task).peer_urls)
            )

    @define_step("members.promote")
    @retry_step
    def promote(self, step: ClusterStep) -> MemberChange:
        """Promote the learner, which has to catch up first."""
        with self._other(step) as etcd:
            require_removal(get_replaced(step.task), etcd)
            there = self._newcomer(step.task, etcd)
            if there is None:
                raise Failed(f"the cluster has no member with the peer URLs of {get_replaced(step.task).member}")
            if there.learner:
                step.tick("the learner catches up")
                etcd.promote(there.id)
        return MemberChange(member_id=there.id)

    @define_step("members.drop_learner")
    @retry_step
    def drop_learner(self, step: ClusterStep) -> MemberChange:
        """Remove the new member unless it votes. The result has the id of one that votes."""
        with self._other(step) as etcd:
            etcd.linearizable_revision()  # the list then has every change, also one whose answer was lost
            there = self._newcomer(step.task, etcd)
            if there and not there.learner:
                return MemberChange(member_id=there.id)
            if there:
                etcd.remove(there.id)
        return MemberChange(removed=there.id if there else None)

    @define_step("members.await_vote")
    @retry_step
    def await_vote(self, step: ClusterStep) -> MemberChange:
        """Wait until a server has added its member, and the distribution has promoted it."""
        name, process = get_replaced(step.task).member, find_replaced_node(step.task).etcd
        with self._other(step) as etcd:
            row = self._newcomer(step.task, etcd)
        if row is None or row.learner:
            state = "is still a learner" if row else "has not joined"
            raise Failed(f"{name} {state}; its log says why: `{process.format_log_command()}`")
        return MemberChange(member_id=row.id)

    @define_step("members.agree")
    @retry_step
    def agree(self, step: ClusterStep) -> MemberChange:
        """Verify that the cluster has exactly these members, all with a vote, one hash, and a write through each."""
        task = step.task
        serving = task.detail.serving if task.replaced else ()
        node_plans = tuple(each for each in task.shares if not serving or each.member in serving)
        seen, silent = self._look(step, node_plans)
        if silent:
            raise Unreachable(silent)
        former = task.replaced.former if task.replaced else ""
        if wrong := find_membership_problem(seen, former, has_silent=bool(serving)):
            raise Failed(f"this is not the expected cluster: {wrong}")
        is_spared = task.replaced and is_automatic(task.actor) and not is_scan_unnoticed(seen.values())
        hashes = {} if is_spared else self._hashes(step, seen)
        if hashes and (wrong := find_hash_mismatch(hashes)):
            raise Failed(f"the members differ: {wrong}")
        cleared = self._disarm_former_alarms(step, seen, is_compared=bool(hashes)) if task.replaced else ""
        is_full = set(list_nospace_members(seen)) - {former, UNKNOWN_MEMBER_ID}  # then etcd refuses every write
        for node_plan in () if is_full else node_plans:
            self._write_canary(step, node_plan)
        member_id = seen[task.replaced.member].member_id if task.replaced else None
        if is_spared:
            return MemberChange(member_id=member_id, uncompared=UNCOMPARED, cleared=cleared)
        return MemberChange(member_id=member_id, hash_kv=next(iter(hashes.values())).hash, cleared=cleared)

    def _check_quorum_without_member(self, step: ClusterStep) -> MemberChange:
        seen = self._others(step)
        left = count_votes_without(get_member_list(seen), get_replaced(step.task).former, seen)
        if not left.holds:
            raise Unreachable(f"without {get_replaced(step.task).member} the quorum would be lost: {left}")
        return MemberChange(votes=str(left))

    def _hashes(self, step: ClusterStep, seen: dict[str, EtcdStatus]) -> dict[str, HashKV]:
        """Request hashes at a common revision, one after another, because each blocks its member's writes."""
        revision, hashes = min(each.revision for each in seen.values()), {}
        for name in order_leader_last(seen):
            step.tick(f"comparing {name}")
            with self.services.etcds.at(step.task.get_node_plan(name).target, step.ticket) as etcd:
                hashes[name] = etcd.hash_kv(revision)
        return hashes

    def _disarm_former_alarms(self, step: ClusterStep, seen: dict[str, EtcdStatus], *, is_compared: bool) -> str:
        """Disarm the alarms of the removed member, because etcd never does, and CORRUPT if the hashes refute it."""
        silent = {row.id for row in get_member_list(seen)} - {each.member_id for each in seen.values()}
        outdated = sorted(
            (member, kind)
            for member, kind in {alarm for each in seen.values() for alarm in each.alarms}
            if member in {get_replaced(step.task).former, UNKNOWN_MEMBER_ID}
            or (kind == "CORRUPT" and is_compared and member not in silent)
        )
        if not outdated:
            return ""
        if any(kind == "CORRUPT" for _, kind in outdated):  # see `MaintenanceActivities.disarm_corrupt`
            outdated += ((each, NOSPACE_ALARM) for each in list_nospace_members(seen))
        with self._other(step) as etcd:
            return ", ".join(each for member, kind in outdated for each in etcd.disarm((member,), kind))

    def _write_canary(self, step: ClusterStep, node_plan: NodePlan) -> None:
        canary = build_canary_key(step.task.operation)
        with self.services.etcds.at(node_plan.target, step.ticket) as etcd:
            etcd.put(canary, node_plan.member.encode())
            if etcd.get(canary) != node_plan.member.encode():
                raise Failed(f"a read through {node_plan.member} did not return the value written through it")
            etcd.delete(canary)

    def _newcomer(self, task: ClusterStepInput, etcd: EtcdClient) -> ListedMember | None:
        return find_new_member(etcd.look().members, find_replaced_node(task).peer_urls, get_replaced(task).former)

    def _others(self, step: ClusterStep) -> dict[str, EtcdStatus]:
        replaced = get_replaced(step.task).member
        return self._look(step, tuple(each for each in step.task.shares if each.member != replaced))[0]

    def _look(self, step: ClusterStep, node_plans: tuple[NodePlan, ...]) -> tuple[dict[str, EtcdStatus], str]:
        """Return the members that answer, and the errors of the others."""
        found = read_member_states(self.services.etcds, node_plans, step.ticket)
        silent = "; ".join(
            f"{node_plan.member}: {each}" for node_plan, each in found if not isinstance(each, EtcdStatus)
        )
        return {node_plan.member: each for node_plan, each in found if isinstance(each, EtcdStatus)}, silent

    @contextmanager
    def _other(self, step: ClusterStep) -> Iterator[EtcdClient]:
        """Connect to another member than the replaced one. The leader comes first, because its data is the latest."""
        seen = self._others(step)
        best = max(seen, key=lambda name: (seen[name].leads, bool(seen[name].leader), name), default="")
        if not best:
            raise Unreachable("no other member answers")
        target = next(node_plan.target for node_plan in step.task.shares if node_plan.member == best)
        with self.services.etcds.at(target, step.ticket) as etcd:
            yield etcd


def require_removal(replaced: MemberReplacement, etcd: EtcdClient) -> None:
    """Refusal if the removed member is listed again, also after a read through the quorum. No retry helps then."""

    def is_listed() -> bool:
        return any(row.id == replaced.former for row in etcd.look().members)

    if is_listed() and etcd.linearizable_revision() and is_listed():
        raise Refusal(
            f"the removed member {replaced.member} is in the cluster again, so the data has gone back; "
            "abort this operation, and then run `quorate`"
        )


def get_replaced(task: ClusterStepInput) -> MemberReplacement:
    assert task.replaced, "this step exists only in a plan that replaces a member"
    return task.replaced


def find_replaced_node(task: ClusterStepInput) -> NodePlan:
    return next(each for each in task.shares if each.member == get_replaced(task).member)


# The steps on the node of a server that joins its cluster by itself.


@dataclass(frozen=True)
class MemberRejoinActivities:
    services: Services

    @define_step("nodes.prepare_rejoin")
    def prepare(self, step: NodeStep) -> Receipt:
        """Write the address to join. Then read the settings again, because other settings may overrule it."""
        receipt = self._converge(step, build_rejoin(step.task).prepare)
        hosts, node_plan = self.services.hosts, step.task.share
        distribution = node_plan.etcd.distribution
        assert distribution, "only the plan for a distribution has this step"
        read = partial(hosts.read_output, node_plan.node, ticket=step.ticket)
        url = read_server_state(read, node_plan.etcd.name, distribution.id).settings.get_value("server")
        own_hosts = (node_plan.node.host, *(urlsplit(each).hostname or "" for each in node_plan.peer_urls))
        problem = find_join_url_problem(url, own_hosts)
        if not problem:
            address = format_dial_address(url)
            state = hosts.survey(node_plan.node, Probe(dials=(address,))).dials.get(address, "untried")
            problem = "" if state in {"open", "untried"} else f"it cannot connect to {url} ({state})"
        if problem:
            raise Refusal(
                f"{node_plan.member} could not join the cluster: {problem}; no member was stopped or removed"
            )
        return receipt

    @define_step("nodes.undo_rejoin")
    def undo(self, step: NodeStep) -> Receipt:
        return self._converge(step, build_rejoin(step.task).undo)

    @define_step("nodes.finish_rejoin")
    def finish(self, step: NodeStep) -> Receipt:
        return self._converge(step, build_rejoin(step.task).remove_file)

    def _converge(self, step: NodeStep, decide: Decide[NodeState, Command]) -> Receipt:
        host = self.services.hosts.at(step.task.share.node, build_rejoin(step.task).look(), step.ticket)
        return step.converge_host(host, decide, step.task.patience_s).receipt


def build_rejoin(task: NodeStepInput) -> MemberRejoin:
    join_file = task.replaced.join_file if task.replaced else None
    assert join_file, "this step exists only in a plan in which a server rejoins"
    return MemberRejoin(join_file, task.data_dir, DirectoryOwnership(task.share.owner, task.share.mode))
