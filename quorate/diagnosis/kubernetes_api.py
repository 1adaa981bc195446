"""Findings about a Kubernetes that cannot be used although etcd serves: a webhook, the kubeconfig, the leaders."""

from collections.abc import Iterator

from quorate.advice import Advice, advise
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.control_plane import diagnose_parked_manifests, diagnose_stopped_components
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.startup import (
    API_REFUSAL_KINDS,
    advise_waiting,
    compute_lease_age_s,
    is_api_silent,
    list_elections,
    list_stale_leases,
)
from quorate.errors import CredentialUnreadable, Forbidden, NoAnswer
from quorate.kubernetes.api_health import ApiHealth, WebhookRejection, advise_webhook_removal
from quorate.node.supervision.supervised_processes import get_process
from quorate.text.quantities import format_seconds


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
