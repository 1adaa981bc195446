"""Findings about a Kubernetes that cannot be used although etcd serves: a webhook, the kubeconfig, the leaders."""

from collections.abc import Iterator

from quorate.advice import Advice, advise
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.control_plane import diagnose_parked_manifests, diagnose_stopped_components
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.startup import API_REFUSAL_KINDS, advise_waiting, is_api_silent, list_stale_leases
from quorate.errors import CredentialUnreadable, Forbidden, NoAnswer
from quorate.kubernetes.api_health import WEBHOOK_KINDS, ApiHealth, WebhookRejection
from quorate.node.supervision.supervised_processes import get_process
from quorate.text.quantities import format_seconds


def diagnose_kubernetes_api(case: DiagnosisContext) -> Iterator[Finding]:
    """Report what the API servers show. An outage of etcd, an operation or a freeze explains all of it."""
    if not case.expects_api:
        return
    failures = [each for each in case.apis.values() if isinstance(each, NoAnswer)]
    rejections = (each.rejection for each in case.apis.values() if isinstance(each, ApiHealth) and each.rejection)
    if rejection := next(rejections, None):
        yield report_webhook(case, rejection)
    if refusal := next((each for each in failures if each.kind in API_REFUSAL_KINDS), None):
        yield report_refused_kubeconfig(refusal)
    elif is_api_silent(case):
        evidence = "; ".join(each.reason for each in failures)
        advice = advise_starting_component(case) or advise("doctor", case.name)
        facts = (("", "etcd serves, so do NOT restore"),)
        yield Finding("api-unreachable", "WARN", "no API server of Kubernetes answers", evidence, advice, facts=facts)
    yield from diagnose_stale_leases(case)


def report_webhook(case: DiagnosisContext, rejection: WebhookRejection) -> Finding:
    message = f"the admission webhook {rejection.webhook} blocks writes"
    verb = "denies" if rejection.is_denial else "cannot be called, so the API server rejects"
    fact = f"it {verb} a write of {rejection.resource}; etcd serves, so do NOT restore"
    if owners := rejection.configurations:
        comment = f"on {case.name}, if you cannot repair the webhook; save it first with `kubectl get -o yaml`"
        advice = Advice("kubectl delete", owners, comment)
    else:
        comment = f"on {case.name}; delete the configuration that has {rejection.webhook}"
        advice = Advice("kubectl get", (",".join(WEBHOOK_KINDS), "-o", "yaml"), comment)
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
    for role, lease in list_stale_leases(case).items():
        age = format_seconds(case.seen.now - lease.renewed_at)
        evidence = f"nobody has renewed its Lease for {age}, so it does no work on any node"
        advice = advise_starting_component(case) or advise_controller_log(case, role, lease.holder)
        yield Finding("leader-stale", "FAIL", f"{role} has no leader", evidence, advice)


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
