"""The one next command after a diagnosis. Every screen that ends with advice about a cluster gets it here."""

from typing import TYPE_CHECKING

from quorate.advice import NO_ADVICE, Advice, advise
from quorate.diagnosis.advisor import (
    RUNNING_DAEMON,
    DaemonPresence,
    choose_next,
    choose_urgent_finding,
    get_command_name,
)
from quorate.errors import NoDaemon, StillRunning
from quorate.runbook_table import get_operation_kind
from worker.runtime.daemon_service import may_start_daemon
from worker.runtime.daemon_status import is_daemon_running
from worker.service.health.cluster_summary import UNKNOWN, ClusterSummary, sort_worst_first
from worker.service.health.overview import Overview
from worker.service.operations.open_operation import get_awaited_answer

if TYPE_CHECKING:
    from worker.inventory_file import Settings


def advise_next(overview: Overview) -> Advice:
    """Choose the command to run first; NO_ADVICE if nothing is left to do.

    An operation that waits for a person comes before the findings of its cluster, because it would refuse theirs.
    """
    server, machine = overview.server, choose_urgent_finding(overview.machine_findings)
    worst = find_worst_cluster(overview)
    if machine and machine.level == "FAIL":
        return machine.advice
    if server.error and not isinstance(server.error, NoDaemon | StillRunning):
        return server.error.advice
    if worst and (status := server.statuses.get(worst.name)) and get_awaited_answer(status):
        return advise("watch", status.run.operation, comment=f"this operation on {worst.name} waits for a person")
    if worst:
        advice, running = choose_next(worst.findings, overview.daemon), server.get_running_operation(worst.name)
        is_under_way = running and get_operation_kind(running) == get_command_name(advice)
        return advise("watch", running) if running and is_under_way else advice or advise("inspect", worst.name)
    if isinstance(server.error, NoDaemon):
        return server.error.advice
    degraded = (each for each in overview.clusters if has_degraded_backup(each) and server.can_back_up(each))
    return machine.advice if machine else next((advise("backup", each.name) for each in degraded), NO_ADVICE)


def advise_repair(overview: Overview) -> Advice:
    """Return the next command if a cluster has a known failure. Otherwise a person has to read the diagnosis."""
    is_known = any(each.state == "FAIL" and each.quorum.state != UNKNOWN for each in overview.clusters)
    return advise_next(overview) if is_known else NO_ADVICE


def advise_next_for_fleet(overview: Overview) -> Advice:
    """Choose the command after a screen that has no evidence: the one that shows that of the worst cluster."""
    advice, worst = advise_next(overview), find_worst_cluster(overview)
    if worst is None or not (finding := worst.urgent_finding) or advice != finding.advice:
        return advice
    needs_overview = worst.state == "WARN" or (finding.level == "FAIL" and finding.id == "daemon-blocked")
    return advise("status", "--name", worst.name) if needs_overview else advise("inspect", worst.name)


def find_worst_cluster(overview: Overview) -> ClusterSummary | None:
    return next((each for each in sort_worst_first(overview.clusters) if each.state != "OK"), None)


def has_degraded_backup(cluster: ClusterSummary) -> bool:
    return cluster.store.newest is not None and cluster.store.newest.outcome == "degraded"


def read_daemon_presence(settings: Settings) -> DaemonPresence:
    """Look at this machine without asking Temporal. With an external server, a daemon may run anywhere."""
    if settings.inventory.temporal.address or is_daemon_running(settings):
        return RUNNING_DAEMON
    return describe_missing_daemon(settings)


def describe_missing_daemon(settings: Settings) -> DaemonPresence:
    return DaemonPresence(is_running=False, is_started_by_restore=may_start_daemon(settings))
