"""The file in which the daemon publishes what it knows, so that `quorate` has to ask no node and no server."""

import os
import time
from pathlib import Path
from typing import Literal

from pydantic import BaseModel, ValidationError

from quorate.engine.operation import AwaitedApproval, Hold, OperationProgress
from worker.inventory_file import Settings
from worker.runtime.daemon_status import is_daemon_running, is_standby, read_daemon_record
from worker.runtime.operation_status import OperationStatus
from worker.runtime.temporal_server import replace_file
from worker.service.cluster_summary import ClusterSummary
from worker.service.fleet import Fleet
from worker.service.overview import find_machine_findings

FLEET_FILE = "fleet.json"  # relative to the state directory
STALE_S = 30.0
NOT_WATCHED = "the daemon does not watch this cluster yet"


class FleetFile(BaseModel, defer_build=True):
    format: Literal[1]
    pid: int
    published_at: float
    clusters: tuple[ClusterSummary, ...]
    open_operations: tuple[OperationStatus, ...]
    operations_observed_at: float
    temporal_silent_since: float | None


# The module of OperationStatus names these types without importing them.
FleetFile.model_rebuild(_types_namespace={each.__name__: each for each in (AwaitedApproval, Hold, OperationProgress)})


def write_fleet_file(state: Path, fleet: Fleet) -> None:
    contents = FleetFile(
        format=1,
        pid=os.getpid(),
        published_at=fleet.published_at,
        clusters=tuple(fleet.clusters.values()),
        open_operations=fleet.open_operations,
        operations_observed_at=fleet.operations_observed_at,
        temporal_silent_since=fleet.temporal_silent_since,
    )
    replace_file(state / FLEET_FILE, contents.model_dump_json(ensure_ascii=True))


def read_fleet_file(state: Path) -> FleetFile | None:
    """Read the file of any daemon, however old; None if it is missing, damaged or of another format."""
    try:
        return FleetFile.model_validate_json((state / FLEET_FILE).read_bytes())
    except (OSError, ValidationError):
        return None


def read_published_fleet(settings: Settings) -> Fleet | None:
    """Return what the running daemon knows about the clusters of this inventory; None if nothing recent is known."""
    if not is_daemon_running(settings) or is_standby(settings) or not (contents := read_fleet_file(settings.state)):
        return None
    if contents.pid != read_daemon_record(settings).get("pid") or abs(time.time() - contents.published_at) > STALE_S:
        return None
    known = {each.name: each for each in contents.clusters}
    return Fleet(
        {
            name: known.get(name)
            or ClusterSummary(name, each.environment, each.labels, unknown_reasons=(NOT_WATCHED,))
            for name, each in settings.inventory.clusters.items()
        },
        machine_findings=find_machine_findings(settings),
        open_operations=contents.open_operations,
        operations_observed_at=contents.operations_observed_at,
        temporal_silent_since=contents.temporal_silent_since,
        published_at=contents.published_at,
    )
