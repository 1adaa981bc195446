"""Show in `quorate` why the daemon cannot take a backup."""

from collections.abc import Iterable
from dataclasses import replace
from typing import TYPE_CHECKING

from quorate.diagnosis.finding import Finding
from worker.inventory_file import Settings
from worker.runtime.health_file import read_daemon_obstacles

if TYPE_CHECKING:
    from worker.service.cluster_health import ClusterHealth


def add_daemon_obstacles(settings: Settings, clusters: Iterable["ClusterHealth"]) -> tuple["ClusterHealth", ...]:
    """Add a finding to each cluster concerned. A store that this command cannot read either has one already."""
    obstacles = read_daemon_obstacles(settings)

    def add_findings(health: "ClusterHealth") -> "ClusterHealth":
        findings = (
            Finding("daemon-blocked", "WARN", "the daemon cannot take a backup", each.message, each.next)
            for each in obstacles
            if not each.cluster or (each.cluster == health.case.name and not health.seen.store)
        )
        return replace(health, findings=(*health.findings, *findings))

    return tuple(map(add_findings, clusters))
