"""The one next command after a diagnosis. Every screen that ends with advice about a cluster gets it here."""

from typing import TYPE_CHECKING

from quorate.advice import NO_ADVICE, Advice, advise
from quorate.diagnosis.advisor import DaemonPresence, choose_next, choose_urgent_finding
from quorate.errors import NoDaemon, StillRunning
from worker.runtime.daemon_service import find_owning_unit
from worker.runtime.daemon_status import is_daemon_running
from worker.service.health.cluster_summary import ClusterSummary, sort_worst_first
from worker.service.health.overview import Overview
from worker.service.operations.open_operation import get_awaited_answer

if TYPE_CHECKING:
    from worker.inventory_file import Settings


def advise_next(overview: Overview) -> Advice:
    """Choose the command to run first; NO_ADVICE if nothing is left to do.

    An operation that waits for a person comes before the findings of its cluster, because it would refuse theirs.
    """
    server, machine = overview.server, choose_urgent_finding(overview.machine_findings)
    worst = next((each for each in sort_worst_first(overview.clusters) if each.state != "OK"), None)
    if machine and machine.level == "FAIL":
        return machine.advice
    if server.error and not isinstance(server.error, NoDaemon | StillRunning):
        return server.error.advice
    if worst and (status := server.statuses.get(worst.name)) and get_awaited_answer(status):
        return advise("watch", status.run.operation, comment=f"this operation on {worst.name} waits for a person")
    if worst:
        return choose_next(worst.findings, overview.daemon) or advise("inspect", worst.name)
    if isinstance(server.error, NoDaemon):
        return server.error.advice
    degraded = (each for each in overview.clusters if has_degraded_backup(each) and server.can_back_up(each))
    return machine.advice if machine else next((advise("backup", each.name) for each in degraded), NO_ADVICE)


def has_degraded_backup(cluster: ClusterSummary) -> bool:
    return cluster.store.newest is not None and cluster.store.newest.outcome == "degraded"


def read_daemon_presence(settings: "Settings") -> DaemonPresence:
    """Look at this machine without asking Temporal. With an external server, a daemon may run anywhere."""
    if settings.inventory.temporal.address or is_daemon_running(settings):
        return DaemonPresence()
    return describe_missing_daemon(settings)


def describe_missing_daemon(settings: "Settings") -> DaemonPresence:
    is_own = not (settings.inventory.temporal.address or find_owning_unit(settings))
    return DaemonPresence(is_running=False, is_started_by_restore=is_own)
