"""Replace one member of a cluster. Each step first finds out what an earlier attempt has done."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from temporalio import activity

from activities.engine.services import Services
from activities.restore.cluster_verification import read_member_states
from activities.restore.node_activities import build_node_ticket
from activities.restore.quorum_watch import QuorumWatch
from quorate.converge import Receipt
from quorate.engine.approved_plan import MemberReplacement, NodePlan
from quorate.engine.member_scans import UNCOMPARED, is_scan_unnoticed
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.step_results import MemberChange
from quorate.errors import Denied, Failed, Missing, Refusal, Unreachable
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
from quorate.etcd.own_keys import build_canary_key
from quorate.ports import EtcdClient
from quorate.text.actor_names import is_automatic

POLL_S = 0.5


@dataclass(frozen=True)
class MemberReplacementActivities:
    services: Services

    @activity.defn(name="members.weigh", no_thread_cancel_exception=True)
    def weigh(self, task: ClusterStepInput) -> Receipt:
        """Check that the others serve while the member is fenced, and will do so without it.

        Otherwise everything is undone.
        """
        return self._insisting(task, lambda: self._check_quorum_without_member(task))

    @activity.defn(name="members.remove", no_thread_cancel_exception=True)
    def remove(self, task: ClusterStepInput) -> Receipt:
        return self._insisting(task, lambda: self._remove_member(task))

    @activity.defn(name="members.add", no_thread_cancel_exception=True)
    def add(self, task: ClusterStepInput) -> Receipt:
        """Add the member. Retry, because etcd first requires some seconds with all members healthy."""
        return self._insisting(task, lambda: self._add_learner(task))

    @activity.defn(name="members.promote", no_thread_cancel_exception=True)
    def promote(self, task: ClusterStepInput) -> Receipt:
        """Promote the learner. Retry, because it has to catch up first."""
        return self._insisting(task, lambda: self._promote_learner(task))

    @activity.defn(name="members.drop_learner", no_thread_cancel_exception=True)
    def drop_learner(self, task: ClusterStepInput) -> Receipt:
        """Remove the new member unless it votes. The result has the id of one that votes."""
        return self._insisting(task, lambda: self._remove_learner(task))

    @activity.defn(name="members.await_vote", no_thread_cancel_exception=True)
    def await_vote(self, task: ClusterStepInput) -> Receipt:
        """Wait until a server has added its member, and the distribution has promoted it."""
        return self._insisting(task, lambda: self._find_voter(task))

    @activity.defn(name="members.agree", no_thread_cancel_exception=True)
    def agree(self, task: ClusterStepInput) -> Receipt:
        """Verify that the cluster has exactly these members, all with a vote, one hash, and a write through each."""
        return self._insisting(task, lambda: self._verify_members(task))

    def _check_quorum_without_member(self, task: ClusterStepInput) -> MemberChange:
        seen = self._others(task)
        left = count_votes_without(get_member_list(seen), get_replaced(task).former, seen)
        if not left.holds:
            raise Unreachable(f"without {get_replaced(task).member} the quorum would be lost: {left}")
        return MemberChange(votes=str(left))

    def _remove_member(self, task: ClusterStepInput) -> MemberChange:
        """Remove the member. If it is missing, an earlier attempt without an answer has removed it.

        The votes are counted again, because a hold or an adoption may lie between this step and `weigh`.
        """
        former = get_replaced(task).former
        with self._other(task) as etcd:
            if any(row.id == former for row in etcd.look().members):
                self._check_quorum_without_member(task)
                with suppress(Missing):
                    etcd.remove(former)
        return MemberChange(removed=former)

    def _add_learner(self, task: ClusterStepInput) -> MemberChange:
        """Add the member, unless its URLs and a new id show that an earlier attempt has added it."""
        with self._other(task) as etcd:
            require_removal(get_replaced(task), etcd)
            there = self._newcomer(task, etcd)
            return MemberChange(member_id=there.id if there else etcd.add_learner(find_replaced_node(task).peer_urls))

    def _promote_learner(self, task: ClusterStepInput) -> MemberChange:
        with self._other(task) as etcd:
            require_removal(get_replaced(task), etcd)
            there = self._newcomer(task, etcd)
            if there is None:
                raise Failed(f"the cluster has no member with the peer URLs of {get_replaced(task).member}")
            if there.learner:
                self.services.tick("the learner catches up")
                etcd.promote(there.id)
        return MemberChange(member_id=there.id)

    def _remove_learner(self, task: ClusterStepInput) -> MemberChange:
        with self._other(task) as etcd:
            etcd.linearizable_revision()  # the list then has every change, also one whose answer was lost
            there = self._newcomer(task, etcd)
            if there and not there.learner:
                return MemberChange(member_id=there.id)
            if there:
                etcd.remove(there.id)
        return MemberChange(removed=there.id if there else None)

    def _find_voter(self, task: ClusterStepInput) -> MemberChange:
        name, process = get_replaced(task).member, find_replaced_node(task).etcd
        with self._other(task) as etcd:
            row = self._newcomer(task, etcd)
        if row is None or row.learner:
            state = "is still a learner" if row else "has not joined"
            raise Failed(f"{name} {state}; its log says why: `{process.format_log_command()}`")
        return MemberChange(member_id=row.id)

    def _verify_members(self, task: ClusterStepInput) -> MemberChange:
        serving = task.detail.serving if task.replaced else ()
        node_plans = tuple(each for each in task.shares if not serving or each.member in serving)
        seen, silent = self._look(task, node_plans)
        if silent:
            raise Unreachable(silent)
        former = task.replaced.former if task.replaced else ""
        if wrong := find_membership_problem(seen, former, has_silent=bool(serving)):
            raise Failed(f"this is not the expected cluster: {wrong}")
        is_spared = task.replaced and is_automatic(task.actor) and not is_scan_unnoticed(seen.values())
        hashes = {} if is_spared else self._hashes(task, seen)
        if hashes and (wrong := find_hash_mismatch(hashes)):
            raise Failed(f"the members differ: {wrong}")
        cleared = self._disarm_former_alarms(task, seen, is_compared=bool(hashes)) if task.replaced else ""
        is_full = set(list_nospace_members(seen)) - {former, UNKNOWN_MEMBER_ID}  # then etcd refuses every write
        for node_plan in () if is_full else node_plans:
            self._write_canary(task, node_plan)
        member_id = seen[task.replaced.member].member_id if task.replaced else None
        if is_spared:
            return MemberChange(member_id=member_id, uncompared=UNCOMPARED, cleared=cleared)
        return MemberChange(member_id=member_id, hash_kv=next(iter(hashes.values())).hash, cleared=cleared)

    def _hashes(self, task: ClusterStepInput, seen: dict[str, EtcdStatus]) -> dict[str, HashKV]:
        """Request hashes at a common revision, one after another, because each blocks its member's writes."""
        revision, targets = min(each.revision for each in seen.values()), {s.member: s.target for s in task.shares}
        hashes = {}
        for name in order_leader_last(seen):
            self.services.tick(f"comparing {name}")
            with self.services.etcds.at(targets[name], build_node_ticket(task)) as etcd:
                hashes[name] = etcd.hash_kv(revision)
        return hashes

    def _disarm_former_alarms(self, task: ClusterStepInput, seen: dict[str, EtcdStatus], *, is_compared: bool) -> str:
        """Disarm the alarms of the removed member, because etcd never does, and CORRUPT if the hashes refute it."""
        silent = {row.id for row in get_member_list(seen)} - {each.member_id for each in seen.values()}
        outdated = sorted(
            (member, kind)
            for member, kind in {alarm for each in seen.values() for alarm in each.alarms}
            if member in {get_replaced(task).former, UNKNOWN_MEMBER_ID}
            or (kind == "CORRUPT" and is_compared and member not in silent)
        )
        if not outdated:
            return ""
        if any(kind == "CORRUPT" for _, kind in outdated):  # see `disarm_leftover_alarm`
            outdated += ((each, NOSPACE_ALARM) for each in list_nospace_members(seen))
        with self._other(task) as etcd:
            return ", ".join(each for member, kind in outdated for each in etcd.disarm((member,), kind))

    def _write_canary(self, task: ClusterStepInput, node_plan: NodePlan) -> None:
        canary = build_canary_key(task.operation)
        with self.services.etcds.at(node_plan.target, build_node_ticket(task)) as etcd:
            etcd.put(canary, node_plan.member.encode())
            if etcd.get(canary) != node_plan.member.encode():
                raise Failed(f"a read through {node_plan.member} did not return the value written through it")
            etcd.delete(canary)

    def _newcomer(self, task: ClusterStepInput, etcd: EtcdClient) -> ListedMember | None:
        return find_new_member(etcd.look().members, find_replaced_node(task).peer_urls, get_replaced(task).former)

    def _others(self, task: ClusterStepInput) -> dict[str, EtcdStatus]:
        return self._look(task, tuple(each for each in task.shares if each.member != get_replaced(task).member))[0]

    def _look(self, task: ClusterStepInput, node_plans: tuple[NodePlan, ...]) -> tuple[dict[str, EtcdStatus], str]:
        """Return the members that answer, and the errors of the others."""
        found = read_member_states(self.services.etcds, node_plans, build_node_ticket(task))
        silent = "; ".join(
            f"{node_plan.member}: {each}" for node_plan, each in found if not isinstance(each, EtcdStatus)
        )
        return {node_plan.member: each for node_plan, each in found if isinstance(each, EtcdStatus)}, silent

    @contextmanager
    def _other(self, task: ClusterStepInput) -> Iterator[EtcdClient]:
        """Connect to another member than the replaced one. The leader comes first, because its data is the latest."""
        seen = self._others(task)
        best = max(seen, key=lambda name: (seen[name].leads, bool(seen[name].leader), name), default="")
        if not best:
            raise Unreachable("no other member answers")
        target = next(node_plan.target for node_plan in task.shares if node_plan.member == best)
        with self.services.etcds.at(target, build_node_ticket(task)) as etcd:
            yield etcd

    def _insisting(self, task: ClusterStepInput, ask: Callable[[], MemberChange]) -> Receipt:
        """Repeat the request until it succeeds: an election or a learner that catches up is no failure yet."""
        started, began = self.services.clock.time(), self.services.clock.monotonic()
        watch = QuorumWatch(self.services, task.voters, build_node_ticket(task))
        while True:
            try:
                facts = ask().encode()
            except Denied:
                raise
            except (Failed, Unreachable) as error:
                if self.services.clock.monotonic() - began >= task.patience_s:
                    raise
                watch.tick(str(error))
                self.services.clock.sleep(POLL_S)
            else:
                return Receipt(started=started, duration_s=self.services.clock.monotonic() - began, facts=facts)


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
