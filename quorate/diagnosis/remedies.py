"""The faults that one runbook mends, the findings that carry that remedy, and when the daemon starts it."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from quorate.cluster.outage_causes import list_etcd_certificates
from quorate.common.advice import advise
from quorate.diagnosis.certificates import needs_new_authority
from quorate.diagnosis.cluster_size import is_fragmented
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding, Remedy
from quorate.diagnosis.membership import list_learners
from quorate.diagnosis.recovery_options import find_recovery_options
from quorate.engine.procedure import load_procedure
from quorate.etcd.defragmentation import list_nospace_members
from quorate.inventory.policies import FaultKind
from quorate.node.facts.certificates import EXPIRY_NOTICE_DAYS
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.rolling.start_member import explain_not_failed
from quorate.runbooks.table import get_runbook

JOINING_STEPS = ("check", "disk", "add", "join", "promote", "prove", "api")  # of `scale`
KUBEADM_SUCCESSOR = "a new machine has its address and its files (for another address: quorate page member-lost)"
# The runbook of each fault, and the findings that report it.
REMEDIES = {
    FaultKind.NOSPACE: ("maintain", ("nospace",)),
    FaultKind.CERTIFICATE: ("rotate-certificates", ("certificate", "certificate-soon")),
    FaultKind.LEARNER: ("scale", ("learner",)),
    FaultKind.PROCESS_FAILED: ("start-member", ("member-lost",)),
    FaultKind.DATA_LOST: ("replace-member", ("member-lost",)),
    FaultKind.MACHINE_GONE: ("replace-member", ("member-lost",)),
    FaultKind.FRAGMENTED: ("maintain", ("fragmented",)),
}


def find_remedies(case: DiagnosisContext) -> tuple[Remedy, ...]:
    """List the remedies that are not switched off, space before members; none without a quorum or under a claim."""
    if case.claim or case.frozen or not case.seen.has_quorum or case.settings.distribution:
        return ()
    found = (build_remedy(case, fault, member) for fault, member in list_faults(case))
    return tuple(each for each in found if each.mode != "off" and case.settings.is_managed(each.runbook))


def list_faults(case: DiagnosisContext) -> Iterator[tuple[FaultKind, str]]:
    seen, learners = case.seen, list_learners(case)
    if list_nospace_members(seen.answering):
        yield FaultKind.NOSPACE, ""
    elif any(map(is_fragmented, seen.answering.values())):
        yield FaultKind.FRAGMENTED, ""
    if any(
        found.days_left(node.now) < EXPIRY_NOTICE_DAYS and not needs_new_authority(seen, name, found)
        for name, node in seen.reachable.items()
        for _, found in list_etcd_certificates(seen, name)
    ):
        yield FaultKind.CERTIFICATE, ""
    yield from ((FaultKind.LEARNER, name) for name in learners)
    for way in find_recovery_options(case):
        if way.member not in learners and (fault := classify_lost_member(case, way.id, way.member)):
            yield fault, way.member


def classify_lost_member(case: DiagnosisContext, way: str, name: str) -> FaultKind | None:
    """Return the fault of a member that does not answer; None if it has a known cause, or a person has stopped it."""
    node = case.seen.reachable.get(name)
    if node is None:
        return FaultKind.MACHINE_GONE if way == "reach" else None
    if way == "replace-member":
        return FaultKind.DATA_LOST
    return FaultKind.PROCESS_FAILED if way == "start" and not explain_not_failed(case.unit(node)) else None


def build_remedy(case: DiagnosisContext, fault: FaultKind, member: str) -> Remedy:
    runbook = get_runbook(REMEDIES[fault][0])
    advice, steps = advise(runbook.name, case.name, *filter(None, (member,))), load_procedure(runbook).steps
    if fault is FaultKind.LEARNER:
        advice = advise("scale", case.name, "--remove", member)
        steps = tuple(step for step in steps if step.key not in JOINING_STEPS)
    if fault is FaultKind.MACHINE_GONE:
        is_kubeadm = get_etcd_process(case.settings).may_be_from_kubeadm
        successor = KUBEADM_SUCCESSOR if is_kubeadm else "has a new host in the inventory"
        advice = advice.with_comment(f"if it is gone for good and {successor}")
    mode = case.settings.remedy_policy.get_mode(fault)
    return Remedy(fault, member, runbook.name, mode, advice, tuple(step.key for step in steps))


def attach_remedies(case: DiagnosisContext, findings: list[Finding]) -> list[Finding]:
    remedies = find_remedies(case) if findings else ()

    def attach(finding: Finding) -> Finding:
        fitting = (each for each in remedies if finding.id in REMEDIES[each.fault][1])
        about = (
            each
            for each in fitting
            if each.advice == finding.advice or (each.member and each.member == finding.member)
        )
        return replace(finding, remedy=next(about, None))

    return [attach(each) for each in findings]


# The conditions that the daemon waits for before it starts a remedy, and the findings that show it.


@dataclass(frozen=True, slots=True)
class RemedyWait:
    """The wait of one remedy, as of the daemon's survey at the time `surveyed`."""

    fault: FaultKind
    member: str
    surveyed: float
    earliest: float
    waits_for: str = ""


def add_remedy_wait(finding: Finding, waits: Iterable[RemedyWait]) -> Finding:
    remedy = finding.remedy
    for wait in waits:
        if remedy and (wait.fault, wait.member) == (remedy.fault, remedy.member):
            earliest_at = datetime.fromtimestamp(round(wait.earliest), UTC)
            return replace(finding, remedy=replace(remedy, earliest_at=earliest_at, waits_for=wait.waits_for))
    return finding
