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


def find_regression_findings(wiring: "Wiring", case: DiagnosisContext) -> tuple[Finding, ...]:
    """Ask the cluster only if something is open, and not while an operation or a freeze stops its processes."""
    records = RegressionRecords(wiring.settings.operations, wiring.settings.state)
    if case.claim or case.frozen or not (due := select_due(records.list_open(case.name), case)):
        return ()
    return review_regressions(build_observer(wiring), records, case, due)


def build_observer(wiring: "Wiring") -> "ClusterObserver":
    from activities.cluster.cluster_observer import ClusterObserver
    from activities.cluster.tunnels import ForwardedApis

    return ClusterObserver(wiring.hosts, ForwardedApis(wiring.kube_apis, wiring.hosts), wiring.certificates)


def select_due(regressions: tuple[OpenRegression, ...], case: DiagnosisContext) -> tuple[OpenRegression, ...]:
    """Leave out what belongs to a machine or a Kubernetes that the cluster has no more."""
    settings = case.settings
    machines = {"", *map_machine_hosts(settings)} - set(case.seen.left_out_by)
    return tuple(
        each
        for each in regressions
        if each.regression.node in machines and (settings.kubernetes or each.regression.kind not in OBJECT_KINDS)
    )


def close_mended(
    observer: "ClusterObserver", records: RegressionRecords, case: DiagnosisContext, due: tuple[OpenRegression, ...]
) -> dict[OpenRegression, Difference]:
    """Look again, close those that are mended, and return the others with what is seen now."""
    earlier = tuple(each.regression.observation for each in due)
    now = observer.look_again(case.name, case.settings, earlier, within_s=ANSWER_S)
    differences = {each.before: each for each in compare_looks(Look(earlier), now)}
    left = {entry: differences[old] for entry, old in zip(due, earlier, strict=True) if old in differences}
    with suppress(OSError):  # whoever may only read the state directory looks again the next time
        records.close(each for each in due if each not in left)
    return left


def review_regressions(
    observer: "ClusterObserver", records: RegressionRecords, case: DiagnosisContext, due: tuple[OpenRegression, ...]
) -> tuple[Finding, ...]:
    """Report those that are not mended. Of several about the same thing the newest is reported."""
    findings = {
        each.line: build_finding(case, each, difference)
        for each, difference in close_mended(observer, records, case, due).items()
        if not each.starting or has_failed_to_start(case, each, difference)
    }
    return merge_findings(findings.values())


def has_failed_to_start(case: DiagnosisContext, entry: OpenRegression, difference: Difference) -> bool:
    """Tell whether it has had its time. etcd and the control plane have findings of their own, as has an outage."""
    return (
        case.now.timestamp() - entry.ended > START_S
        and case.seen.has_quorum
        and difference.verdict is not Verdict.UNKNOWN
        and not is_cluster_process(case.settings, difference.before)
    )


def build_finding(case: DiagnosisContext, entry: OpenRegression, difference: Difference) -> Finding:
    unknown = difference.verdict is Verdict.UNKNOWN
    regression = entry.regression if unknown else describe_difference(case.name, case.settings, difference)
    evidence = (
        f"since {entry.operation}{'; it cannot be seen now' if unknown else ''}; "
        f"if it is meant to stay so: `quorate accept {entry.operation}`"
    )
    return Finding("worse", "WARN", regression.message, evidence, regression.next)
