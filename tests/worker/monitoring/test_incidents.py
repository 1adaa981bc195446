"""A daemon that cannot take a backup says so; one cause is one incident, which the next success resolves."""

import time
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from quorate.common.advice import Advice
from quorate.common.errors import Unreachable
from quorate.common.operation_ids import format_operation_id
from quorate.monitoring.notification_messages import BackupObstacle
from tests.support.monitoring.daemon_metrics import MetricsExporter, MonitoredCluster, UnreachableStores
from tests.support.monitoring.webhook_server import WebhookServer, run_webhook_server
from worker.runtime.inventory_status import APPLIED, BROKEN, InventoryStatus, write_inventory_status

FULL_DISK = BackupObstacle("state-disk", "the disk is full", Advice("df -h"))
SUCCESS = {"backup": "verified", "verify": "sound", "prune": "pruned"}


@dataclass
class PagedDaemon:
    """A daemon with a webhook for PagerDuty, and a cluster with two stores."""

    site: MonitoredCluster
    hook: WebhookServer
    exporter: MetricsExporter
    order: Iterator[int] = field(default_factory=lambda: count(int(time.time() * 1000)))

    def record(self, kind: str, error: str = "") -> None:
        outcome: dict[str, Any] = {"outcome": SUCCESS[kind]}
        if error:
            outcome = {"outcome": "failed", "error": {"kind": error, "message": f"{kind}: no"}}
        self.site.record(format_operation_id(kind, next(self.order), 0), outcome)

    def send(self) -> list[tuple[str, str]]:
        """Return action and cause of the new events."""
        before = len(self.hook.bodies)
        self.exporter.notify()
        return [(each["event_action"], each["dedup_key"].rpartition("/")[2]) for each in self.hook.bodies[before:]]

    @property
    def state(self) -> tuple[float | None, str]:
        possible = self.exporter.figure("quorate_backup_possible", cluster="demo")
        return possible, self.exporter.monitor.readiness.explain_not_ready()


@pytest.fixture
def daemon(tmp_path: Path) -> Iterator[PagedDaemon]:
    with run_webhook_server() as hook:
        (tmp_path / "url").write_text(hook.url)
        (tmp_path / "key").write_text(" routing-key\r\n\n")
        webhook = f"{{form: pagerduty, url: 'file:{tmp_path}/url', key: 'file:{tmp_path}/key'}}"
        site = MonitoredCluster(tmp_path, f"notify: {{webhooks: [{webhook}]}}\n")
        exporter = site.exporter()
        exporter.look()
        yield PagedDaemon(site, hook, exporter)


def test_wrong_key_is_one_incident_that_next_backup_resolves(daemon: PagedDaemon) -> None:
    for kind in (*SUCCESS,) * 3:
        daemon.record(kind, "denied")
    assert daemon.send() == [("trigger", "denied")]
    assert daemon.state == (0, "the last backup of demo failed: backup: no")
    daemon.record("backup")
    assert daemon.send() == [("resolve", "denied")]
    assert daemon.state == (1, "")
    assert {each["routing_key"] for each in daemon.hook.bodies} == {"routing-key"}
    daemon.record("backup", "denied")
    assert daemon.send() == [("trigger", "denied")]


def test_second_cause_is_second_incident(daemon: PagedDaemon) -> None:
    daemon.record("backup", "denied")
    daemon.record("backup", "unreachable")
    assert daemon.send() == [("trigger", "denied"), ("trigger", "unreachable")]


def test_prune_that_fails_in_one_of_two_stores_stays_one_incident(daemon: PagedDaemon) -> None:
    events = []
    for error in ("denied", "denied", ""):
        for kind, failure in (("backup", ""), ("prune", ""), ("prune", error)):
            daemon.record(kind, failure)
            events += daemon.send()
    assert events == [("trigger", "upkeep-denied"), ("resolve", "upkeep-denied")]


def test_open_incident_of_a_verification_does_not_hide_that_backups_fail(daemon: PagedDaemon) -> None:
    daemon.record("verify", "unreachable")
    assert daemon.send() == [("trigger", "upkeep-unreachable")]
    daemon.record("backup", "unreachable")
    assert daemon.send() == [("trigger", "unreachable")]


def test_restart_neither_repeats_nor_resolves_open_incident(daemon: PagedDaemon) -> None:
    daemon.record("backup", "denied")
    daemon.send()
    daemon.exporter = daemon.site.exporter()
    daemon.exporter.look()
    daemon.record("backup", "denied")
    assert daemon.send() == []
    daemon.record("backup")
    assert daemon.send() == [("resolve", "denied")]


def test_store_that_stays_away_is_one_incident_with_the_backups_that_fail_for_it(daemon: PagedDaemon) -> None:
    monitors, stores = daemon.exporter.monitor.clusters[0].stores, daemon.exporter.monitor.wiring.stores
    daemon.exporter.use(UnreachableStores())
    for each in monitors:
        with pytest.raises(Unreachable):
            each.read_catalogue()
    assert daemon.send() == []
    for each in monitors:
        each.failing_since -= 31
    assert daemon.send() == [("trigger", "here"), ("trigger", "far")]
    assert daemon.state == (0, "the store of demo cannot be read: the store does not answer")
    daemon.record("backup", "unreachable")
    daemon.exporter.use(stores)
    assert daemon.send() == [("resolve", "here"), ("resolve", "far")]


def test_silent_store_prevents_backups_only_if_no_other_store_answers(daemon: PagedDaemon) -> None:
    first, second = daemon.exporter.monitor.clusters[0].stores
    first.read_started_at = time.monotonic() - 31
    assert (daemon.send(), daemon.state) == ([("trigger", "here")], (1, ""))
    assert daemon.exporter.figure("quorate_store_reachable", cluster="demo", store="here") == 0
    second.read_started_at = time.monotonic() - 31
    assert (("trigger", "far") in daemon.send(), daemon.state[0]) == (True, 0)


def test_full_disk_is_notified_once_although_nothing_can_be_written(daemon: PagedDaemon) -> None:
    (daemon.site.settings.state / "notices.json").unlink(missing_ok=True)
    (daemon.site.settings.state / "notices.json").mkdir()
    readiness = daemon.exporter.monitor.readiness
    readiness.machine_obstacle = FULL_DISK
    assert daemon.send() + daemon.send() == [("trigger", "state-disk")]
    assert daemon.state == (0, "the disk is full")
    readiness.machine_obstacle = None
    assert daemon.send() + daemon.send() == [("resolve", "state-disk")]


def test_lasting_incident_is_sent_again_after_a_day(daemon: PagedDaemon) -> None:
    monitor = daemon.exporter.monitor
    monitor.readiness.machine_obstacle = FULL_DISK
    daemon.send()
    monitor.obstacles.check_clusters(monitor.clusters, time.time() + 86401)
    monitor.notifier.send_notifications(monitor.notifier.receivers[0])
    assert [each["event_action"] for each in daemon.hook.bodies] == ["trigger", "trigger"]


@pytest.mark.parametrize("paused", [False, True])
def test_schedule_whose_backups_never_end_is_an_incident_unless_it_is_paused(
    daemon: PagedDaemon, paused: bool
) -> None:
    obstacles = daemon.exporter.monitor.obstacles
    daemon.exporter.monitor.temporal.paused_clusters = {"demo"} if paused else set()
    obstacles.possible_since["demo"] -= 3 * 3600
    assert daemon.send() + daemon.send() == ([] if paused else [("trigger", "overdue")])
    daemon.record("backup")
    assert daemon.send() == ([] if paused else [("resolve", "overdue")])


def test_broken_inventory_file_is_an_incident_after_a_minute(daemon: PagedDaemon) -> None:
    state = daemon.site.settings.state
    write_inventory_status(state, InventoryStatus("quorate.yaml", BROKEN, error="line 3: unknown field"))
    assert daemon.send() == []
    assert daemon.exporter.figure("quorate_inventory_in_force") == 0
    monitor = daemon.exporter.monitor
    monitor.notifier.inventory_notice.check_inventory(daemon.site.settings, time.time() + 60)
    monitor.notifier.send_notifications(monitor.notifier.receivers[0])
    assert [each["payload"]["severity"] for each in daemon.hook.bodies] == ["warning"]
    write_inventory_status(state, InventoryStatus("quorate.yaml", APPLIED))
    assert daemon.send() == [("resolve", "inventory")]


def test_reload_keeps_unchanged_cluster_and_drops_figures_of_removed_one(daemon: PagedDaemon) -> None:
    monitor = daemon.exporter.monitor
    settings, (before,) = monitor.wiring.settings, monitor.clusters

    def reload_with(*names: str) -> set[str]:
        inventory = settings.inventory.model_copy(update={"clusters": dict.fromkeys(names, before.cluster)})
        object.__setattr__(monitor.wiring, "settings", replace(settings, inventory=inventory))
        monitor.build_watches()
        daemon.send()
        return {dict(labels).get("cluster", "") for _, labels in daemon.exporter.scrape()} - {""}

    assert reload_with("demo", "new") == {"demo", "new"}
    assert monitor.clusters[0] is before
    assert "new" not in reload_with("demo")
