"""The runbook `scale`: add the members of the inventory that the cluster lacks, and remove those that are named.

Every new node is tried before the first joins. A member joins as a learner, and is proved before another one leaves.
API servers list it only once it votes, and stop listing one before it is removed. The first removal is the point of
no return.
"""

import shlex
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from itertools import zip_longest

from quorate.common.advice import advise
from quorate.common.errors import BadInput, Refusal
from quorate.engine.approved_plan import NodePlan, Step, StepDetail, assign_step
from quorate.engine.gates import list_gate_ids, list_gates
from quorate.engine.operation import OperationResult
from quorate.engine.plan import Plan
from quorate.engine.procedure import Procedure
from quorate.etcd.membership import VoteCount, count_votes
from quorate.inventory.machines import Member
from quorate.kubernetes.kubeadm import read_etcd_servers
from quorate.node.join.member_join import JoiningEtcd, build_joining_etcd
from quorate.node.programs.restore_tool import IMAGE_ETCD
from quorate.node.programs.temporary_etcd import choose_etcd_program
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.restore import runbook as restore
from quorate.restore.freeze import omit_apis_of
from quorate.restore.node_plans import equip_to_join
from quorate.restore.runbook import BAR_STEP, EQUIP_STEP, READY_STEP, UNBAR_STEP, UNEQUIP_STEP
from quorate.rolling.api_servers import ApiProcess, choose_servers
from quorate.rolling.membership_context import MembershipContext
from quorate.rolling.membership_gates import (
    DISK_RULE,
    MEMBERSHIP_GATES,
    describe_lost_etcds,
    describe_pods,
    get_membership_gates,
)
from quorate.rolling.rolling_plan import (
    API_STEP,
    COMPARE_STEP,
    FIRST_STEPS,
    LAST_STEPS,
    RECORD_STEP,
    build_api_step,
    build_rolling_plan,
    list_node_plans,
)
from quorate.runbooks.table import get_runbook

CHECK_STEP = Step(
    "check",
    "Test the etcd program, flags and certificates",
    "nodes.check",
    patience_s=120,
    expected_s=4,
)
DISK_STEP = Step("disk", "Measure the disk", "members.measure_disk", "cluster", patience_s=120, expected_s=12)
ADD_STEP = Step(
    "add",
    "Add the member as a learner",
    "members.add_learner",
    "cluster",
    undo="members.take_back",
    patience_s=180,
    expected_s=5,
)
JOIN_STEP = Step(
    "join",
    "Let the learner receive the data",
    "nodes.join",
    undo="nodes.unjoin",
    patience_s=1800,
    expected_s=5,
)
SWAP_STEP = Step("swap", "Put the data in place", "nodes.swap", undo="nodes.put_back")
START_STEP = Step(
    "start",
    "Start etcd on the node",
    "nodes.start",
    undo="nodes.fence",
    patience_s=180,
    expected_s=2,
)
# Its undo comes before that of the start: of two voters none may stop before it is removed.
PROMOTE_STEP = Step(
    "promote",
    "Promote the learner",
    "members.promote_learner",
    "cluster",
    undo="members.take_back",
    patience_s=600,
)
START_API_STEP = replace(
    START_STEP,
    key="start-api",
    title="Start the control plane on the node",
    roles="control-plane",
    expected_s=8,
)
KUBEADM_STEP = Step(
    "kubeadm",
    "Let kubeadm join the node",
    "kubeadm.join",
    "cluster",
    undo="kubeadm.reset",
    patience_s=1800,
    expected_s=60,
)
PROVE_STEP = Step(
    "prove",
    "Verify the new member",
    "members.prove",
    "cluster",
    patience_s=180,
    expected_s=5,
    may_skip=True,
)
STOP_API_STEP = Step(
    "stop-api",
    "Stop the control plane on the node",
    "nodes.fence",
    roles="control-plane",
    commits=True,
    may_skip=True,
)
REMOVE_STEP = Step(
    "remove",
    "Remove the member from the cluster",
    "members.retire",
    "cluster",
    patience_s=300,
    expected_s=12,
    commits=True,
)
RETIRE_STEP = Step("retire", "Stop the removed member for good", "nodes.fence", may_skip=True)
SCALE_STEPS = (
    *FIRST_STEPS,
    CHECK_STEP,
    DISK_STEP,
    ADD_STEP,
    JOIN_STEP,
    PROMOTE_STEP,
    PROVE_STEP,
    API_STEP,
    REMOVE_STEP,
    RETIRE_STEP,
    *LAST_STEPS,
)


def plan_scale(case: MembershipContext) -> Plan:
    """Plan the change; Refusal if the cluster has the members of the inventory already."""
    if case.seen.has_quorum and not (case.joining or case.leaving):
        names = ", ".join(sorted(row.name or row.id for row in case.rows))
        raise Refusal(
            f"nothing to do: the members are {names}. Add new ones to the inventory, or name some with --remove",
            next=advise("page", "scale"),
        )
    return plan_membership(case, RUNBOOK.name)


def plan_membership(case: MembershipContext, runbook: str) -> Plan:
    order = MembershipOrder(case, list(case.serving), {each.node: each for each in case.list_apis()})
    steps = tuple(order.list_steps())
    node_plans = (adjust_node_plan(case, each) for each in list_node_plans(case, (*case.final, *case.leaving)))
    whole = build_rolling_plan(
        case, runbook, list_gates(get_membership_gates(case), case), steps, node_plans, after=order.serving
    )
    gone = {*case.silent_members, *(each.name for each in case.leaving if each.host)}
    api_urls = omit_apis_of(case.settings, gone)
    new_names = {each.name for each in case.joining}  # that etcd does not run there is no fault
    needless = (COMPARE_STEP.key, READY_STEP.key) if case.is_cleanup else ()  # another fault could fail them
    return replace(
        whole,
        chosen=replace(
            whole.chosen,
            api_urls=api_urls,
            steps=tuple(each for each in whole.chosen.steps if each.key not in needless),
        ),
        seen=(*restore.describe_members(case.seen, without=new_names), *case.describe_uncompared()),
        leaves_fault=case.is_cleanup,
        changes=(*describe_members(case), *whole.changes),
        losses=(*whole.losses, *describe_losses(case)),
        quorum=(f"now: {count_votes(case.rows, case.up)}", *order.votes),
        afterwards=tuple(list_followups(case)),
    )


@dataclass
class MembershipOrder:
    """Orders the steps, and follows who votes and what each API server lists after each of them."""

    case: MembershipContext
    voters: list[str]
    apis: dict[str, ApiProcess]
    votes: list[str] = field(default_factory=list)

    @property
    def serving(self) -> tuple[str, ...]:
        return tuple(self.voters)

    def list_steps(self) -> Iterator[Step]:
        """Replace dead members first, then add and remove by turns, so that no step tolerates fewer failures."""
        case = self.case
        for member in case.joining:
            yield from self._try_node(member)
        alive = [each for each in case.leaving if each.name in case.up]
        for member in case.leaving:
            yield from () if member in alive else self._remove(member)
        for new, old in zip_longest(case.joining, self._schedule_removals(alive)):
            if new:
                yield from self._add(new)
            if old:
                complete = all(each.name in self.voters for each in case.joining)
                yield from self._follow(without=[each.name for each in alive if complete or each == old])
                yield from self._remove(old)
        if case.is_cleanup or (case.request.options.only_remove and not alive):
            return  # a remedy restarts no API server
        yield from self._follow(without=[])
        recorded = ApiProcess("", "", read_etcd_servers(case.kubeadm_config))
        if (urls := choose_servers(recorded, case.members, self.voters)) != recorded.servers:
            yield replace(RECORD_STEP, detail=StepDetail(self.serving, urls=urls))

    def _schedule_removals(self, alive: list[Member]) -> list[Member | None]:
        """Return the member that leaves after each join.

        All nodes join first if a new API server would otherwise start with a list of removed members only.
        """
        case = self.case
        by_turns = [*[None] * (len(case.leaving) - len(alive)), *alive]
        for turn, new in enumerate(case.joining):
            if any(case.list_stranded_apis(new, removed=[old for old in by_turns[:turn] if old])):
                return [*[None] * (len(case.joining) - 1), *alive]
        return by_turns

    def _gets_etcd(self, member: Member) -> bool:
        return get_etcd_process(self.case.settings).runs_from_image or self._build_joiner(member).binary == IMAGE_ETCD

    def _try_node(self, member: Member) -> Iterator[Step]:
        case, detail = self.case, StepDetail(self.serving)
        if not case.joins_by_kubeadm(member):
            detail = replace(detail, joiner=self._build_joiner(member))
            if self._gets_etcd(member):
                yield assign_step(EQUIP_STEP, member.name)
            yield assign_step(CHECK_STEP, member.name, detail)
        if DISK_RULE.id not in case.request.overrides:
            yield assign_step(DISK_STEP, member.name, detail)

    def _add(self, member: Member) -> Iterator[Step]:
        case, name, detail = self.case, member.name, StepDetail(self.serving)
        if case.joins_by_kubeadm(member):
            yield assign_step(KUBEADM_STEP, name, replace(detail, join=case.choose_join_settings(member)))
        else:
            yield assign_step(
                replace(BAR_STEP, title="Keep the member from starting"),
                name,
            )
            yield assign_step(ADD_STEP, name, detail)
            yield assign_step(JOIN_STEP, name, replace(detail, joiner=self._build_joiner(member)))
            yield assign_step(SWAP_STEP, name)
            yield assign_step(START_STEP, name)
            yield assign_step(PROMOTE_STEP, name, detail)
            if case.settings.control_plane:
                yield assign_step(START_API_STEP, name)
            yield assign_step(UNBAR_STEP, name)
            if self._gets_etcd(member):
                yield assign_step(UNEQUIP_STEP, name)
        accepted = tuple(each.key for each in case.list_differences(member))  # without an override the plan refuses
        yield assign_step(PROVE_STEP, name, replace(detail, accepted=accepted))
        self.voters.append(name)
        self.votes.append(f"with {name}: {VoteCount(len(self.voters), len(self.voters))}")

    def _remove(self, member: Member) -> Iterator[Step]:
        case, name, row = self.case, member.name, self.case.find_row(member)
        assert row, "only listed members leave"
        reachable = name in case.seen.reachable
        if reachable and name in self.apis:
            yield assign_step(STOP_API_STEP, name)
        yield assign_step(REMOVE_STEP, name, StepDetail(self.serving, member_id=row.id))
        if reachable and case.get_unit(name).load == "loaded":
            yield assign_step(RETIRE_STEP, name)
        self.voters = [each for each in self.voters if each != name]
        staying = case.staying_rows if case.is_cleanup else ()
        silent = sum(not each.learner and each.name not in case.up for each in staying)
        self.votes.append(f"without {name}: {VoteCount(len(self.voters) + silent, len(self.voters))}")

    def _follow(self, *, without: list[str]) -> Iterator[Step]:
        """Restart each API server that stays and has another list than that of the voters."""
        case, listed = self.case, [name for name in self.voters if name not in without]
        idle = {each.name for each in case.members if each.name not in self.voters or each in case.leaving}
        for name, api in self.apis.items():
            if name not in idle and (servers := choose_servers(api, case.members, listed)) != api.servers:
                self.apis[name] = replace(api, servers=servers)
                step = build_api_step(case, api, servers, self.serving)
                yield replace(step, key=f"{step.key}:{len(self.votes)}")

    def _build_joiner(self, member: Member) -> JoiningEtcd:
        """Build the etcd that joins the present voters. It has no program if none is known, which a gate reports."""
        case = self.case
        others = {each.name: each.peer_urls for each in case.members if each.name in self.voters}
        try:
            return build_joining_etcd(case.settings, member, case.get_node(member.name), others)
        except BadInput:
            return JoiningEtcd(case.settings.etcd.process, "", "", ())


def adjust_node_plan(case: MembershipContext, node_plan: NodePlan) -> NodePlan:
    """Expect nothing to run on a node that leaves, and give a new one without an installed etcd one to join with."""
    if node_plan.member in case.request.options.remove:
        control = tuple(replace(each, before="inactive") for each in node_plan.control)
        return replace(node_plan, etcd=replace(node_plan.etcd, before="inactive"), control=control)
    if node_plan.member in case.forecasts:
        return node_plan
    node = case.get_node(node_plan.member)
    needs_etcd = node_plan.member not in case.up and choose_etcd_program(case.settings, node) == IMAGE_ETCD
    return equip_to_join(case.settings, node, node_plan, needs_etcd=needs_etcd)


def describe_members(case: MembershipContext) -> Iterator[str]:
    for each in case.joining:
        zone = f" in zone {case.get_zone(each)}" if case.get_zone(each) else ""
        yield f"{each.name} ({each.host}) joins{zone}"
        if case.joins_by_kubeadm(each):
            yield f"{each.name} gets the settings of the present nodes: {case.choose_join_settings(each).describe()}"
    for each in case.leaving:
        if (row := case.find_row(each)) and not row.name:
            yield f"{each.name} ({','.join(row.peer_urls)}), which has never started, is removed"
        else:
            yield f"{each.name} ({each.host}) leaves; its data stays in {case.settings.etcd.data_dir}"


def describe_losses(case: MembershipContext) -> Iterator[str]:
    for each in case.joining:
        yield from (difference.text for difference in case.list_differences(each))
    yield from describe_lost_etcds(case, case.leaving)
    for name, pods in case.dependent_pods.items():
        if pods is None:
            yield f"the pods on {name} are unknown; they drop out of their Services when its API server stops"
        elif pods:
            yield f"{describe_pods(pods)} on {name} drop out of their Services until Kubernetes evicts them"


def list_followups(case: MembershipContext) -> Iterator[str]:
    settings = case.settings
    for each in case.joining:
        units = (settings.etcd.process, *(part.process for part in settings.control_plane))
        if disabled := [unit for unit in units if case.get_unit(each.name, unit).file_state == "disabled"]:
            yield f"on {each.name}, so that it starts after a reboot: systemctl enable {' '.join(disabled)}"
    for lost in describe_lost_etcds(case, case.leaving):
        yield f"{lost}: move that etcd and change the flag before you retire the machine"
    for each in case.leaving:
        yield from describe_retirement(case, each) if each.host and (row := case.find_row(each)) and row.name else ()
    if case.endpoint_pods and (
        lacking := [each.name for each in case.joining if each.name not in case.endpoint_pods]
    ):
        holder = min(case.endpoint_pods, key=lambda name: name in case.request.options.remove)
        yield (
            f"no pod of the virtual IP runs on {', '.join(lacking)}: copy {', '.join(case.endpoint_pods[holder])} "
            f"from {holder} to each of them, after the files that these pods mount"
        )
    if case.is_cleanup:
        return
    if settings.control_plane:
        yield "update the load balancer or DNS name of the API servers"
    elif settings.kubernetes and not settings.api_servers:
        urls = ",".join(each.client_urls[0] for each in case.final)
        yield f"restart one API server after another with --etcd-servers={urls}"


def describe_retirement(case: MembershipContext, member: Member) -> Iterator[str]:
    if member.name not in case.seen.reachable:
        yield f"{member.name} could not be reached: switch off its machine, or disable etcd there"
    if pods := case.endpoint_pods.get(member.name):
        yield (
            f"before you retire {member.name}, run `rm {shlex.join(pods)}` there, and wait until `ip address` does "
            "not show the virtual IP: if its pods are killed, the address stays on a machine that serves nothing"
        )
    if get_etcd_process(case.settings).may_be_from_kubeadm and case.settings.control_plane:
        node = case.find_kube_node(member)
        yield (
            f"to retire the machine of {member.name}: `kubectl delete node {node.name if node else member.name}`, "
            "and `kubeadm reset` there"
        )


RUNBOOK = get_runbook("scale")
PROCEDURE = Procedure(
    steps=SCALE_STEPS, result=OperationResult, gates=(*list_gate_ids(MEMBERSHIP_GATES), DISK_RULE.id), plan=plan_scale
)
