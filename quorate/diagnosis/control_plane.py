"""Findings about the Kubernetes control plane and the kubelets."""

from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import Literal

from quorate.cluster.control_plane import advise_manifest_removal, find_duplicate_manifests, find_stopped_kubelets
from quorate.cluster.outage_causes import (
    advise_rotation,
    list_control_plane_certificates,
)
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.errors import CredentialUnreadable, Forbidden, NoAnswer
from quorate.common.quantities import format_seconds
from quorate.diagnosis.context import DiagnosisContext, advise_lay
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.recovery_options import find_recovery_options
from quorate.diagnosis.startup import (
    API_REFUSAL_KINDS,
    advise_waiting,
    compute_lease_age_s,
    is_api_silent,
    list_elections,
    list_restarting_pods,
    list_stale_leases,
)
from quorate.kubernetes.api_health import ApiHealth, WebhookRejection, advise_webhook_removal
from quorate.node.controllers import CONTROLLER_MANAGER, SCRIPT, find_resume_time
from quorate.node.facts.probe import UnitState
from quorate.node.facts.processes import KUBELET_UNIT
from quorate.node.facts.static_pods import get_parked_path
from quorate.node.supervision.supervised_processes import get_process
from quorate.node.tls.leaf_files import list_leaf_places
from quorate.remote.command import quote_script
from quorate.restore.environment_gates import CERTIFICATE_DAYS_MIN, describe_certificate_end
from quorate.restore.freeze import find_parked_manifests
from quorate.restore.lay import find_lost_files

TIMER_LATE_S = 60.0


def diagnose_stopped_components(case: DiagnosisContext) -> Iterator[Finding]:
    """Report stopped components. If etcd is down on the same node, its repair comes first."""
    if not case.seen.has_quorum or case.claim:
        return
    aside, ahead = (
        find_parked_manifests(case.settings, case.seen),
        {way.member: way.advice for way in find_recovery_options(case)},
    )
    for name, node in sorted(case.seen.reachable.items()):
        for component in case.settings.control_plane:
            unit = node.units.get(component.process, UnitState(component.process))
            is_paused = name in case.paused_nodes and component.role == CONTROLLER_MANAGER
            if unit.state != "active" and component.process not in aside.get(name, ()) and not is_paused:
                lays = advise_lay(case.name, case.settings, case.seen, name)
                waits = advise_waiting(case) if component.role in list_restarting_pods(case, name) else NO_ADVICE
                log = case.advise_on_node(name, get_process(component.process).format_log_command())
                advice = ahead.get(name) or lays or waits or log
                message = f"{component.role} on {name} is {unit.state}"
                yield Finding(
                    "control-plane", "WARN", message, f"{component.process}: {unit.load}, {unit.sub}", advice
                )


def diagnose_lost_files(case: DiagnosisContext) -> Iterator[Finding]:
    """Report missing files of running components, which only need them at their next start."""
    if not case.seen.has_quorum or case.claim or not case.settings.control_plane:
        return
    for name, node in sorted(case.seen.reachable.items()):
        units = (node.units.get(each.process, UnitState(each.process)) for each in case.settings.control_plane)
        lays = advise_lay(case.name, case.settings, case.seen, name)
        if lays and name not in case.gone and all(unit.state == "active" for unit in units):
            message = f"{name} has lost files that its control plane needs"
            evidence = (
                f"{', '.join(find_lost_files(case.settings, node))}: running processes continue but cannot start "
                "again"
            )
            yield Finding("control-plane", "WARN", message, evidence, lays)


def diagnose_parked_manifests(case: DiagnosisContext) -> Iterator[Finding]:
    """Report manifests that are parked without a freeze or an operation, by `lay.sh` or by hand."""
    if case.claim:
        return
    for name, manifests in sorted(find_parked_manifests(case.settings, case.seen).items()):
        if name in case.paused_nodes:
            continue
        roles = [each.role for each in case.settings.control_plane if each.process in manifests]
        message = f"{', '.join(roles)} on {name} cannot start: its manifest was moved out of the kubelet's directory"
        evidence = f"{', '.join(map(get_parked_path, manifests))}; neither a freeze nor an operation needs it there"
        moves = " && ".join(get_process(each).format_start_command() for each in manifests)
        advice = case.advise_on_node(name, moves if len(manifests) == 1 else quote_script(moves))
        yield Finding("control-plane", "WARN", message, evidence, advice)


def diagnose_paused_controllers(case: DiagnosisContext) -> Iterator[Finding]:
    """Report the pause of an undelete. It claims no node, and a timer on each node ends it."""
    if not case.paused_nodes:
        return
    times = [find_resume_time(case.seen.reachable[name]) for name in case.paused_nodes]
    if not all(times):
        evidence = "a timer on each node starts them by itself"
    elif min(times) < case.seen.now - TIMER_LATE_S:
        evidence = f"their timer is overdue; to start one, run `sh {SCRIPT}` as root on its node"
    else:
        evidence = f"they start by themselves at {datetime.fromtimestamp(min(times), UTC):%H:%M:%S} UTC"
    message = f"the controller managers on {', '.join(case.paused_nodes)} are stopped"
    advice = advise("operations ls", comment="shows the undelete that has stopped them")
    yield Finding("controllers-paused", "FAIL", message, evidence, advice)


def diagnose_stopped_kubelets(case: DiagnosisContext) -> Iterator[Finding]:
    """Report stopped kubelets of members that answer. For a lost member it is a cause of the outage."""
    if case.claim:
        return
    for name, message in find_stopped_kubelets(case.settings, case.seen).items():
        if name not in case.gone:
            evidence = (
                "its static pods still run, but after a reboot they do not start, and etcd stays down; a restore "
                "is refused"
            )
            yield Finding(
                "kubelet-stopped",
                "WARN",
                message,
                evidence,
                case.advise_on_node(name, f"systemctl start {KUBELET_UNIT}"),
            )


def diagnose_duplicate_manifests(case: DiagnosisContext) -> Iterator[Finding]:
    """Report copies of manifests that the kubelet would run, usually left by an editor or as a backup."""
    for name, paths in find_duplicate_manifests(case.settings, case.seen).items():
        message = f"the kubelet also runs copies of manifests: {', '.join(paths)}"
        evidence = (
            "the kubelet reads every file there whose name has no leading dot; a freeze or a restore is refused"
        )
        advice = advise_manifest_removal(case.settings, name, paths)
        yield Finding("second-manifest", "WARN", message, evidence, advice).name_member(name)


def diagnose_control_plane_certificates(case: DiagnosisContext) -> Iterator[Finding]:
    """Report expiring control plane certificates; apiserver-etcd-client.crt is the one most often forgotten."""
    for name, node in sorted(case.seen.reachable.items()):
        for_etcd = {each.cert for each in list_leaf_places(case.settings, node) if not case.settings.distribution}
        for path, certificate in list_control_plane_certificates(case.seen, name):
            if problem := describe_certificate_end(path, certificate, node.now, CERTIFICATE_DAYS_MIN):
                expired = certificate.expired(node.now)
                evidence = (
                    "a new one takes no restart"
                    if path in for_etcd
                    else "renewing it now needs only a restart of the control plane on this node"
                )
                if expired:
                    evidence = (
                        "every server rejects this certificate: the control plane on this node cannot start with it"
                    )
                renewal = get_process(get_api_server_process(case)).advise_renewal(path)
                advice = (
                    advise_rotation(case.name)
                    if path in for_etcd
                    else case.advise_on_node(name, renewal.command, comment=renewal.comment)
                )
                level: Literal["FAIL", "WARN"] = "FAIL" if expired else "WARN"
                yield Finding("control-plane-certificate", level, problem, evidence, advice).name_member(name)


def get_api_server_process(case: DiagnosisContext) -> str:
    """Return the process that runs the API server, whose certificates these are."""
    return next((each.process for each in case.settings.control_plane), "")


CONTROL_PLANE_RULES: tuple[Callable[[DiagnosisContext], Iterator[Finding]], ...] = (
    diagnose_paused_controllers,
    diagnose_stopped_components,
    diagnose_lost_files,
    diagnose_parked_manifests,
    diagnose_stopped_kubelets,
    diagnose_duplicate_manifests,
    diagnose_control_plane_certificates,
)


# Findings about a Kubernetes that cannot be used although etcd serves: a webhook, the kubeconfig, the leaders.


def diagnose_kubernetes_api(case: DiagnosisContext) -> Iterator[Finding]:
    """Report what the API servers show. An outage of etcd, an operation or a freeze explains all of it."""
    if not case.expects_api:
        return
    failures = [each for each in case.apis.values() if isinstance(each, NoAnswer)]
    for url, answer in case.apis.items():
        rejection = answer.rejection if isinstance(answer, ApiHealth) else None
        if rejection and (not rejection.is_denial or list_stale_leases(case)):  # a policy may deny only our write
            yield report_webhook(case, url, rejection)
            break
    if refusal := next((each for each in failures if each.kind in API_REFUSAL_KINDS), None):
        yield report_refused_kubeconfig(refusal)
    elif is_api_silent(case):
        evidence = "; ".join(each.reason for each in failures)
        advice = advise_starting_component(case) or advise("page", "api-unreachable")
        facts = (("", "etcd serves, so do NOT restore"),)
        yield Finding("api-unreachable", "WARN", "no API server of Kubernetes answers", evidence, advice, facts=facts)
    yield from diagnose_fence(case)
    yield from diagnose_stale_leases(case)


def diagnose_fence(case: DiagnosisContext) -> Iterator[Finding]:
    if operation := next(
        (each.fence for each in case.apis.values() if isinstance(each, ApiHealth) and each.fence), ""
    ):
        message = f"an admission fence refuses writes to the objects that {operation} brings back"
        evidence = "it ends by itself within 3 minutes unless the daemon renews it"
        yield Finding("admission-fence", "WARN", message, evidence, advise("operations ls", comment="shows its step"))


def report_webhook(case: DiagnosisContext, url: str, rejection: WebhookRejection) -> Finding:
    assert case.settings.kubernetes
    message = f"the admission webhook {rejection.webhook} blocks writes"
    verb = "denies" if rejection.is_denial else "cannot be called, so the API server rejects"
    fact = f"it {verb} a write of {rejection.resource}; etcd serves, so do NOT restore"
    kubeconfig = case.settings.kubernetes.kubeconfig
    advice = advise_webhook_removal(rejection.webhook, rejection.configurations, kubeconfig=kubeconfig, url=url)
    return Finding("webhook-blocks", "FAIL", message, rejection.reason, advice, facts=(("", fact),))


def report_refused_kubeconfig(refusal: NoAnswer) -> Finding:
    if refusal.kind == CredentialUnreadable.kind:
        message = "the kubeconfig of the inventory cannot be used, so a restore would be refused"
        return Finding("no-kubeconfig", "WARN", message, refusal.reason, advise("page", "no-kubeconfig"))
    cause = "its user lacks rights" if refusal.kind == Forbidden.kind else "its credential is not accepted"
    fact = f"{cause}: other users may be locked out too, and a restore could not be verified"
    advice = advise("page", "kubeconfig-refused", comment="says how to get access again")
    message = "the kubeconfig of the inventory is refused"
    return Finding("kubeconfig-refused", "FAIL", message, refusal.reason, advice, facts=(("", fact),))


def diagnose_stale_leases(case: DiagnosisContext) -> Iterator[Finding]:
    """A controller whose flags were not read may be switched off on purpose, so that is only a warning."""
    unread = {each.role for each in list_elections(case) if not each.certain}
    for role, lease in list_stale_leases(case).items():
        age = format_seconds(compute_lease_age_s(case, lease))
        effect = "it does no work, or it was switched off" if role in unread else "it does no work on any node"
        evidence = f"nobody has renewed its Lease for {age}: {effect}"
        advice = advise_starting_component(case) or advise_controller_log(case, role, lease.holder)
        yield Finding("leader-stale", "WARN" if role in unread else "FAIL", f"{role} has no leader", evidence, advice)


def advise_starting_component(case: DiagnosisContext) -> Advice | None:
    """Advise what starts a stopped component. If all run, wait once: after an outage of etcd, they need some time."""
    if stopped := (*diagnose_stopped_components(case), *diagnose_parked_manifests(case)):
        return stopped[0].advice
    return None if case.waited else advise_waiting(case)


def advise_controller_log(case: DiagnosisContext, role: str, holder: str) -> Advice:
    """Advise the log on the node of the last leader. A holder's name begins with the name of its host."""
    nodes = sorted(case.seen.reachable)
    name = next((each for each in nodes if each == holder.partition("_")[0]), nodes[0])
    process = next((get_process(each.process) for each in case.settings.control_plane if each.role == role), None)
    if process is None and not case.process.runs_control_plane:
        return advise("page", "leader-stale")
    return case.advise_on_node(name, (process or case.process).format_log_command())
