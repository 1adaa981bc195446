"""Warnings of `quorate up` about clusters that it backs up, but could not restore."""

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

from quorate.advice import Advice, advise
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.membership import select_members
from quorate.diagnosis.restore_tools import diagnose_restore_tools
from quorate.inventory.distributions import describe_distribution_support
from quorate.remote.command import build_node
from worker.runtime.wiring import Wiring
from worker.service.doctor.node import check_restore_needs
from worker.service.health.cluster_health import shorten_timeouts, survey_cluster

CLUSTERS_MAX = 10  # a person waits for the answer


def list_restore_warnings(wiring: Wiring, names: Sequence[str]) -> list[tuple[str, Advice]]:
    if len(names) > CLUSTERS_MAX:
        return [(f"it was not checked whether {len(names)} clusters can be restored", advise("doctor"))]
    with ThreadPoolExecutor(CLUSTERS_MAX) as pool:
        by_cluster = pool.map(lambda name: list(warn_of_cluster(wiring, name)), names)
        return [warning for warnings in by_cluster for warning in warnings]


def warn_of_cluster(wiring: Wiring, name: str) -> Iterator[tuple[str, Advice]]:
    """Yield one warning for each kind of obstacle. Unlike `doctor`, this sends no program to a node."""
    cluster = shorten_timeouts(wiring.settings.get_cluster(name))
    if (own := cluster.own_distribution) and not cluster.is_managed("restore"):
        yield f"{name}: {describe_distribution_support(own)}", advise("page", "distributions")
        return
    case = select_members(DiagnosisContext(name, cluster, survey_cluster(wiring, name, cluster), datetime.now(UTC)))
    if case.awaits_site_restore:
        return
    nodes = [build_node(name, cluster, each) for each in case.settings.members if each.name in case.seen.reachable]
    checks = (check for node in nodes for check in check_restore_needs(wiring, node, cluster, case.seen))
    refused, unknown = f"a restore of {name} would be refused", f"it is unknown whether {name} can be restored"
    for check in {each.id: each for each in checks if not each.ok}.values():
        message = f"{unknown if check.is_unreachable else refused}: {check.subject}: {check.evidence}"
        yield message, check.advice or advise("doctor", name)
    for finding in diagnose_restore_tools(case):
        yield f"{name}: {finding.message}: {finding.evidence}", finding.advice
    if silent := sorted(case.seen.unreachable):
        yield f"{unknown}: no answer from {', '.join(silent)}", advise("inspect", name)
