"""The runbook `rotate-certificates`: new certificates and keys for members of etcd and their clients.

etcd reads its certificates at each TLS handshake and an API server at each new connection, so nothing is restarted.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from types import MappingProxyType
from urllib.parse import urlsplit

from quorate.backup.catalogue import find_newest_backup
from quorate.cluster.outage_causes import list_control_plane_certificates
from quorate.cluster.state import ClusterState
from quorate.common.errors import Refusal
from quorate.common.quantities import DAY_S
from quorate.common.times import format_utc_time
from quorate.engine.approved_plan import NodePlan, Step
from quorate.engine.gates import list_gates
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.plan import Plan, split_gates
from quorate.engine.procedure import Procedure
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.facts.certificates import Certificate
from quorate.node.supervision.supervised_processes import may_any_be_from_kubeadm
from quorate.node.tls.leaf_files import PEER, PEER_CLIENT, SERVER, LeafCertificate, NodeLeaves
from quorate.node.tls.leaf_renewal import AuthorityKey, LeafRenewal
from quorate.remote.command import get_reference_path
from quorate.restore.freeze import build_fence_node_plans, build_fence_plan, require_unclaimed
from quorate.restore.runbook import CLAIM_STEP, RELEASE_STEP
from quorate.rolling.certificate_gates import (
    ROTATION_GATE_IDS,
    ROTATION_GATES,
    RotationContext,
    announce_earlier_ends,
    group_paths,
    list_users_of,
    summarize_ends,
)
from quorate.rolling.rolling_gates import RollingContext
from quorate.rolling.rolling_plan import list_node_plans
from quorate.runbooks.table import get_runbook

SIGN_STEP = Step(
    "sign",
    "Create and sign the new certificates",
    "certificates.sign",
    "cluster",
    undo="certificates.discard",
    patience_s=120,
    expected_s=5,
)
OWN_STEP = Step(
    "own",
    "Renew Quorate's own certificates",
    "certificates.renew_own",
    "cluster",
    undo="certificates.restore_own",
    patience_s=60,
)
LAY_STEP = Step(
    "lay",
    "Install the new certificates, member by member",
    "certificates.place",
    undo="certificates.put_back",
    patience_s=60,
)
CHECK_STEP = Step(
    "check",
    "Check that each member uses the new certificates",
    "certificates.check",
    patience_s=60,
    expected_s=2,
)
READY_STEP = Step("ready", "Test a write through the API servers", "kubernetes.ready", "cluster", patience_s=120)
ROTATE_STEPS = (
    CLAIM_STEP,
    SIGN_STEP,
    OWN_STEP,
    LAY_STEP,
    CHECK_STEP,
    READY_STEP,
    replace(RELEASE_STEP, commits=True),
)
# After an outage members need time to find each other, and a kubelet waits up to 5 min between two starts.
OUTAGE_PATIENCE_S = 420.0


def plan_rotation(
    request: OperationRequest,
    seen: ClusterState,
    found: Mapping[str, NodeLeaves],
    own: Mapping[str, Certificate] = MappingProxyType({}),
    given: Mapping[str, AuthorityKey] = MappingProxyType({}),
) -> Plan:
    """Plan the new certificates of each reachable node.

    Busy if an operation has claimed a node, Refusal if etcd uses no certificates.
    """
    require_unclaimed(request.cluster, seen)
    case = RotationContext(request, seen, found, own, given)
    if not any(True for _ in case.leaves):
        raise Refusal(f"etcd of {request.cluster} is given no certificates; nothing was changed")
    refusals, overridden = split_gates(list_gates(ROTATION_GATES, case), request.overrides)
    node_plans = build_fence_node_plans(request, seen, {}, lambda each, _: add_renewals(case, each))
    outside = list_node_plans(RollingContext(request, seen, {}), ())
    node_plans += tuple(add_renewals(case, each) for each in outside)
    steps = tuple(order_rotation_steps(case, tuple(node_plan.member for node_plan in node_plans if node_plan.renews)))
    whole = build_fence_plan(
        request, seen, "rotate-certificates", steps, node_plans, asks_api=True, stopped=case.unstartable_members
    )
    earlier = announce_earlier_ends(case.list_ends())
    lost = "no data" if earlier else "nothing"
    return replace(
        whole,
        refusals=refusals,
        overridden=overridden,
        seen=(*whole.seen, *describe_leaves(case)),
        losses=(f"{lost}: the old pairs stay beside the new ones, and no process is restarted",),
        changes=tuple(each.describe() for each in case.list_ends()),
        afterwards=tuple(list_rotation_followups(case)),
    ).with_announcements(earlier)


def add_renewals(case: RotationContext, node_plan: NodePlan) -> NodePlan:
    """Add the renewals of a node. No process is stopped there, so no firewall rule is needed."""
    clients = replace(node_plan.clients, firewall=False)
    authorities = tuple(sorted(case.found[node_plan.member].signers.values(), key=lambda each: each.cert))
    return replace(
        node_plan, clients=clients, renews=tuple(build_renewals(case, node_plan.member)), authorities=authorities
    )


def build_renewals(case: RotationContext, name: str) -> Iterator[LeafRenewal]:
    """Build one renewal for each pair of files, for all its uses; none for a file that a gate refuses."""
    member = next((each for each in case.request.settings.members if each.name == name), None)
    pairs: dict[tuple[str, str], list[LeafCertificate]] = {}
    for leaf in case.found[name].leaves:
        pairs.setdefault((leaf.place.cert, leaf.place.key), []).append(leaf)
    for (cert, key), leaves in pairs.items():
        first, uses = leaves[0], tuple(dict.fromkeys(leaf.place.use for leaf in leaves))
        signer = case.find_signer(name, first)
        if first.certificate and signer:
            shown = list_shown_hosts(member, uses, first.certificate) if member else ()
            adds = tuple(host for host in shown if not first.certificate.covers(host))
            yield LeafRenewal(uses, cert, key, first.certificate.serial, signer, adds)


def list_shown_hosts(member: Member, uses: tuple[str, ...], certificate: Certificate) -> tuple[str, ...]:
    """List the hosts for which others check the certificate.

    A peer port compares a client's certificate with the source address, but only if it has any names.
    """
    for_peers = PEER in uses or (PEER_CLIENT in uses and certificate.names)
    urls = (*(member.client_urls if SERVER in uses else ()), *(member.peer_urls if for_peers else ()))
    return tuple(dict.fromkeys(urlsplit(url).hostname or "" for url in urls))


def order_rotation_steps(case: RotationContext, members: tuple[str, ...]) -> Iterator[Step]:
    """Give each member steps of its own.

    Each is checked before the next is changed. In a repair, none may serve before all have new ones;
    then a failed check is no reason to undo them, so a person decides. A check needs a quorum, and no step waits for
    a member that another fault has stopped.
    """
    settings, is_repair = case.request.settings, case.is_repair
    lay = replace(LAY_STEP, commits=is_repair, may_skip=is_repair)
    check = replace(CHECK_STEP, patience_s=OUTAGE_PATIENCE_S, may_skip=True) if is_repair else CHECK_STEP
    lays = [
        replace(
            lay,
            key=f"lay:{name}",
            title=f"Install the new certificates: {name}",
            member=name,
        )
        for name in members
    ]
    checks = [
        replace(
            check,
            key=f"check:{name}",
            title=f"Check that the member uses the new certificates: {name}",
            member=name,
        )
        for name in members
        if name in case.seen.etcd and name not in case.unstartable_members and case.can_regain_quorum
    ]
    in_turn = [step for name in members for step in (*lays, *checks) if step.member == name]
    for step in ROTATE_STEPS:
        if step is LAY_STEP:
            yield from (*lays, *checks) if is_repair else in_turn
        elif step is READY_STEP and is_repair:
            if case.can_regain_quorum:
                yield replace(step, patience_s=OUTAGE_PATIENCE_S, may_skip=True)
        elif step is OWN_STEP:
            if has_own_files(settings):
                yield step
        elif step is not CHECK_STEP and (step is not READY_STEP or settings.kubernetes):
            yield step


def has_own_files(settings: Cluster) -> bool:
    """Tell whether Quorate has a certificate for etcd, or a kubeconfig, in a file."""
    tls, kubernetes = settings.etcd.tls, settings.kubernetes
    return bool((tls and get_reference_path(tls.cert)) or (kubernetes and get_reference_path(kubernetes.kubeconfig)))


def describe_leaves(case: RotationContext) -> Iterator[str]:
    """Tell when each certificate ends; after an outage also the newest backup, in case that worse is found."""
    for path, found in case.own.items():
        yield f"Quorate: {path} {describe_end(found.not_after - case.seen.asked_at)}"
    for name, leaf in case.leaves:
        if leaf.certificate:
            left = leaf.certificate.not_after - case.seen.reachable[name].now
            yield f"{name}: {leaf.place.cert} {describe_end(left)}"
    if case.is_repair:
        newest = find_newest_backup(case.seen.counting, case.seen.related())
        yield f"newest stored backup: {newest.id if newest else 'none'}"


def describe_end(left_s: float) -> str:
    amount = f"{abs(left_s) / DAY_S:.0f} days" if abs(left_s) >= 2 * DAY_S else f"{abs(left_s) / 3600:.1f} hours"
    return f"expired {amount} ago" if left_s < 0 else f"expires in {amount}"


def list_rotation_followups(case: RotationContext) -> Iterator[str]:
    request, ends = case.request, case.list_ends()
    if case.unstartable_members:
        unchecked = "there" if case.can_regain_quorum else "anywhere, because the other members are no quorum"
        names = ", ".join(case.unstartable_members)
        yield f"etcd is down on {names}: the new certificates were not checked {unchecked}"
    yield from summarize_ends(ends, request.cluster)
    if (last := max((each.old for each in ends), default=0.0)) > case.seen.asked_at:
        yield (
            f"the old pairs stay valid, the last until {format_utc_time(last)}. If a key may have been copied, run "
            f"`quorate rotate-authority {request.cluster}`"
        )
    yield from describe_control_plane(case)
    for name, node in sorted(case.found.items()):
        users = list_users_of(node, {leaf.place.cert for leaf in node.leaves})
        for title in sorted(users.keys() - {each.unit for each in node.other_etcds}):
            yield f"{title} on {name} uses {', '.join(users[title])}: restart it, unless it reads that file again"
    if request.settings.kubernetes and not request.settings.api_processes:
        yield "the API servers run on no node of this cluster: renew their client certificates for etcd there"


def describe_control_plane(case: RotationContext) -> Iterator[str]:
    """Name the certificates of Kubernetes that are not renewed. Those of kubeadm end together with etcd's."""
    renewed = {leaf.certificate for _, leaf in case.leaves}
    staying = [
        (name, path, found.not_after)
        for name in sorted(case.found)
        for path, found in list_control_plane_certificates(case.seen, name)
        if found not in renewed
    ]
    if not staying:
        return
    files, first = group_paths(each[:2] for each in staying), format_utc_time(min(each[2] for each in staying))
    advice = (
        "Run `kubeadm certs renew all` on each node, which renews admin.conf too, and restart its static pods"
        if may_any_be_from_kubeadm(case.request.settings.api_processes)
        else "Renew them as they were made"
    )
    yield f"not renewed, since they belong to Kubernetes: {files}. The first ends {first}. {advice}"


RUNBOOK = get_runbook("rotate-certificates")
PROCEDURE = Procedure(steps=ROTATE_STEPS, result=OperationResult, gates=ROTATION_GATE_IDS)
