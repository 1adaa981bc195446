"""Build the overview afresh: ask the nodes, the stores and the Temporal server."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from functools import partial

lazy from temporalio.service import RPCError

from quorate.common.errors import NoDaemon, QuorateError
from quorate.diagnosis.advisor import RUNNING_DAEMON
from quorate.diagnosis.finding import Finding
from quorate.engine.temporal_names import parse_schedule_cluster
from quorate.inventory.models import Cluster
from worker.inventory_file import Settings
from worker.runtime.daemon_status import is_daemon_running
from worker.runtime.health_file import read_daemon_obstacles
from worker.runtime.partial_wiring import open_survey_wiring
from worker.runtime.temporal_connection import query_few_at_once
from worker.runtime.wiring import Wiring
from worker.service.diagnosis.cluster_health import (
    ClusterHealth,
    add_daemon_state,
    read_cluster_health,
    read_drills,
    summarize_health,
)
from worker.service.diagnosis.fleet import FEW_CLUSTERS, NO_FILTER, FleetFilter
from worker.service.diagnosis.overview import (
    Overview,
    ServerState,
    add_daemon_findings,
    choose_shown_operations,
    choose_shown_statuses,
    describe_missing_daemon,
    find_machine_findings,
)
from worker.service.server_query import check_daemon_polls, ignore, query_server
from worker.service.threads import start_thread
lazy from worker.runtime.operations_client import OperationsClient
lazy from worker.service.schedules.schedule_status import (
    find_schedule_findings,
    list_schedule_ids,
    read_schedule_status,
)
lazy from worker.service.schedules.wanted_schedules import list_wanted_schedules

SCHEDULE_S = 0.2  # more time for the server, for the schedules of each cluster
FRESH_SURVEYS_AT_ONCE = FEW_CLUSTERS  # each takes about 14 threads for three members


async def read_overview(
    wiring: Wiring, fleet_filter: FleetFilter = NO_FILTER, warn: Callable[[str], None] = ignore
) -> Overview:
    """Survey the selected clusters and query the server. `warn` is told if connecting is slow."""
    settings, clusters = wiring.settings, wiring.settings.inventory.clusters
    names = sorted(name for name, each in clusters.items() if fleet_filter.matches_settings(name, each))
    if len(clusters) <= FEW_CLUSTERS:
        # The surveys start first, because they can run while Temporal's client is being loaded.
        surveys = start_thread(partial(survey_clusters, wiring, names))
        healths, server = await asyncio.gather(surveys, read_server_state(settings, names, warn))
    else:  # beside many surveys, loading a library would use up the time limit of a request
        open_stores(wiring, names)
        healths = await start_thread(partial(survey_clusters, wiring, names))
        server = await read_server_state(settings, names, warn)
    return await asyncio.to_thread(build_overview, settings, healths, server, fleet_filter)


def open_stores(wiring: Wiring, names: Sequence[str]) -> None:
    """Load the adapters and build their clients. The surveys report any error."""
    for name in names:
        with suppress(QuorateError):
            wiring.stores.at(wiring.settings.get_store(name))


def survey_clusters(wiring: Wiring, names: Sequence[str]) -> tuple[ClusterHealth, ...]:
    """Survey some clusters at a time. Few clusters share their connections, and with them a jump host's login."""
    all_drills = read_drills(wiring)

    def read_health(name: str) -> ClusterHealth:
        if len(names) <= FEW_CLUSTERS:
            return read_cluster_health(wiring, name, all_drills)
        with open_survey_wiring(wiring) as own_wiring:
            return read_cluster_health(own_wiring, name, all_drills)

    with ThreadPoolExecutor(FRESH_SURVEYS_AT_ONCE) as pool:
        return tuple(pool.map(read_health, names))


def build_overview(
    settings: Settings, healths: Iterable[ClusterHealth], server: ServerState, fleet_filter: FleetFilter = NO_FILTER
) -> Overview:
    """Add what the server and the files of the daemon say to the health of the clusters."""
    obstacles = read_daemon_obstacles(settings)
    daemon = describe_missing_daemon(settings) if isinstance(server.error, NoDaemon) else RUNNING_DAEMON
    summaries = (summarize_health(add_daemon_state(each, daemon, server.runs)) for each in healths)
    machine_findings = find_machine_findings(settings)
    clusters = fleet_filter.select_clusters(
        add_daemon_findings(each, server.schedule_findings.get(each.name, ()), obstacles, machine_findings)
        for each in summaries
    )
    return Overview(
        clusters,
        server,
        machine_findings,
        has_daemon=server.error is None or is_daemon_running(settings),
        hidden_count=len(settings.inventory.clusters) - len(clusters),
        daemon=daemon,
    )


async def read_server_state(settings: Settings, names: Sequence[str], warn: Callable[[str], None]) -> ServerState:
    """Query the server. If it does not answer, the state has the error."""
    try:
        return await query_server(
            settings, partial(query_server_state, names=names), warn, extra_s=SCHEDULE_S * len(names)
        )
    except QuorateError as error:
        return ServerState(error=error)


async def query_server_state(operations: OperationsClient, names: Sequence[str]) -> ServerState:
    running = await operations.list_indexed_open_runs()
    statuses = await asyncio.gather(*(operations.read_status(each) for each in running if each.is_cancellable))
    state = ServerState(
        choose_shown_operations(running),
        await read_schedule_findings(operations, names),
        choose_shown_statuses(statuses),
    )
    try:
        await check_daemon_polls(operations)
    except NoDaemon as error:
        return replace(state, error=error)
    return state


async def read_schedule_findings(
    operations: OperationsClient, names: Sequence[str]
) -> dict[str, tuple[Finding, ...]]:
    """Return findings by cluster; none if these clusters have no schedule, or if the server does not answer."""
    if not any(map(has_schedule, map(operations.settings.get_cluster, names))):
        return {}
    wanted, selected = list_wanted_schedules(operations.settings), set(names)
    try:
        all_ids = {*wanted, *await list_schedule_ids(operations.client, operations.names)}
        ids = sorted(each for each in all_ids if parse_schedule_cluster(each) in selected)
        statuses = await query_few_at_once(partial(read_schedule_status, operations.client), ids)
    except RPCError:
        return {}
    findings: dict[str, tuple[Finding, ...]] = {}
    for schedule_id, status in zip(ids, statuses, strict=True):
        cluster = parse_schedule_cluster(schedule_id)
        findings[cluster] = (
            *findings.get(cluster, ()),
            *find_schedule_findings(schedule_id, wanted.get(schedule_id), status),
        )
    return findings


def has_schedule(cluster: Cluster) -> bool:
    """Whether the daemon runs scheduled work on this cluster."""
    drills = cluster.drills.scenarios.values() if cluster.drills else ()
    return bool(cluster.backup.schedule or cluster.maintenance) or any(each.schedule for each in drills)
