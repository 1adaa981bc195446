"""Collect the reasons why the daemon cannot take a backup, for `/readyz`, metrics and webhooks.

The findings about a change log, and a missing choice about encryption, go to the webhooks in the same way.
"""

import socket
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from quorate.backup.encryption_consent import advise_new_key, describe_missing_choice
from quorate.diagnosis.change_log import LATE_S, diagnose_change_log
from quorate.monitoring.incidents import format_incident
from quorate.monitoring.metrics import MetricSample, RunOutcome
from quorate.monitoring.notifications import (
    BLOCKED_OUTCOME,
    LOG_OUTCOME,
    UNENCRYPTED_OUTCOME,
    Notification,
    build_obstacle_notification,
)
from quorate.monitoring.obstacles import BackupObstacle, find_schedule_obstacle, find_store_obstacle
from worker.daemon.monitoring.cluster_monitor import ClusterMonitor
from worker.daemon.process.health import DaemonReadiness


@dataclass(slots=True)
class ObstacleWatch:
    """Tracks the obstacles to backups. One of the daemon itself causes those of the clusters, and hides them."""

    readiness: DaemonReadiness
    last_backups: Mapping[str, RunOutcome] = field(default_factory=dict)  # by cluster
    possible_since: dict[str, float] = field(default_factory=dict)  # by cluster: since when a backup could have run
    incident_starts: dict[str, float] = field(default_factory=dict)  # by incident: when it began
    notifications: tuple[Notification, ...] = ()
    started_at: float = field(default_factory=time.time)

    def check_clusters(
        self, clusters: Sequence[ClusterMonitor], now: float, paused_clusters: Collection[str] = ()
    ) -> tuple[MetricSample, ...]:
        """Publish the present obstacles, and return whether a backup of each cluster is possible."""
        own_obstacle = self.readiness.find_own_obstacle()
        if own_obstacle:
            self.possible_since = {}
        obstacles = (
            (own_obstacle,)
            if own_obstacle
            else tuple(
                each for cluster in clusters for each in self._find_cluster_obstacles(cluster, now, paused_clusters)
            )
        )
        self.readiness.cluster_obstacles = () if own_obstacle else obstacles
        log_obstacles = [each for cluster in clusters for each in self._find_log_obstacles(cluster, now)]
        undecided = [
            BackupObstacle(
                UNENCRYPTED_OUTCOME, describe_missing_choice(each.name), advise_new_key(each.name), each.name
            )
            for each in clusters
            if each.cluster.backup.is_encryption_undecided
        ]
        outcomes = {UNENCRYPTED_OUTCOME: UNENCRYPTED_OUTCOME} | {each.cause: LOG_OUTCOME for each in log_obstacles}
        by_incident = {
            format_incident(each.cluster or socket.gethostname(), each.cause): each
            for each in (*obstacles, *log_obstacles, *undecided)
            if not each.operation
        }
        self.incident_starts = {name: self.incident_starts.get(name, now) for name in by_incident}
        self.notifications = tuple(
            build_obstacle_notification(
                each,
                name,
                since=self.incident_starts[name],
                now=now,
                outcome=outcomes.get(each.cause, BLOCKED_OUTCOME),
            )
            for name, each in by_incident.items()
        )
        blocked_clusters = {each.cluster for each in obstacles}
        return tuple(
            MetricSample(
                "quorate_backup_possible", (each.name,), float(not own_obstacle and each.name not in blocked_clusters)
            )
            for each in clusters
        )

    def _find_log_obstacles(self, monitor: ClusterMonitor, now: float) -> Iterator[BackupObstacle]:
        """Find what is wrong with a change log. After a start of the daemon, the follower has time to catch up."""
        policy, follower = monitor.cluster.backup.continuous, monitor.follower
        if policy and follower and now - self.started_at > LATE_S:
            for each in diagnose_change_log(policy, follower, now):
                yield BackupObstacle(each.id, f"{each.message}: {each.evidence}", each.advice, monitor.name)

    def _find_cluster_obstacles(
        self, monitor: ClusterMonitor, now: float, paused_clusters: Collection[str]
    ) -> Iterator[BackupObstacle]:
        name, policy = monitor.name, monitor.cluster.backup
        store_obstacle = find_store_obstacle(name, *monitor.store_failure)
        if store_obstacle:
            yield store_obstacle
        if store_obstacle or not policy.schedule or name in paused_clusters:
            self.possible_since.pop(name, None)
            return
        last_backup = self.last_backups.get(name)
        waited_s = now - max(self.possible_since.setdefault(name, now), last_backup.ended if last_backup else 0.0)
        if schedule_obstacle := find_schedule_obstacle(
            name, last_backup, waited_s=waited_s, interval_s=policy.expected_s
        ):
            yield schedule_obstacle
