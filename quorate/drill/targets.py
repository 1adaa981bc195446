"""Choose the members that a fault affects, build what is done on their nodes, and check whether it may begin."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from urllib.parse import urlsplit

from quorate.backup.bundle import PKI_DIRECTORIES, list_flag_paths
from quorate.common.advice import advise
from quorate.common.errors import Refusal
from quorate.drill.faults import (
    DRILL_OPERATION,
    TIMER_MARGIN_S,
    HiddenFiles,
    NetworkCut,
    RebootedMachine,
    StoppedProcess,
    WipedMember,
)
from quorate.drill.runbook import AppliedFault, DrillRequest, DrillSituation, FaultInput
from quorate.drill.scenario import Fault, Stage
from quorate.engine.recovery_times import Check, select_failed_checks
from quorate.etcd.members import EtcdStatus, compute_quorum
from quorate.etcd.membership import get_member_list
from quorate.inventory.drill_policy import BUILT_IN_CHECKS
from quorate.inventory.machines import Member
from quorate.inventory.stores import Store
from quorate.node.data.data_directory import NodeClaim
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM
from quorate.node.firewall.client_firewall import NFT_PATH
from quorate.remote.command import build_node

PKI_PREFIX = f"{PKI_DIRECTORIES[0]}/"
UNREACHABLE_ENDPOINT = "127.0.0.1:9"  # the discard port: no connection is accepted there


def choose_fault_members(fault: Fault, situation: DrillSituation) -> tuple[str, ...]:
    """Choose the members that the fault affects; Refusal if there is no such member."""
    leader, names = situation.leader, tuple(each.name for each in situation.members)
    others = tuple(each.name for each in situation.members if not each.leads and not each.why)
    found: tuple[str, ...]
    match fault.at:
        case "leader":
            found = (leader,) if leader else ()
        case "follower":
            spared = [name for name, each in situation.reboots.items() if each.problems and fault.kind == "reboot"]
            found = tuple(sorted(others, key=spared.__contains__)[:1])
        case "majority":
            found = (*((leader,) if leader else ()), *others)[: compute_quorum(len(names))]
        case name:
            found = (name,)
    if found and fault.kind == "lose-api":
        found = (*found, *(name for name in names if name not in found))
    if not found:
        raise Refusal(f"there is no {fault.at} for the fault; no fault was caused")
    return found


def build_fault_input(
    request: DrillRequest, number: int, stage: Stage, name: str, situation: DrillSituation
) -> FaultInput:
    """Build the fault for one member's node; Refusal if the node lacks what the fault needs."""
    assert stage.fault
    settings, limits = request.settings, request.scenario.limits
    member = next(each for each in settings.members if each.name == name)
    node = build_node(request.cluster, settings, member)
    timer = f"quorate-{request.operation}-{number}"
    lasts_s = limits.duration if stage.run else stage.hold
    claim = NodeClaim(node.lock_dir, request.cluster, "").file
    gone = StoppedProcess(situation.processes[name], timer, lasts_s + limits.recover + TIMER_MARGIN_S, claim, "kill")
    what: AppliedFault
    match stage.fault.kind:
        case "stop" | "kill" as how:
            what = replace(gone, how=how)
        case "wipe":
            live = settings.etcd.data_dir
            what = WipedMember(gone, f"{live}/member" if name in situation.mounted else live, request.operation)
        case "cut":
            if name not in situation.firewalls:
                raise Refusal(
                    f"{name} has no {NFT_PATH}, which is needed to disconnect it from its peers; no fault was caused"
                )
            what = NetworkCut(list_peer_ports(settings.members), timer, gone.after_s)
        case "reboot":
            what = RebootedMachine(gone, require_reboot_possible(name, situation))
        case "lose-api":
            what = build_api_fault(
                gone, name, choose_fault_members(stage.fault, situation)[0], situation, request.operation
            )
    return FaultInput(request, "lay", 0, replace(node, cluster=DRILL_OPERATION), what, number)


def require_reboot_possible(name: str, situation: DrillSituation) -> str:
    """Return the id of the machine's present boot. Refusal if a reboot could do harm."""
    survey = situation.reboots.get(name)
    if survey is None or survey.problems:
        reasons = "; ".join(survey.problems) if survey else "its node does not answer"
        raise Refusal(f"{name} is not rebooted: {reasons}; no fault was caused", next=advise("page", "steps/drill"))
    return survey.boot


def describe_quorum_need(name: str, statuses: Mapping[str, EtcdStatus], reads: Mapping[str, str]) -> Iterator[str]:
    """Say if the voters of etcd's own list that serve now are no quorum without this member."""
    voters = {row.id for row in get_member_list(statuses) if not row.learner}
    rest = {each.member_id for other, each in statuses.items() if other != name and not reads[other]} & voters
    if len(rest) < compute_quorum(len(voters)):
        yield f"the quorum needs it, because only {len(rest)} of {len(voters)} voters would serve"


def build_api_fault(
    gone: StoppedProcess, name: str, victim: str, situation: DrillSituation, operation: str
) -> StoppedProcess | HiddenFiles:
    """Build the fault of an API server. Refusal if its process is unknown or the bundle has none of its files."""
    exposed = situation.exposed
    if exposed is None or name not in exposed.processes:
        raise Refusal(f"the process of the API server on {name} is unknown; no fault was caused")
    stopped = replace(gone, process=exposed.processes[name])
    if name != victim:
        return stopped
    if not (files := exposed.files.get(name, ())):
        raise Refusal(
            f"the bundle of {exposed.snapshot} has no file of {name} that only its API server needs; no fault "
            "was caused",
            next=advise("snapshots show", exposed.snapshot),
        )
    return HiddenFiles(stopped, files, operation)


def select_api_files(held: Iterable[str], flags: Mapping[str, Mapping[str, str]]) -> tuple[str, ...]:
    """Select bundled files that the API server needs and etcd does not: those in its flags, and keys beside them.

    etcd reads its certificates for every new connection, so it would stop serving without one of its own.
    """
    api_paths, etcds = (
        set(list_flag_paths({program: flags.get(program, {})})) for program in (API_SERVER_PROGRAM, ETCD_PROGRAM)
    )
    return tuple(
        sorted(each for each in held if each not in etcds and (each in api_paths or each.startswith(PKI_PREFIX)))
    )


def list_peer_ports(members: Iterable[Member]) -> tuple[int, ...]:
    ports = {urlsplit(url).port for member in members for url in member.peer_urls}
    return tuple(sorted(port for port in ports if port))


def describe_failed_checks(before: Iterable[Check]) -> str:
    """Describe the failed checks that keep a drill from starting; "" if all passed."""
    return "; ".join(f"{each.id}: {each.observed}, expected {each.expected}" for each in select_failed_checks(before))


def select_steady_checks(request: DrillRequest) -> tuple[str, ...]:
    """Select the scenario's built-in checks that this cluster supports."""
    settings = request.settings
    bare = not (settings.control_plane or (settings.distribution and settings.kubernetes))
    supported = BUILT_IN_CHECKS - {"every-apiserver"} if bare else BUILT_IN_CHECKS
    return tuple(each for each in request.scenario.steady if each in supported)


def find_fault_refusal(request: DrillRequest, situation: DrillSituation) -> str:
    """Say why no fault may begin; "" if they may. A reboot is judged again before it happens."""
    if owner := find_claim_owner(situation):
        return f"{owner}; no fault was caused"
    try:
        for fault in (each.fault for each in request.scenario.stages if each.fault and each.fault.kind == "reboot"):
            require_reboot_possible(choose_fault_members(fault, situation)[0], situation)
    except Refusal as error:
        return str(error)
    return ""


def find_claim_owner(situation: DrillSituation) -> str:
    """Describe claimed nodes, and nodes without a login or without their disk; "" if there are none."""
    held = [f"{name} belongs to operation {operation}" for name, operation in situation.holders.items()]
    held += filter(None, (situation.missing_mounts,))
    return "; ".join((*held, *(f"{name} refuses the login: {why}" for name, why in situation.silent.items())))


def replace_store_endpoint(store: Store) -> Store:
    """Return the store with an unreachable address, for one operation only."""
    return store.redirect_requests(UNREACHABLE_ENDPOINT)
