"""The runbook `update-member`: give a member that keeps its data the URLs that the inventory has for it.

The other members dial a new peer URL at once, and etcd does not check that it answers. So the member listens at both
addresses first, and every other node connects to the new one.
"""

from collections.abc import Iterator
from dataclasses import replace

from quorate.advice import advise
from quorate.engine.approved_plan import NodePlan, Step, assign_step
from quorate.engine.gates import GateRule, Override, list_gate_ids, list_gates
from quorate.engine.operation import OperationResult
from quorate.engine.plan import Plan
from quorate.engine.procedure import Procedure
from quorate.engine.step_detail import FormerAddress, StepDetail
from quorate.errors import Refusal
from quorate.kubernetes.kubeadm_config import read_external_endpoints
from quorate.node.facts.processes import ETCD_PROGRAM
from quorate.node.flags.flag_edit import plan_edit
from quorate.rolling.address_gates import ADDRESS_GATES, AddressContext
from quorate.rolling.api_servers import get_host, list_api_processes
from quorate.rolling.certificate_ends import announce_earlier_ends
from quorate.rolling.certificate_gates import RotationContext
from quorate.runbook_table import get_runbook
from quorate.runbooks.rolling_plan import (
    API_STEP,
    FIRST_STEPS,
    LAST_STEPS,
    RECORD_STEP,
    RESTART_STEP,
    build_api_step,
    build_rolling_plan,
    list_node_plans,
)
from quorate.runbooks.rotate_certificates import LAY_STEP, SIGN_STEP, build_renewals, list_shown_hosts

CERTIFICATE_STEP = replace(LAY_STEP, title="Install certificates for both addresses")
LISTEN_STEP = replace(RESTART_STEP, key="listen", title="Restart the member with both addresses")
DIAL_STEP = Step("dial", "Connect to the member from every other node", "members.dial", "cluster")
UPDATE_STEP = Step(
    "update",
    "Update the member's peer URLs in the cluster",
    "members.update",
    "cluster",
    undo="members.update_back",
)
ADVERTISE_STEP = replace(RESTART_STEP, key="advertise", title="Restart the member with only the new address")
UPDATE_STEPS = (
    *FIRST_STEPS,
    CERTIFICATE_STEP,
    LISTEN_STEP,
    DIAL_STEP,
    UPDATE_STEP,
    API_STEP,
    ADVERTISE_STEP,
    *LAST_STEPS,
)


def plan_update(case: AddressContext, certificates: RotationContext) -> Plan:
    """Plan the move; Refusal if the member has the URLs of the inventory already."""
    member, row = case.member, case.row
    if row.id and (set(row.peer_urls), set(row.client_urls)) == (set(member.peer_urls), set(member.client_urls)):
        raise Refusal(
            f"nothing to do: {member.name} has the URLs of the inventory. Write the new ones there first",
            next=advise("page", "update-member"),
        )
    present = (each for each in case.members if each.name in case.up or each == member)
    node_plans = tuple(add_names(certificates, each, case) for each in list_node_plans(case, present))
    signing = (
        (SIGN_STEP, assign_step(CERTIFICATE_STEP, member.name)) if any(each.renews for each in node_plans) else ()
    )
    former = FormerAddress(member.name, row.peer_urls, case.client_url)
    everybody = tuple(sorted({*case.serving, member.name}))
    whole = build_rolling_plan(
        case,
        RUNBOOK.name,
        (*list_gates(ADDRESS_GATES, case), *SIGNER_RULE.judge_case((case, certificates))),
        (*signing, *list_move_steps(case, former, everybody)),
        node_plans,
        before=StepDetail(case.serving, moved=former),
        after=everybody,
    )
    renewed = (
        f"{member.name}: {one.cert} also for {', '.join(one.adds)}" for each in node_plans for one in each.renews
    )
    moves = f"{member.name} moves from {', '.join((*row.peer_urls, *row.client_urls))}"
    paths = {(each.member, one.cert) for each in node_plans for one in each.renews}
    ends = [each for each in certificates.list_ends() if (each.node, each.path) in paths]
    changes = (moves, *renewed, *(each.describe() for each in ends), *whole.changes)
    afterwards = tuple(describe_etcds_left_behind(case, certificates))
    return replace(whole, changes=changes, afterwards=afterwards).with_announcements(announce_earlier_ends(ends))


def describe_etcds_left_behind(case: AddressContext, certificates: RotationContext) -> Iterator[str]:
    """Name each second etcd on the member's node that stays at the former address."""
    node = certificates.found.get(case.member.name)
    for other in node.other_etcds if node else ():
        if urls := [url for url in (other.client_url, other.peer_url) if get_host(url) in case.moved_hosts]:
            yield f"{other.unit} on {other.node} stays at {', '.join(urls)}: move it before you remove that address"


def list_move_steps(case: AddressContext, former: FormerAddress, everybody: tuple[str, ...]) -> Iterator[Step]:
    """List the steps. A member that cannot listen at both addresses is away between the update and its restart."""
    member, name = case.member, case.member.name
    final = case.choose_final_listeners() | {
        "initial-advertise-peer-urls": ",".join(member.peer_urls),
        "advertise-client-urls": ",".join(member.client_urls),
    }
    update = StepDetail(case.serving, member_id=case.row.id, moved=former)
    if case.can_listen_twice:
        both = build_restart(case, case.choose_listeners(keep_former=True))
        yield assign_step(LISTEN_STEP, name, replace(both, moved=former))
        yield assign_step(DIAL_STEP, name, StepDetail(case.serving, urls=member.peer_urls))
        yield assign_step(UPDATE_STEP, name, update)
        yield from list_api_steps(case, everybody)
        yield assign_step(ADVERTISE_STEP, name, build_restart(case, final))
    else:
        others = tuple(each for each in case.serving if each != name and len(everybody) > 2)
        yield assign_step(replace(UPDATE_STEP, undo="", commits=True), name, update)
        yield assign_step(ADVERTISE_STEP, name, replace(build_restart(case, final), serving=others))
        yield from list_api_steps(case, everybody)
    recorded = read_external_endpoints(case.kubeadm_config)
    if (urls := replace_urls(case, recorded)) != recorded:
        yield replace(RECORD_STEP, detail=StepDetail(everybody, urls=urls))


def build_restart(case: AddressContext, flags: dict[str, str]) -> StepDetail:
    edit = plan_edit(case.files.get((case.member.name, case.settings.etcd.process), {}), flags)
    return StepDetail(case.serving, restarts=(ETCD_PROGRAM,), edit=edit)


def list_api_steps(case: AddressContext, serving: tuple[str, ...]) -> Iterator[Step]:
    outside = {each.name for each in case.settings.api_servers}
    for api in list_api_processes(case):
        if api.node in {*serving, *outside} and (servers := replace_urls(case, api.servers)) != api.servers:
            yield build_api_step(case, api, servers, serving)


def replace_urls(case: AddressContext, urls: tuple[str, ...]) -> tuple[str, ...]:
    dropped = {*case.dropped_client_urls, *map(case.bind, case.dropped_client_urls)}
    return tuple(dict.fromkeys(case.member.client_urls[0] if url.rstrip("/") in dropped else url for url in urls))


def add_names(certificates: RotationContext, node_plan: NodePlan, case: AddressContext) -> NodePlan:
    """Renew those certificates of the member that lack its new address."""
    if node_plan.member != case.member.name:
        return node_plan
    return replace(
        node_plan, renews=tuple(each for each in build_renewals(certificates, node_plan.member) if each.adds)
    )


def check_address_signers(contexts: tuple[AddressContext, RotationContext]) -> str:
    case, certificates = contexts
    lacking = [
        f"{leaf.place.cert} is not valid for {host}"
        for name, leaf in certificates.leaves
        if name == case.member.name and leaf.certificate and not certificates.find_signer(name, leaf)
        for host in list_shown_hosts(case.member, (leaf.place.use,), leaf.certificate)
        if not leaf.certificate.covers(host)
    ]
    if not lacking:
        return ""
    return f"{'; '.join(lacking)}, and neither a node nor the inventory has the key of its authority"


SIGNER_RULE = GateRule("signer", check_address_signers, Override.NEVER)


RUNBOOK = get_runbook("update-member")
PROCEDURE = Procedure(
    steps=UPDATE_STEPS, result=OperationResult, gates=list_gate_ids(ADDRESS_GATES), plan=plan_update
)
