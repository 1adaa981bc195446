"""Warnings of `quorate up` about clusters that it backs up, but could not restore."""

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import UTC, datetime

from quorate.common.advice import advise
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.membership import select_members
from quorate.inventory.distributions import describe_distribution_support
from worker.runtime.wiring import Wiring
from worker.service.diagnosis.cluster_health import shorten_timeouts, survey_cluster
from worker.service.doctor.check import DoctorCheck, build_warning
from worker.service.doctor.restore import SILENCE_GATES, check_restore_gates

CLUSTERS_MAX = 10  # a person waits for the answer


def list_restore_warnings(wiring: Wiring, names: Sequence[str]) -> list[DoctorCheck]:
    if len(names) > CLUSTERS_MAX:
        return [build_warning("restorable", "", f"it was not checked whether {len(names)} clusters can be restored")]
    with ThreadPoolExecutor(CLUSTERS_MAX) as pool:
        by_cluster = pool.map(lambda name: list(warn_of_cluster(wiring, name)), names)
        return [warning for warnings in by_cluster for warning in warnings]


def warn_of_cluster(wiring: Wiring, name: str) -> Iterator[DoctorCheck]:
    """Yield one warning for each gate. Unlike `doctor`, this sends no program to a node."""
    cluster = shorten_timeouts(wiring.settings.get_cluster(name))
    if not cluster.has_nodes:
        return
    if (own := cluster.own_distribution) and not cluster.is_managed("restore"):
        yield build_warning(
            "restorable", name, f"{name}: {describe_distribution_support(own)}", advise("page", "distributions")
        )
        return
    case = select_members(DiagnosisContext(name, cluster, survey_cluster(wiring, name, cluster), datetime.now(UTC)))
    if case.awaits_site_restore:
        return
    survey = wiring.surveyor.try_image_tools(name, cluster, wiring.settings.get_store(name), case.seen)
    for check in check_restore_gates(wiring, name, case.settings, survey, SILENCE_GATES):
        if check.state != "OK":
            yield replace(check, evidence=f"{name}: {check.evidence}")
    if silent := sorted(survey.unreachable):
        yield build_warning(
            "restorable",
            name,
            f"it is unknown whether {name} can be restored: no usable answer from {', '.join(silent)}",
            advise("inspect", name),
        )
