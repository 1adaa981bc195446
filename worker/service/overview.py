"""The overview of all clusters: their health, what runs on them, and what keeps the daemon from taking backups."""

import asyncio
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING

from quorate.diagnosis.finding import Finding
from quorate.diagnosis.quorum import mark_claim_running
from quorate.errors import NoDaemon, QuorateError
from quorate.inventory.models import Cluster
from quorate.schedule.temporal_names import parse_schedule_cluster
from quorate.text.quantities import format_size
from worker.inventory_file import Settings
from worker.runtime.daemon_status import is_daemon_running
from worker.runtime.health_file import read_daemon_obstacles
from worker.runtime.inventory_status import find_inventory_findings
from worker.runtime.wiring import Wiring
from worker.service.cluster_health import ClusterHealth, read_cluster_health, read_drills
from worker.service.open_operation import get_awaited_answer
from worker.service.server_query import check_daemon_polls, ignore, query_server
from worker.service.threads import start_thread
from worker.state import state_disk

if TYPE_CHECKING:  # without a daemon, Temporal's client is never loaded
    from worker.runtime.operations_client import OperationRun, OperationsClient, OperationStatus


@dataclass(frozen=True, slots=True)
class ServerState:
    """What the Temporal server knows. Each mapping is by the name of the cluster."""

    runs: dict[str, str] | None = None  # the id of the running operation; None if no server answered
    schedule_findings: dict[str, tuple[Finding, ...]] = field(default_factory=dict)
    statuses: "dict[str, OperationStatus]" = field(default_factory=dict)  # of operations that may wait for a person
    error: QuorateError | None = None  # names the part that is silent, slow or missing

    def get_running_operation(self, cluster: str) -> str | None:
        return (self.runs or {}).get(cluster)

    def can_back_up(self, health: ClusterHealth) -> bool:
        """Whether a backup of the cluster could start now."""
        return health.state != "FAIL" and not self.error and self.get_running_operation(health.name) is None

    def add_findings(self, health: ClusterHealth) -> ClusterHealth:
        """Add the findings about schedules, and say so if the operation that has claimed the nodes still runs."""
        context, findings = health.context, health.findings
        if context.claim and context.claim == self.get_running_operation(health.name):
            findings = tuple(mark_claim_running(each, context) if each.id == "claimed" else each for each in findings)
        return replace(health, findings=(*findings, *self.schedule_findings.get(health.name, ())))


@dataclass(frozen=True, slots=True)
class Overview:
    """Everything that `quorate` shows."""

    clusters: tuple[ClusterHealth, ...]
    server: ServerState
    machine_findings: tuple[Finding, ...] = ()  # about Quorate's own machine and its inventory
    has_daemon: bool = True

    @property
    def cluster_findings(self) -> tuple[Finding, ...]:
        return tuple(finding for health in self.clusters for finding in health.findings)

    @property
    def has_findings(self) -> bool:
        return bool(self.machine_findings or self.cluster_findings)


async def read_overview(wiring: Wiring, warn: Callable[[str], None] = ignore) -> Overview:
    """Survey all clusters and query the server, all at the same time. `warn` is told if connecting is slow."""
    # The surveys start first, because they can run while Temporal's client is being loaded.
    surveys = start_thread(partial(read_all_clusters, wiring))
    clusters, server = await asyncio.gather(surveys, read_server_state(wiring.settings, warn))
    return await asyncio.to_thread(build_overview, wiring.settings, clusters, server)


def read_all_clusters(wiring: Wiring) -> tuple[ClusterHealth, ...]:
    names, all_drills = sorted(wiring.settings.inventory.clusters), read_drills(wiring)
    with ThreadPoolExecutor(len(names)) as pool:
        return tuple(pool.map(lambda name: read_cluster_health(wiring, name, all_drills), names))


def build_overview(settings: Settings, clusters: Iterable[ClusterHealth], server: ServerState) -> Overview:
    """Add what the server and the files of the daemon say to the health of the clusters."""
    return Overview(
        add_daemon_obstacles(settings, map(server.add_findings, clusters)),
        server,
        (*find_disk_findings(settings), *find_inventory_findings(settings)),
        has_daemon=server.error is None or is_daemon_running(settings),
    )


def add_daemon_obstacles(settings: Settings, clusters: Iterable[ClusterHealth]) -> tuple[ClusterHealth, ...]:
    """Add a finding to each cluster concerned. A store that this process cannot read either has one already."""
    obstacles = read_daemon_obstacles(settings)

    def add_findings(health: ClusterHealth) -> ClusterHealth:
        findings = (
            Finding("daemon-blocked", "WARN", "the daemon cannot take a backup", each.message, each.advice)
            for each in obstacles
            if not each.cluster or (each.cluster == health.name and not health.survey.store)
        )
        return replace(health, findings=(*health.findings, *findings))

    return tuple(map(add_findings, clusters))


def find_disk_findings(settings: Settings) -> tuple[Finding, ...]:
    """Return findings about Quorate's own machine: without space for its records no backup starts."""
    if (free_bytes := state_disk.get_free_bytes(settings.state)) >= state_disk.LOW_BYTES:
        return ()
    message = (
        state_disk.explain_full_disk(settings.state)
        or f"the disk of {settings.state} is nearly full: {format_size(free_bytes)} free"
    )
    evidence = "when it is full, no backup and no restore can start, since neither could be recorded"
    return (Finding("state-disk", "WARN", message, evidence, state_disk.advise_freeing_disk(settings.state)),)


async def read_server_state(settings: Settings, warn: Callable[[str], None]) -> ServerState:
    """Query the server. If it does not answer, the state has the error."""
    try:
        return await query_server(settings, query_server_state, warn=warn)
    except QuorateError as error:
        return ServerState(error=error)


async def query_server_state(operations: "OperationsClient") -> ServerState:
    running = await operations.list_indexed_open_runs()
    statuses = await asyncio.gather(*(operations.read_status(each) for each in running if each.is_cancellable))
    waiting_last = sorted(statuses, key=lambda each: bool(get_awaited_answer(each)))
    state = ServerState(
        choose_shown_operations(running),
        await read_schedule_findings(operations),
        {each.run.cluster: each for each in waiting_last},
    )
    try:
        await check_daemon_polls(operations)
    except NoDaemon as error:
        return replace(state, error=error)
    return state


def choose_shown_operations(running: "Iterable[OperationRun]") -> dict[str, str]:
    """Choose one operation for each cluster: one that changes nodes hides one that does not."""
    by_weight = sorted(running, key=lambda each: each.changes_nodes)
    return {each.cluster: each.operation for each in by_weight}


async def read_schedule_findings(operations: "OperationsClient") -> dict[str, tuple[Finding, ...]]:
    """Return findings by cluster; none if the inventory has no schedule, or if the server does not answer."""
    if not any(map(has_schedule, operations.settings.inventory.clusters.values())):
        return {}
    from temporalio.service import RPCError  # both load Temporal's client

    from worker.service.schedule_status import find_schedule_findings, survey_schedules

    try:
        schedules = await survey_schedules(operations.settings, operations.client)
    except RPCError:
        return {}
    findings: dict[str, tuple[Finding, ...]] = {}
    for schedule_id, (wanted, actual) in schedules.items():
        cluster = parse_schedule_cluster(schedule_id)
        findings[cluster] = (*findings.get(cluster, ()), *find_schedule_findings(schedule_id, wanted, actual))
    return findings


def has_schedule(cluster: Cluster) -> bool:
    """Whether the daemon runs scheduled work on this cluster."""
    drills = cluster.drills.scenarios.values() if cluster.drills else ()
    return bool(cluster.backup.schedule or cluster.maintenance) or any(each.schedule for each in drills)
