"""Collect the reasons why the daemon cannot take a backup, for `/readyz`, metrics and webhooks.

The findings about a change log, and a missing choice about encryption, go to the webhooks in the same way.
"""

import socket
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from quorate.backup.encryption_consent import advise_new_key, describe_missing_choice
from quorate.diagnosis.change_log import LATE_S, diagnose_change_log
from quorate.monitoring.incidents import format_incident
from quorate.monitoring.metrics import MetricSample, RunOutcome
from quorate.monitoring.notification_messages import (
    BLOCKED_OUTCOME,
    LOG_OUTCOME,
    UNENCRYPTED_OUTCOME,
    BackupObstacle,
    Notification,
    build_lasting_notification,
    draft_obstacle_notification,
    find_schedule_obstacle,
    find_store_obstacle,
)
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
        store_obstacles = {
            each.name: found for each in clusters if (found := find_store_obstacle(each.name, *each.store_failure))
        }
        stopped = {*paused_clusters, *store_obstacles}
        late = (each for cluster in clusters for each in self._find_schedule_obstacles(cluster, now, stopped))
        obstacles = (own_obstacle,) if own_obstacle else (*store_obstacles.values(), *late)
        self.readiness.cluster_obstacles = () if own_obstacle else obstacles
        undecided = [
            BackupObstacle(
                UNENCRYPTED_OUTCOME, describe_missing_choice(each.name), advise_new_key(each.name), each.name
            )
            for each in clusters
            if each.cluster.backup.is_encryption_undecided
        ]
        drafts = [
            *(
                draft_notification(each, BLOCKED_OUTCOME)
                for each in obstacles
                if not (each.operation or each is store_obstacles.get(each.cluster))  # they have other notifications
            ),
            *(each for cluster in clusters for each in self._draft_log_notifications(cluster, now)),
            *(draft_notification(each, UNENCRYPTED_OUTCOME) for each in undecided),
        ]
        self.incident_starts = {each.incident: self.incident_starts.get(each.incident, now) for each in drafts}
        self.notifications = tuple(
            build_lasting_notification(each, since=self.incident_starts[each.incident], now=now) for each in drafts
        )
        blocked_clusters = {each.cluster for each in obstacles}
        return tuple(
            MetricSample(
                "quorate_backup_possible", (each.name,), float(not own_obstacle and each.name not in blocked_clusters)
            )
            for each in clusters
        )

    def _draft_log_notifications(self, monitor: ClusterMonitor, now: float) -> Iterator[Notification]:
        """Find what is wrong with a change log. After a start of the daemon, the follower has time to catch up."""
        policy, follower = monitor.cluster.backup.continuous, monitor.follower
        if policy and follower and now - self.started_at > LATE_S:
            findings = tuple(diagnose_change_log(policy, follower, now))
            is_spooling = any(each.id == "log-not-offsite" for each in findings)
            for each in findings:
                if not (is_spooling and each.id in {"log-stuck", "log-behind"}):
                    reason = follower.stuck_reason if each.id == "log-not-offsite" else ""
                    why = ". ".join(filter(None, (f"{each.message}: {each.evidence}", reason)))
                    obstacle = BackupObstacle(each.id, why, each.advice, monitor.name)
                    yield replace(draft_notification(obstacle, LOG_OUTCOME), event=each.message)

    def _find_schedule_obstacles(
        self, monitor: ClusterMonitor, now: float, stopped_clusters: Collection[str]
    ) -> Iterator[BackupObstacle]:
        name, policy = monitor.name, monitor.cluster.backup
        if not policy.schedule or name in stopped_clusters:
            self.possible_since.pop(name, None)
            return
        last_backup = self.last_backups.get(name)
        waited_s = now - max(self.possible_since.setdefault(name, now), last_backup.ended if last_backup else 0.0)
        if schedule_obstacle := find_schedule_obstacle(
            name, last_backup, waited_s=waited_s, interval_s=policy.expected_s
        ):
            yield schedule_obstacle


def draft_notification(obstacle: BackupObstacle, outcome: str) -> Notification:
    incident = format_incident(obstacle.cluster or socket.gethostname(), obstacle.cause)
    return draft_obstacle_notification(obstacle, incident, outcome)
