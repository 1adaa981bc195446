"""The finding `worse`: look again at what operations have left worse, until it is mended or accepted."""

from contextlib import suppress
from typing import TYPE_CHECKING

from quorate.comparison.descriptions import describe_difference, is_cluster_process
from quorate.comparison.kubernetes_observations import map_machine_hosts
from quorate.comparison.observations import OBJECT_KINDS, Look
from quorate.comparison.regressions import Difference, Verdict, compare_looks
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.merge import merge_findings
from worker.state.regression_records import OpenRegression, RegressionRecords

if TYPE_CHECKING:
    from activities.cluster.cluster_observer import ClusterObserver
    from worker.runtime.wiring import Wiring

ANSWER_S = 10.0
START_S = 360.0  # a kubelet waits up to 300 s before it starts a container again


def find_regression_findings(wiring: Wiring, context: DiagnosisContext) -> tuple[Finding, ...]:
    """Ask the cluster only if something is open, and not while an operation or a freeze stops its processes."""
    records = RegressionRecords(wiring.settings.operations, wiring.settings.state)
    if context.claim or context.frozen or not (regressions := select_due(records.list_open(context.name), context)):
        return ()
    return review_regressions(wiring.observer, records, context, regressions)


def select_due(regressions: tuple[OpenRegression, ...], context: DiagnosisContext) -> tuple[OpenRegression, ...]:
    """Leave out the regressions of a machine or a Kubernetes that the cluster no longer has."""
    settings = context.settings
    machines = {"", *map_machine_hosts(settings)} - set(context.seen.left_out_by)
    return tuple(
        each
        for each in regressions
        if each.regression.node in machines and (settings.kubernetes or each.regression.kind not in OBJECT_KINDS)
    )


def close_mended(
    observer: ClusterObserver,
    records: RegressionRecords,
    context: DiagnosisContext,
    regressions: tuple[OpenRegression, ...],
) -> dict[OpenRegression, Difference]:
    """Observe the regressions again, close those that are mended, and return the others with their present state."""
    observations = tuple(each.regression.observation for each in regressions)
    look = observer.look_again(context.name, context.settings, observations, within_s=ANSWER_S)
    differences = {each.before: each for each in compare_looks(Look(observations), look)}
    unmended = {
        entry: differences[observation]
        for entry, observation in zip(regressions, observations, strict=True)
        if observation in differences
    }
    with suppress(OSError):  # whoever may only read the state directory looks again the next time
        records.close(each for each in regressions if each not in unmended)
    return unmended


def review_regressions(
    observer: ClusterObserver,
    records: RegressionRecords,
    context: DiagnosisContext,
    regressions: tuple[OpenRegression, ...],
) -> tuple[Finding, ...]:
    """Return a finding for each regression that is not mended. If several concern one thing, the newest counts."""
    findings = {
        each.line: build_finding(context, each, difference)
        for each, difference in close_mended(observer, records, context, regressions).items()
        if not each.starting or has_failed_to_start(context, each, difference)
    }
    return merge_findings(findings.values())


def has_failed_to_start(context: DiagnosisContext, entry: OpenRegression, difference: Difference) -> bool:
    """Whether something that was starting has had enough time.

    An outage, etcd and the control plane are left out, because they have findings of their own.
    """
    return (
        context.now.timestamp() - entry.ended > START_S
        and context.seen.has_quorum
        and difference.verdict is not Verdict.UNKNOWN
        and not is_cluster_process(context.settings, difference.before)
    )


def build_finding(context: DiagnosisContext, entry: OpenRegression, difference: Difference) -> Finding:
    is_unknown = difference.verdict is Verdict.UNKNOWN
    regression = entry.regression if is_unknown else describe_difference(context.name, context.settings, difference)
    evidence = (
        f"since {entry.operation}{'; it cannot be seen now' if is_unknown else ''}; "
        f"if it is meant to stay so: `quorate accept {entry.operation}`"
    )
    finding = Finding("worse", "WARN", regression.problem, evidence, regression.advice)
    return finding.name_member(regression.node) if regression.node else finding
