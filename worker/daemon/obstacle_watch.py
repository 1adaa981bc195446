"""Collect the reasons why the daemon cannot take a backup, for `/readyz`, metrics and webhooks."""

import socket
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from quorate.monitoring.incidents import format_incident
from quorate.monitoring.metrics import MetricSample, RunOutcome
from quorate.monitoring.notifications import Notification, build_obstacle_notification
from quorate.monitoring.obstacles import BackupObstacle, find_schedule_obstacle, find_store_obstacle
from worker.daemon.cluster_monitor import ClusterMonitor
from worker.daemon.health import DaemonReadiness


@dataclass(slots=True)
class ObstacleWatch:
    """The obstacles of one daemon. One of its machine hides those of the clusters, because it causes them."""

    readiness: DaemonReadiness
    last_backups: Mapping[str, RunOutcome] = field(default_factory=dict)  # by cluster
    paused: Collection[str] = ()  # clusters whose backup schedule is paused
    able_since: dict[str, float] = field(default_factory=dict)  # by cluster: since when a backup could have run
    began: dict[str, float] = field(default_factory=dict)  # by incident
    notices: tuple[Notification, ...] = ()

    def look(self, clusters: Sequence[ClusterMonitor], now: float) -> tuple[MetricSample, ...]:
        """Publish the present obstacles, and return whether a backup of each cluster is possible."""
        own = self.readiness.find_own_obstacle()
        if own:
            self.able_since = {}
        obstacles = (own,) if own else tuple(each for cluster in clusters for each in self._judge(cluster, now))
        self.readiness.clusters = () if own else obstacles
        by_incident = {
            format_incident(each.cluster or socket.gethostname(), each.cause): each
            for each in obstacles
            if not each.operation
        }
        self.began = {name: self.began.get(name, now) for name in by_incident}
        self.notices = tuple(
            build_obstacle_notification(each, name, since=self.began[name], now=now)
            for name, each in by_incident.items()
        )
        blocked = {each.cluster for each in obstacles}
        return tuple(
            MetricSample("quorate_backup_possible", (each.name,), float(not own and each.name not in blocked))
            for each in clusters
        )

    def _judge(self, monitor: ClusterMonitor, now: float) -> Iterator[BackupObstacle]:
        name, policy = monitor.name, monitor.cluster.backup
        store = find_store_obstacle(name, monitor.stock.error, time.monotonic() - monitor.stock.failing_since)
        if store:
            yield store
        if store or not policy.schedule or name in self.paused:
            self.able_since.pop(name, None)
            return
        last = self.last_backups.get(name)
        waited_s = now - max(self.able_since.setdefault(name, now), last.ended if last else 0.0)
        if schedule := find_schedule_obstacle(name, last, waited_s=waited_s, interval_s=policy.expected_s):
            yield schedule
