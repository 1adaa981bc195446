"""What the plans of all work on one member after another share: common steps, each node's part, the frame."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from quorate.backup.request import BackupRequest
from quorate.engine.approved_plan import NodePlan, Step, StepDetail, assign_step
from quorate.engine.gates import GateRule, Override
from quorate.engine.plan import Gate, Plan, split_gates
from quorate.engine.step_input import ClusterStepInput
from quorate.etcd.members import EtcdTarget
from quorate.inventory.distributions import API_PORT
from quorate.inventory.machines import ApiServer, Component, Member
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM
from quorate.node.facts.running_services import NODE_GRACE_S
from quorate.node.firewall.client_firewall import ClientFirewall
from quorate.node.supervision.supervised_processes import SupervisedProcess, get_etcd_process, get_process
from quorate.node.supervision.systemd import SystemdUnit
from quorate.remote.command import build_node
from quorate.restore.freeze import build_fence_plan, require_unclaimed
from quorate.restore.node_plans import build_component, build_node_plan
from quorate.restore.runbook import CLAIM_STEP, READY_STEP, RELEASE_STEP
from quorate.rolling.api_servers import ApiProcess, find_owners, list_api_processes, plan_servers_edit
from quorate.rolling.rolling_gates import RollingContext

BACKUP_STEP = Step("backup", "Back up the cluster", "backup", "cluster", patience_s=3600, expected_s=10)
LAST_BACKUP_STEP = replace(BACKUP_STEP, key="backup-again", title="Back up the changed cluster")
COMPARE_STEP = Step(
    "verify", "Verify the members", "members.compare", "cluster", patience_s=300, expected_s=2, may_skip=True
)
RESTART_STEP = Step(
    "restart",
    "Restart etcd",
    "members.restart",
    "cluster",
    undo="members.restart_back",
    patience_s=300,
    expected_s=20,
)
API_STEP = replace(RESTART_STEP, key="api", title="Restart the API server with the new member list", may_skip=True)
RECORD_STEP = Step(
    "record",
    "Update kubeadm's configuration",
    "kubeadm.record",
    "cluster",
    commits=True,
    may_skip=True,
)
FIRST_STEPS = (CLAIM_STEP, BACKUP_STEP)
LAST_STEPS = (COMPARE_STEP, READY_STEP, LAST_BACKUP_STEP, RELEASE_STEP)


def build_api_step(case: RollingContext, api: ApiProcess, servers: tuple[str, ...], serving: tuple[str, ...]) -> Step:
    edit = plan_servers_edit(case, api, servers)
    return assign_step(API_STEP, api.node, StepDetail(serving, restarts=(API_SERVER_PROGRAM,), edit=edit))


def build_rolling_plan(
    case: RollingContext,
    runbook: str,
    gates: Iterable[Gate],
    steps: Iterable[Step],
    node_plans: Iterable[NodePlan],
    *,
    before: StepDetail | None = None,
    after: tuple[str, ...] = (),
) -> Plan:
    """Put claim and backup before the steps, and the proofs after them; Busy if an operation has claimed a node.

    `before` and `after` say who serves at the beginning and at the end, if not the members that answer now.
    """
    require_unclaimed(case.request.cluster, case.seen)
    own = tuple(steps)
    refusals, overridden = split_gates((*gates, *SETTINGS_RULE.judge_case(own)), case.request.overrides)
    backs_up, last = all(gate.id != "no-backup" for gate in overridden), StepDetail(after or case.serving)
    framed = (
        CLAIM_STEP,
        *([replace(BACKUP_STEP, detail=before or StepDetail(case.serving))] if backs_up else []),
        *own,
        replace(COMPARE_STEP, detail=last),
        *([READY_STEP] if case.settings.kubernetes else []),
        *([replace(LAST_BACKUP_STEP, detail=last)] if backs_up else []),
        replace(RELEASE_STEP, commits=True),
    )
    whole = build_fence_plan(case.request, case.seen, runbook, (), tuple(node_plans), asks_api=True)
    return replace(
        whole,
        chosen=replace(whole.chosen, steps=framed),
        refusals=refusals,
        overridden=overridden,
        seen=(*whole.seen, *case.describe_uncompared()),
        changes=tuple(describe_edits(own)),
        losses=("no data", *describe_gaps(case, own)),
        size_bytes=max((each.db_bytes for each in case.up.values()), default=0),
        recent_backup=case.recent_backup.id if case.recent_backup else "",
    )


def check_settings_files(steps: tuple[Step, ...]) -> str:
    unknown = dict.fromkeys(
        f"--{flag} on {step.member}"
        for step in steps
        if step.member and step.detail and step.detail.edit and not step.detail.edit.files
        for flag, _ in step.detail.edit.flags
    )
    return f"no file was found that sets {', '.join(unknown)}" if unknown else ""


SETTINGS_RULE = GateRule("settings-unknown", check_settings_files, Override.NEVER)


def describe_edits(steps: tuple[Step, ...]) -> Iterator[str]:
    """Describe the last value of each flag that is changed."""
    last = {
        (
            step.member,
            flag,
        ): f"{step.member}: --{flag}={value} in {', '.join(step.detail.edit.files) or 'no known file'}"
        for step in steps
        if step.detail and step.detail.edit
        for flag, value in step.detail.edit.flags
    }
    yield from last.values()


def describe_gaps(case: RollingContext, steps: tuple[Step, ...]) -> Iterator[str]:
    """Tell how long clients wait: those that may use every server, and those of each single one."""
    restarts = [(step.member, step.detail.restarts) for step in steps if step.detail]
    member_s = get_process(case.settings.etcd.process).restart_gap_s
    if any(ETCD_PROGRAM in roles for _, roles in restarts):
        others = "the others serve" if len(case.up) > 2 else "the cluster has no quorum"
        yield f"a member does not answer for about {member_s} s when it restarts; {others} meanwhile"
        if get_etcd_process(case.settings).runs_control_plane:
            yield "the API server of each node restarts with its member, and the pods keep running"
    for api in list_api_processes(case):
        needs = {(api.node, API_SERVER_PROGRAM): get_process(api.process).restart_gap_s}
        if len(owners := set(find_owners(api, case.members).values())) == 1:
            needs[owners.pop(), ETCD_PROGRAM] = member_s
        by_step = (sum(needs.get((name, role), 0) for role in roles) for name, roles in restarts)
        if gaps_s := list(filter(None, by_step)):
            times = "once" if len(gaps_s) == 1 else f"{len(gaps_s)} times"
            yield f"the API server on {api.node} takes no write for about {max(gaps_s)} s, {times}"
            if max(gaps_s) > NODE_GRACE_S:
                yield (
                    f"if the kubelet of {api.node} asks only that API server, as with kubeadm since 1.33, the pods "
                    f"there drop out of their Services after {NODE_GRACE_S} s, until it answers again"
                )


def build_member_plan(case: RollingContext, member: Member, *, with_control: bool = False) -> NodePlan:
    """Plan a member's node. It is claimed, and no client is kept out of it."""
    made = build_node_plan(case.request, member, case.seen)
    control = tuple(build_process(case, member.name, each) for each in case.settings.control_plane if with_control)
    clients = replace(made.clients, firewall=False)
    return replace(made, control=control, clients=clients, image="", programs=(), pushed=None, inherits="")


def build_api_plan(case: RollingContext, server: ApiServer) -> NodePlan:
    """Plan a machine that has an API server and no member."""
    return NodePlan(
        node=build_node(case.request.cluster, case.settings, server),
        machine=case.get_node(server.name).machine,
        member=server.name,
        peer_urls=(),
        target=EtcdTarget(server.name, ""),
        etcd=SystemdUnit(ETCD_PROGRAM, "etcd.service", before="inactive"),
        control=(build_process(case, server.name, server),),
        clients=ClientFirewall("etcd.service", (), firewall=False),
        data_dir="",
        owner="",
        mode="",
        tool="",
    )


def list_node_plans(case: RollingContext, members: Iterable[Member]) -> tuple[NodePlan, ...]:
    """Plan the nodes of these members and of the API servers, as far as they answer."""
    there = case.seen.reachable
    return (
        *(build_member_plan(case, each, with_control=True) for each in members if each.name in there),
        *(build_api_plan(case, each) for each in case.settings.api_servers if each.name in there),
    )


def build_process(case: RollingContext, name: str, component: Component) -> SupervisedProcess:
    """Build a process of the control plane. The inventory's URLs may have the port of a load balancer."""
    made = build_component(case.settings, component, case.get_node(name), quorum=True)
    port = case.get_unit(name, component.process).flags.get("secure-port", "")
    if port.isdigit():
        return replace(made, ports=(int(port),))
    return replace(made, ports=(API_PORT,)) if component.role == API_SERVER_PROGRAM else made


def narrow_backup(request: BackupRequest, task: ClusterStepInput) -> BackupRequest:
    """Back up the members that serve at this step: the inventory may list others."""
    node_plans = [each for each in task.with_former_address().shares if each.member in task.detail.serving]
    if not node_plans:
        return request
    return replace(
        request,
        targets=tuple(each.target for each in node_plans),
        nodes=tuple(each.node for each in node_plans if each.node.host),
    )
