"""The file in which the daemon publishes what it knows, so that `quorate` has to ask no node and no server."""

import os
import time
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any, Literal

from pydantic import BaseModel, TypeAdapter, ValidationError

from activities.durable_files import replace_file
from worker.inventory_file import HasState, Settings, UnparsedSettings, WatchedFiles
from worker.runtime.daemon_status import is_daemon_running, is_standby, read_daemon_record
from worker.runtime.inventory_status import STATUS_FILE, read_applied_hash
from worker.runtime.operation_status import OperationStatus
from worker.service.diagnosis.cluster_summary import ClusterSummary
from worker.service.diagnosis.fleet import FEW_CLUSTERS, Fleet, FleetFilter
from worker.service.diagnosis.overview import (
    Overview,
    build_fleet_overview,
    build_server_state,
    find_machine_findings,
)
from worker.service.settings import open_unparsed_settings
lazy from quorate.engine.operation import AwaitedApproval, Hold, OperationProgress

FLEET_FILE = "fleet.json"  # relative to the state directory
STALE_S = 30.0
NOT_WATCHED_REASON = "the daemon does not watch this cluster yet"


class FleetFile(BaseModel, defer_build=True):
    format: Literal[1]
    pid: int
    published_at: float
    clusters: tuple[ClusterSummary, ...]
    runs: dict[str, str] | None  # this and `statuses` are those of ServerState
    statuses: dict[str, Any]
    temporal_silent_since: float | None
    include: tuple[str, ...] = ()  # this and `console_url` spare a command the parsing of the inventory
    console_url: str = ""


@cache
def get_status_adapter() -> TypeAdapter[OperationStatus]:
    """Load the types that a status names. That takes long, and mostly only backups run, which need no status."""
    adapter = TypeAdapter(OperationStatus)
    adapter.rebuild(_types_namespace={each.__name__: each for each in (AwaitedApproval, Hold, OperationProgress)})
    return adapter


def write_fleet_file(settings: Settings, fleet: Fleet) -> None:
    server = build_server_state(fleet)
    contents = FleetFile(
        format=1,
        pid=os.getpid(),
        published_at=fleet.published_at,
        clusters=tuple(fleet.clusters.values()),
        runs=server.runs,
        statuses={
            name: get_status_adapter().dump_python(each, mode="json") for name, each in server.statuses.items()
        },
        temporal_silent_since=fleet.temporal_silent_since,
        include=settings.include,
        console_url=settings.console_url,
    )
    replace_file(settings.state / FLEET_FILE, contents.model_dump_json(ensure_ascii=True).encode())


def read_fleet_file(state: Path) -> FleetFile | None:
    """Read the file of any daemon, however old; None if it is missing, damaged or of another format."""
    try:
        return FleetFile.model_validate_json((state / FLEET_FILE).read_bytes())
    except OSError, ValidationError:
        return None


def read_published_overview(settings: Settings, fleet_filter: FleetFilter) -> Overview | None:
    """Return what the running daemon knows about the clusters of this inventory; None if nothing recent is known."""
    if not (contents := read_current_file(settings)):
        return None
    summaries = {each.name: each for each in contents.clusters}
    contents.clusters = tuple(
        summaries.get(name)
        or ClusterSummary(name, each.environment, each.labels, unknown_reasons=(NOT_WATCHED_REASON,))
        for name, each in settings.inventory.clusters.items()
    )
    return build_published_overview(settings, contents, fleet_filter)


def read_overview_without_parsing(config: Path | None, fleet_filter: FleetFilter) -> Overview | None:
    """Return the overview of a large fleet if its daemon has parsed these very files; otherwise None.

    To parse a thousand clusters takes longer than the rest of the command.
    """
    if not (settings := open_unparsed_settings(config)):
        return None
    contents = read_current_file(settings)
    if contents and len(contents.clusters) > FEW_CLUSTERS and was_in_force(settings, contents):
        return build_published_overview(settings, contents, fleet_filter)
    return None


def was_in_force(settings: UnparsedSettings, contents: FleetFile) -> bool:
    """Tell whether the daemon worked by the present contents of the inventory's files when it published."""
    if not (sha256 := read_applied_hash(settings.state)):
        return False
    try:
        applied_at = (settings.state / STATUS_FILE).stat().st_mtime
    except OSError:
        return False
    files = WatchedFiles(settings.path, contents.include)  # the hash covers an edit of `include` itself
    return applied_at < contents.published_at and (
        sha256 == files.hash_contents() or sha256 == files.follow_include().hash_contents()
    )


def read_current_file(settings: HasState) -> FleetFile | None:
    """Read the file if the active daemon of this machine has written it recently."""
    if not is_daemon_running(settings) or is_standby(settings) or not (contents := read_fleet_file(settings.state)):
        return None
    is_recent = abs(time.time() - contents.published_at) <= STALE_S
    return contents if is_recent and contents.pid == read_daemon_record(settings).get("pid") else None


def build_published_overview(settings: HasState, contents: FleetFile, fleet_filter: FleetFilter) -> Overview | None:
    """Return None if the file has the status of an operation that this version cannot read."""
    fleet = Fleet(
        {each.name: each for each in contents.clusters},
        machine_findings=find_machine_findings(settings),
        temporal_silent_since=contents.temporal_silent_since,
    )
    overview = build_fleet_overview(fleet, fleet_filter)
    try:
        statuses = {name: get_status_adapter().validate_python(each) for name, each in contents.statuses.items()}
    except ValidationError:
        return None
    server = replace(overview.server, runs=contents.runs, statuses=statuses)
    return replace(overview, server=server, console_url=contents.console_url)
