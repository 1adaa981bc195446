"""Hold the newest fleet, and the version numbers that tell open pages when to load it again."""

import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace

from quorate.schedule.temporal_names import parse_schedule_cluster
from worker.service.health.cluster_summary import QuorumSummary
from worker.service.health.fleet import Fleet
from worker.service.health.fleet_file import STALE_S

AGES_S = 30.0  # all versions change this often, so that open pages show true ages
STOPPED_REASON = "the daemon has stopped updating its figures; see its log"


@dataclass(slots=True)
class FleetPublisher:
    """One thread publishes, and any thread reads."""

    fleet: Fleet = field(default_factory=Fleet)
    versions: dict[str, int] = field(default_factory=dict)  # by cluster; "" for the fleet

    def get_fleet(self) -> Fleet:
        """Return the fleet. If the thread that publishes is stuck, nothing in it is known any longer."""
        fleet = self.fleet
        if time.time() - fleet.published_at <= STALE_S:
            return fleet
        clusters = {
            name: replace(
                each,
                quorum=QuorumSummary(observed_at=each.quorum.observed_at),
                loss=None,
                unknown_reasons=(STOPPED_REASON,),
            )
            for name, each in fleet.clusters.items()
        }
        return replace(fleet, clusters=clusters, open_operations=(), operations_observed_at=0.0)

    def get_version(self, cluster: str) -> int:
        return self.versions.get(cluster, 0) + int(time.monotonic() // AGES_S)

    def publish_fleet(self, fleet: Fleet) -> None:
        previous, self.fleet = self.fleet, fleet
        changed = set(list_changed_clusters(previous, fleet))
        if changed:
            changed.add("")
        for name in {*changed, *list_surveyed_clusters(previous, fleet)}:
            self.versions[name] = self.versions.get(name, 0) + 1


def list_changed_clusters(old: Fleet, new: Fleet) -> Iterator[str]:
    """List the clusters about which there is something new to show."""
    if (old.are_operations_known, old.machine_findings) != (new.are_operations_known, new.machine_findings):
        yield from new.clusters
    yield from list_changed_keys(old.clusters, new.clusters)
    yield from map(parse_schedule_cluster, list_changed_keys(old.schedules, new.schedules))
    old_open, new_open = ({each.run: each for each in fleet.open_operations} for fleet in (old, new))
    yield from (run.cluster for run in list_changed_keys(old_open, new_open))
    for operation in list_changed_keys(old.finished_operations, new.finished_operations):
        if finished := new.finished_operations.get(operation):
            yield from (run.cluster for run in finished.runs)


def list_surveyed_clusters(old: Fleet, new: Fleet) -> Iterator[str]:
    """List the clusters with a new survey. It changes their own pages, even if it has found nothing new."""
    return (
        name for name, each in new.clusters.items() if each.surveyed_at != old.clusters.get(name, each).surveyed_at
    )


def list_changed_keys[Key](old: Mapping[Key, object], new: Mapping[Key, object]) -> Iterator[Key]:
    if old is not new:
        yield from old.keys() - new.keys()
        yield from (key for key, value in new.items() if (before := old.get(key)) is not value and before != value)
