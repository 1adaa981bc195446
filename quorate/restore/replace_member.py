"""The runbook `replace-member`: remove one member of a working cluster and let it rejoin empty, first as a learner.

The member is removed only after the others are seen to hold the quorum without it. The removal is the point of no
return: a removed id never comes back, so only a new member can take its place.

A server of a distribution adds its member and gets its vote by itself. There Quorate only watches the join.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from quorate.cluster.data_source import HashesByMember
from quorate.cluster.lost_data import describe_lone_loss, list_lone_servers
from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.common.errors import BadInput, NoAnswer
from quorate.engine.approved_plan import ApprovedPlan, MemberReplacement, NodePlan, Step, StepDetail
from quorate.engine.gates import list_gates
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.options import ReplacementOptions
from quorate.engine.plan import Plan, split_gates
from quorate.engine.procedure import Procedure
from quorate.etcd.consistency_checks import describe_hashes, find_differing_members
from quorate.etcd.membership import VoteCount, count_votes, find_member_row
from quorate.inventory.machines import Member
from quorate.node.distributions.rejoin import build_join_file, list_rejoin_changes, list_rejoin_followups
from quorate.node.distributions.server_state import ServerState
from quorate.node.facts.probe import NodeState
from quorate.node.firewall.block_removed import (
    BlockedAddresses,
    has_block_rule,
    list_blocked_addresses,
    list_member_addresses,
)
from quorate.node.join.member_join import JoiningEtcd
from quorate.node.programs.restore_tool import IMAGE_ETCD
from quorate.node.supervision.static_pod import STOPPED_STATES
from quorate.node.supervision.supervised_processes import SupervisedProcess, get_etcd_process
from quorate.remote.command import format_root_shell
from quorate.restore.distributions import UNTRIED_GATE
from quorate.restore.freeze import omit_apis_of, require_unclaimed
from quorate.restore.lay import has_no_data
from quorate.restore.node_plans import build_node_plan, equip_to_join
from quorate.restore.replace_gates import (
    REPLACE_GATE_IDS,
    REPLACE_GATES,
    ReplaceContext,
    build_replacement_etcd,
)
from quorate.restore.runbook import (
    BAR_STEP,
    CLAIM_STEP,
    EQUIP_STEP,
    FENCE_API_STEP,
    FENCE_STEP,
    READY_STEP,
    RELEASE_STEP,
    UNBLOCK_STEP,
    UNEQUIP_STEP,
    describe_members,
    insert_after,
    insert_before,
    list_etcd_ports,
)
from quorate.runbooks.table import get_runbook

REPLACE_STEPS = (
    CLAIM_STEP,
    Step(
        "check",
        "Check that a new member can start on the node",
        "nodes.check",
        "member",
        patience_s=60,
        expected_s=2,
    ),
    replace(
        BAR_STEP,
        title="Keep the member from starting",
        place="member",
    ),
    replace(FENCE_STEP, title="Stop the member", place="member"),
    Step(
        "weigh",
        "Check that the other members keep the quorum",
        "members.weigh",
        "cluster",
        patience_s=30,
    ),
    Step(
        "remove",
        "Remove the member from the cluster",
        "members.remove",
        "cluster",
        patience_s=60,
        commits=True,
    ),
    Step("add", "Add the member as a learner", "members.add", "cluster", patience_s=120, expected_s=2),
    Step(
        "join",
        "Let the learner join with an empty directory",
        "nodes.join",
        "member",
        patience_s=1800,
        expected_s=5,
    ),
    Step("swap", "Swap the data directories", "nodes.swap", "member", patience_s=30),
    Step("start", "Start etcd on the node", "nodes.start", "member", patience_s=180, expected_s=2),
    Step(
        "promote",
        "Promote the learner when it has caught up",
        "members.promote",
        "cluster",
        patience_s=900,
    ),
    Step("verify", "Verify the members", "members.agree", "cluster", patience_s=120, expected_s=2),
    Step(
        "unbar",
        "Allow normal starts again",
        "nodes.unbar",
        "member",
        patience_s=30,
    ),
    RELEASE_STEP,
)
REJOIN_STEPS = (
    CLAIM_STEP,
    # The bar comes first: a server that restarts in a loop would join as soon as it has the address.
    replace(BAR_STEP, title="Keep the server from starting", place="member"),
    Step(
        "prepare",
        "Give the server an address to join",
        "nodes.prepare_rejoin",
        "member",
        undo="nodes.undo_rejoin",
        expected_s=2,
    ),
    replace(FENCE_STEP, title="Stop the server; its pods keep running", place="member"),
    *(step for step in REPLACE_STEPS if step.key in {"weigh", "remove"}),
    Step("swap", "Keep the data, and put an empty directory in its place", "nodes.swap", "member", patience_s=30),
    Step("start", "Start the server", "nodes.start", "member", patience_s=300, expected_s=15),
    Step(
        "vote",
        "Wait until the server has joined and votes",
        "members.await_vote",
        "cluster",
        patience_s=1800,
        expected_s=15,
    ),
    *(step for step in REPLACE_STEPS if step.key == "verify"),
    replace(READY_STEP, patience_s=300, expected_s=20),
    Step("finish", "Remove the address to join", "nodes.finish_rejoin", "member", patience_s=30),
    *(step for step in REPLACE_STEPS if step.key in {"unbar", "release"}),
)
START_MEMBER_API_STEP = Step(
    "start-api",
    "Start the control plane on the node",
    "nodes.start",
    "member",
    roles="control-plane",
    patience_s=180,
    expected_s=8,
    may_skip=True,
)


def plan_replace_member(
    request: OperationRequest[ReplacementOptions],
    seen: ClusterState,
    hashes: HashesByMember,
    servers: Mapping[str, ServerState | NoAnswer] | None = None,
) -> Plan:
    """Plan the steps, the nodes and the quorum during the replacement; Busy if an operation has claimed a node."""
    require_unclaimed(request.cluster, seen)
    context = ReplaceContext(request, seen, hashes, choose_replaced_member(request, hashes), servers or {})
    refusals, overridden = split_gates(list_gates(REPLACE_GATES, context), request.overrides)
    return Plan(
        operation=request.operation,
        chosen=approve_replace_plan(context),
        refusals=refusals,
        overridden=overridden,
        losses=tuple(describe_replace_costs(context)),
        changes=tuple(list_rejoin_changes(context.rejoin)) if context.rejoin else (),
        seen=tuple(describe_members(seen)),
        had_quorum=seen.has_quorum,
        leaves_fault=bool(context.silent_peers),
        afterwards=tuple(list_replace_followups(context)),
        incident=request.incident,
        reason=request.reason,
        quorum=tuple(describe_quorum_changes(context)),
        size_bytes=context.size_bytes,
    )


def choose_replaced_member(request: OperationRequest[ReplacementOptions], hashes: HashesByMember) -> Member:
    """Return the named member, or the only one whose data differs from the others."""
    name = request.options.member
    if not name:
        found = find_differing_members(hashes)
        if len(found) != 1:
            raise BadInput(
                "the hashes do not show a single differing member "
                f"({describe_hashes(hashes) or 'no member was asked'}): name the member to replace",
                next=advise("inspect", request.cluster),
            )
        (name,) = found
    return request.settings.member(name, request.cluster)


def approve_replace_plan(context: ReplaceContext) -> ApprovedPlan:
    """Build the part of the plan that is approved."""
    settings = context.settings
    joiner = build_replacement_etcd(context)
    node_plans = tuple(build_replace_node_plan(context, member, joiner) for member in context.members)
    shut = get_remaining_block(context)
    kubernetes = settings.kubernetes if context.joins_itself else None
    if context.joins_itself:
        steps = select_rejoin_steps(lets_in=shut is not None, asks_api=kubernetes is not None)
    else:
        steps = select_replace_steps(node_plans, lets_in=shut is not None, fences=has_foreign_control_plane(context))
    return ApprovedPlan(
        runbook="replace-member",
        cluster=context.request.cluster,
        cluster_id=next(iter(sorted({each.cluster_id for each in context.others.values()})), ""),
        store=context.request.store,
        shares=node_plans,
        steps=tuple(narrow_verification(context, each) for each in steps),
        overrides=tuple(sorted(set(context.request.overrides))),
        people=settings.approval.people,
        approvers=settings.approval.names,
        signers=settings.approval.signers,
        replaced=MemberReplacement(
            context.name, context.former, joiner, build_join_file(context.rejoin) if context.rejoin else None
        ),
        kubeconfig=kubernetes.kubeconfig if kubernetes else "",
        api_urls=omit_apis_of(settings, context.left_out | context.silent_peers) if kubernetes else (),
        absent=shut,
    )


def narrow_verification(context: ReplaceContext, step: Step) -> Step:
    """Verify only the members that will serve, if another fault has stopped some."""
    if step.key != "verify" or not (context.silent_peers - context.left_out or context.left.up < context.left.voters):
        return step
    return replace(step, detail=StepDetail(tuple(sorted({context.name, *context.others}))))


def get_remaining_block(context: ReplaceContext) -> BlockedAddresses | None:
    """Return the addresses that stay blocked after this member returns; None if no rule has to change.

    A node that was left out may still block a member that has returned since. That rule must not spread.
    """
    nodes = [node for node in context.seen.reachable.values() if has_block_rule(node)]
    listed = (each for each in context.settings.members if find_member_row(context.rows, each.name, each.peer_urls))
    shut = {address for node in nodes for address in list_blocked_addresses(node)}
    present = set(list_member_addresses((context.member, *listed)))
    if not nodes or (shut and not shut & present):
        return None
    return BlockedAddresses(
        tuple(sorted(shut - present)),
        list_etcd_ports(context.settings),
        get_etcd_process(context.settings).starting_unit,
    )


def build_replace_node_plan(context: ReplaceContext, member: Member, joiner: JoiningEtcd) -> NodePlan:
    """Plan one node. On the member's node only etcd is touched, on the others nothing; control planes keep running.

    If the member was in another cluster, its control plane is stopped too and started on the new data. Components
    that do not run because etcd has no data, as after `quorate lay`, are started too.
    """
    mine = member == context.member
    made = build_node_plan(context.request, member, context.seen)
    needs_etcd = mine and joiner.binary == IMAGE_ETCD
    return replace(
        equip_to_join(context.settings, context.node or NodeState(), made, needs_etcd=needs_etcd),
        control=select_processes_to_start(context, made.control) if mine else (),
        clients=replace(made.clients, firewall=False),
        peers=None if context.joins_itself else made.peers,
        inherits="",
    )


def has_foreign_control_plane(context: ReplaceContext) -> bool:
    """Tell whether the API server on the member's node may have the data of another cluster in its cache."""
    return context.name in {*context.seen.left_out_by, *list_lone_servers(context.settings, context.seen)}


def select_processes_to_start(
    context: ReplaceContext, control: tuple[SupervisedProcess, ...]
) -> tuple[SupervisedProcess, ...]:
    if has_foreign_control_plane(context):
        return control
    if context.node is None or not has_no_data(context.settings, context.node):
        return ()
    there = context.node.units
    return tuple(
        each
        for each in control
        if each.before in STOPPED_STATES and each.unit in there and there[each.unit].load == "loaded"
    )


def select_replace_steps(
    node_plans: tuple[NodePlan, ...], *, lets_in: bool = False, fences: bool = True
) -> tuple[Step, ...]:
    """Add the steps for nodes without restore tools, and for a member that a restore had left out."""
    steps: tuple[Step, ...] = REPLACE_STEPS
    if lets_in:
        steps = insert_before("remove", UNBLOCK_STEP, steps)
    if any(each.control for each in node_plans):
        steps = insert_before("fence", replace(FENCE_API_STEP, place="member"), steps) if fences else steps
        steps = insert_before("unbar", START_MEMBER_API_STEP, steps)
    if any(each.needs_programs for each in node_plans):
        steps = insert_after("claim", replace(EQUIP_STEP, place="member"), steps)
        steps = insert_after("unbar", replace(UNEQUIP_STEP, place="member"), steps)
    return steps


def select_rejoin_steps(*, lets_in: bool, asks_api: bool) -> tuple[Step, ...]:
    """Select the steps. A blocked server is stopped and let in before `prepare`, which connects to another one."""
    steps = tuple(step for step in REJOIN_STEPS if asks_api or step.key != READY_STEP.key)
    if not lets_in:
        return steps
    (fence,) = (step for step in steps if step.key == "fence")
    others = tuple(step for step in steps if step != fence)
    return insert_before("prepare", UNBLOCK_STEP, insert_before("prepare", fence, others))


def describe_quorum_changes(context: ReplaceContext) -> Iterator[str]:
    """Describe the quorum before and after each step that changes it."""
    after = VoteCount(context.left.voters + 1, context.left.up + 1)
    yield f"now: {count_votes(context.rows, context.seen.answering)}"
    yield f"after {context.name} is stopped: {count_votes(context.rows, context.others)}"
    yield f"after it is removed: {context.left}"
    yield "after it is added and joins: the same, since a learner has no vote"
    yield f"after it is promoted: {after}"
    if context.settings.distribution == "k0s":
        early = VoteCount(after.voters, context.left.up)
        effect = str(early) if early.holds else "until then, the cluster has NO quorum"
        yield f"k0s 1.36.1 and later may promote it before k0s runs there again: {effect}"


def describe_replace_costs(context: ReplaceContext) -> Iterator[str]:
    if context.name in list_lone_servers(context.settings, context.seen):
        yield describe_lone_loss(context.name)
    yield f"nothing that a majority has; data that only {context.name} has is kept beside its data directory"
    if context.node is None or context.seen.answering.get(context.name):
        yield f"{context.name} does not serve until it has joined"


def list_replace_followups(context: ReplaceContext) -> Iterator[str]:
    """List what remains for a person: a disabled unit, an old machine that still runs, changed addresses."""
    process = context.settings.etcd.process
    unit = context.node.units.get(process) if context.node else None
    if unit and unit.file_state == "disabled":
        enable = f"{format_root_shell(context.settings, context.name)} systemctl enable {process}"
        yield f"{process} is not enabled on {context.name}, so it does not start after a reboot: `{enable}`"
    if context.rejoin:
        yield from list_rejoin_followups(context.rejoin)
    if not context.moved:
        return
    row = context.row
    assert row, "what has moved was somewhere"
    old, new = ", ".join(row.client_urls), ", ".join(context.member.client_urls)
    yield (
        f"the machine that had {context.moved} was not fenced: its etcd ends by itself, make sure that the machine "
        "is switched off"
    )
    if context.settings.control_plane:
        yield f"replace {old} by {new} in --etcd-servers of every API server"


RUNBOOK = get_runbook("replace-member")
PROCEDURE = Procedure(steps=REPLACE_STEPS, result=OperationResult, gates=(*REPLACE_GATE_IDS, UNTRIED_GATE))
