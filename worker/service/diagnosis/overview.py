"""The overview of all clusters: their health, what runs on them, what prevents backups, and the next command."""

import time
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.errors import NoDaemon, QuorateError, StillRunning, Unreachable
from quorate.common.quantities import format_size
from quorate.diagnosis.advisor import (
    RUNNING_DAEMON,
    DaemonPresence,
    choose_next,
    choose_urgent_finding,
    get_command_name,
)
from quorate.diagnosis.finding import Finding
from quorate.runbooks.table import get_operation_kind
from worker.inventory_file import HasState
from worker.runtime.daemon_status import is_daemon_running, may_start_daemon
from worker.runtime.inventory_status import find_inventory_findings
from worker.runtime.operation_status import OperationRun, OperationStatus
from worker.service.diagnosis.cluster_summary import UNKNOWN, ClusterSummary, sort_worst_first
from worker.service.diagnosis.fleet import NO_FILTER, Fleet, FleetFilter
from worker.service.operations.open_operation import get_awaited_answer
from worker.state import state_directory
from worker.state.damaged_files import find_damaged_files

if TYPE_CHECKING:
    from quorate.monitoring.notification_messages import BackupObstacle
    from worker.inventory_file import Settings


@dataclass(frozen=True, slots=True)
class ServerState:
    """What the Temporal server knows. Each mapping is by the name of the cluster."""

    runs: dict[str, str] | None = None  # the id of the running operation; None if no server answered
    schedule_findings: dict[str, tuple[Finding, ...]] = field(default_factory=dict)
    statuses: dict[str, OperationStatus] = field(default_factory=dict)  # of operations that may wait for a person
    error: QuorateError | None = None  # names the part that is silent, slow or missing

    def get_running_operation(self, cluster: str) -> str | None:
        return (self.runs or {}).get(cluster)

    def can_back_up(self, cluster: ClusterSummary) -> bool:
        """Whether a backup of the cluster could start now."""
        return cluster.state != "FAIL" and not self.error and self.get_running_operation(cluster.name) is None


@dataclass(frozen=True, slots=True)
class Overview:
    """Everything that `quorate` shows."""

    clusters: tuple[ClusterSummary, ...]  # those that the filter selects, by name
    server: ServerState
    machine_findings: tuple[Finding, ...] = ()  # about Quorate's own machine and its inventory
    has_daemon: bool = True
    hidden_count: int = 0  # of the clusters that the filter leaves out
    recalled_at: float = 0.0  # when the daemon's knowledge was read; 0 if the nodes were asked
    console_url: str = ""  # as the daemon has published it
    daemon: DaemonPresence = RUNNING_DAEMON

    def get_time(self, cluster: ClusterSummary) -> float:
        """Return the time from which the ages of the cluster's figures count."""
        return self.recalled_at or cluster.surveyed_at

    @property
    def cluster_findings(self) -> tuple[Finding, ...]:
        return tuple(finding for cluster in self.clusters for finding in cluster.findings)

    @property
    def has_findings(self) -> bool:
        """Whether anything is wrong or unknown."""
        return bool(self.machine_findings) or any(each.state != "OK" for each in self.clusters)


def build_fleet_overview(fleet: Fleet, fleet_filter: FleetFilter = NO_FILTER) -> Overview:
    """Build the overview from what the daemon knows."""
    clusters = fleet_filter.select_clusters(fleet.clusters[name] for name in sorted(fleet.clusters))
    return Overview(
        clusters,
        build_server_state(fleet),
        fleet.machine_findings,
        hidden_count=len(fleet.clusters) - len(clusters),
        recalled_at=time.time(),
    )


def build_server_state(fleet: Fleet) -> ServerState:
    if fleet.temporal_silent_since is not None:
        since = datetime.fromtimestamp(fleet.temporal_silent_since, UTC)
        message = f"the Temporal server has not answered the daemon since {since:%Y-%m-%d %H:%M:%S} UTC"
        return ServerState(error=Unreachable(message, next=advise("doctor")))
    if not fleet.are_operations_known:
        return ServerState()
    return ServerState(
        choose_shown_operations(each.run for each in fleet.open_operations),
        statuses=choose_shown_statuses(each for each in fleet.open_operations if each.run.is_cancellable),
    )


def choose_shown_operations(running: Iterable[OperationRun]) -> dict[str, str]:
    """Choose one operation for each cluster: one that changes nodes hides one that does not."""
    by_weight = sorted(running, key=lambda each: each.changes_nodes)
    return {each.cluster: each.operation for each in by_weight}


def choose_shown_statuses(statuses: Iterable[OperationStatus]) -> dict[str, OperationStatus]:
    """Choose one status for each cluster: an operation that waits for a person hides one that does not."""
    return {each.run.cluster: each for each in sorted(statuses, key=lambda each: bool(get_awaited_answer(each)))}


def add_daemon_findings(
    cluster: ClusterSummary,
    schedule_findings: Iterable[Finding],
    obstacles: Iterable[BackupObstacle],
    machine_findings: Iterable[Finding],
) -> ClusterSummary:
    """Add what keeps the daemon from taking backups. A store that cannot be read has a finding already.

    An edit that is not in force is a finding of the machine alone: only the file differs from the schedules.
    """
    if any(each.id == "inventory-not-in-force" for each in machine_findings):
        schedule_findings = (each for each in schedule_findings if each.id != "schedule-differs")
    blocked = (
        Finding(
            "daemon-blocked",
            "FAIL" if each.cause == "state-disk" else "WARN",
            "the daemon cannot take a backup",
            each.message,
            each.advice,
        )
        for each in obstacles
        if not each.cluster or (each.cluster == cluster.name and cluster.store.is_known)
    )
    findings = (*schedule_findings, *blocked)
    return replace(cluster, findings=(*cluster.findings, *findings)) if findings else cluster


def find_machine_findings(settings: HasState) -> tuple[Finding, ...]:
    damaged_files = find_damaged_files(settings.state, settings.state / "operations")
    return (*find_disk_findings(settings), *find_inventory_findings(settings), *damaged_files)


def find_disk_findings(settings: HasState) -> tuple[Finding, ...]:
    """Return findings about Quorate's own machine: without space for its records no backup starts."""
    if (free_bytes := state_directory.get_free_bytes(settings.state)) >= state_directory.LOW_BYTES:
        return ()
    full = state_directory.explain_full_disk(settings.state)
    message = full or f"the disk of {settings.state} is nearly full: {format_size(free_bytes)} free"
    evidence = "when it is full, no backup and no restore can start, since neither could be recorded"
    return (
        Finding(
            "state-disk",
            "FAIL" if full else "WARN",
            message,
            evidence,
            state_directory.advise_freeing_disk(settings.state),
        ),
    )


# The one next command after a diagnosis. Every screen that ends with advice about a cluster gets it here.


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
