"""An outage or a failing store gives one message that names it, and one at its end. Its symptoms give none."""

import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from quorate.backup.store_listing import UndeliveredLog
from quorate.common.errors import Denied, NoAnswer
from quorate.common.operation_ids import format_operation_id
from quorate.continuous.follower_state import ChainEnd, FollowerState
from quorate.diagnosis.polled_outages import CONFIRM_S
from quorate.engine.operation import OperationProgress, StepRecord
from quorate.etcd.members import EtcdStatus
from quorate.inventory.stores import Store
from quorate.monitoring.incidents import OF_OUTAGE, Cause, Handling, choose_handling
from quorate.monitoring.notification_messages import LOG_OUTCOME, Notification
from quorate.ports import ObjectStore, ObjectStores
from tests.support.cluster.demo_cluster import etcd_status
from tests.support.monitoring.daemon_metrics import MetricsExporter, MonitoredCluster, backup_manifest
from tests.support.monitoring.webhook_server import WebhookServer, run_webhook_server
from worker.runtime.operation_status import OperationRun, OperationStatus
from worker.service.inputs import make_operation_id

Statuses = Mapping[str, EtcdStatus | NoAnswer]
REFUSED, LATE = NoAnswer("Connection refused"), NoAnswer("it did not answer in time", late=True)


def build_statuses(*silent: NoAnswer, **changes: Any) -> Statuses:
    answers = [replace(etcd_status(each), **{"leader": "1", "revision": 500, **changes}) for each in "123"]
    return dict(zip("abc", (*answers[: 3 - len(silent)], *silent), strict=True))


WORKING, NO_QUORUM = build_statuses(), build_statuses(REFUSED, REFUSED, leader="")
SILENT, WIPED = build_statuses(LATE, LATE, LATE), build_statuses(revision=3)


@dataclass
class WrongKey:
    """The stores, of which some refuse every request."""

    stores: ObjectStores
    folders: tuple[str, ...]

    def at(self, settings: Store) -> ObjectStore:
        if settings.place.endswith(self.folders):
            raise Denied("the secret key is wrong")
        return self.stores.at(settings)


@dataclass
class Daemon:
    """Its polls are dated ahead of the clock, so that no test waits."""

    site: MonitoredCluster
    hook: WebhookServer
    exporter: MetricsExporter
    now: float = field(default_factory=time.time)

    def poll(self, *polls: Statuses, every_s: float = CONFIRM_S) -> list[str]:
        """Return the outcomes of the new messages."""
        monitor, before = self.exporter.monitor, len(self.hook.bodies)
        for statuses in polls:
            self.now = max(self.now, time.time()) + every_s
            for each in monitor.clusters:
                each.record_poll(statuses, asked_at=self.now, heard_at=self.now)
            monitor.notifier.causes.queried_poll_at = self.now  # there is no Temporal to ask
            self.exporter.notify(polls=False)
        return [each["outcome"] for each in self.hook.bodies[before:]]

    def record(self, kind: str, outcome: str, error: str = "") -> None:
        self.site.record(
            make_operation_id(kind), {"outcome": outcome} | ({"error": {"kind": error}} if error else {})
        )

    def run(self, kind: str, phase: str = "running", step: str = "stop") -> None:
        run = OperationRun(f"{kind}-1", "demo", kind, "ann", "", "", time.time(), "running")
        progress = OperationProgress(run.operation, phase, "", (StepRecord(step, "a", "done"),))
        self.exporter.monitor.temporal.running = (OperationStatus(run, progress=progress),)

    def use_wrong_key(self, *folders: str) -> None:
        stores = self.exporter.monitor.wiring.stores
        self.exporter.use(WrongKey(stores.stores if isinstance(stores, WrongKey) else stores, folders))

    def add_cluster(self) -> None:
        monitor = self.exporter.monitor
        settings = monitor.wiring.settings
        clusters = dict.fromkeys(("demo", "other"), settings.get_cluster("demo"))
        monitor.wiring.settings = replace(
            settings, inventory=settings.inventory.model_copy(update={"clusters": clusters})
        )
        monitor.build_watches()

    def stop_log(self, **changes: Any) -> None:
        self.exporter.monitor.obstacles.started_at = 0.0
        state = FollowerState("demo", time.time(), complete_at=time.time() - 300, stuck_reason="away", **changes)
        self.exporter.monitor.wiring.follower_states["demo"] = state


@pytest.fixture
def daemon(tmp_path: Path) -> Iterator[Daemon]:
    with run_webhook_server() as hook:
        (tmp_path / "url").write_text(hook.url)
        site = MonitoredCluster(
            tmp_path, f"notify: {{webhooks: [{{url: 'file:{tmp_path}/url'}}]}}\n", has_change_log=True
        )
        daemon = Daemon(site, hook, site.exporter())
        assert daemon.poll(WORKING) == []
        yield daemon


@pytest.mark.parametrize(
    ("statuses", "outcome", "words"),
    [
        (NO_QUORUM, "no-quorum", "1 of 3 members answer (a), and they have no leader. Connection refused"),
        (build_statuses(LATE, LATE, leader=""), "no-quorum", "they may still serve"),
        (build_statuses(leader=""), "no-quorum", "3 of 3 members answer"),
        (SILENT, "unreachable", "only Quorate may be cut off"),
        (build_statuses(alarms=(("1", "NOSPACE"),)), "no-writes", "NOSPACE: the database has reached its quota"),
    ],
)
def test_outage_is_one_critical_alert_that_ends_with_it(
    daemon: Daemon, statuses: Statuses, outcome: str, words: str
) -> None:
    assert daemon.poll(statuses) == []
    assert daemon.poll(statuses, statuses) == [outcome]
    assert daemon.poll(WORKING) == ["resolved"]
    alert, end = daemon.hook.bodies
    assert (alert["severity"], alert["next"], alert["incident"]) == (
        "critical",
        "quorate inspect demo",
        end["incident"],
    )
    assert words in alert["why"]


def test_election_and_lost_minority_and_unseen_majority_are_no_outage(daemon: Daemon) -> None:
    electing = build_statuses(REFUSED, leader="")
    assert daemon.poll(electing, electing, build_statuses(REFUSED), every_s=CONFIRM_S / 2) == []
    unseen = build_statuses(LATE, LATE)
    assert daemon.poll(unseen, unseen, build_statuses(LATE, LATE, leader=""), unseen) == []


def test_outage_counts_from_the_poll_at_which_the_majority_fell_silent(daemon: Daemon) -> None:
    assert daemon.poll(build_statuses(LATE, LATE), NO_QUORUM) == ["no-quorum"]


def test_election_at_the_end_of_an_outage_is_no_second_alert(daemon: Daemon) -> None:
    assert daemon.poll(SILENT, SILENT, NO_QUORUM, WORKING) == ["unreachable", "resolved"]


@pytest.mark.parametrize("cluster_id", [etcd_status("1").cluster_id, "new"])
def test_data_that_went_back_stays_an_incident_until_a_backup_counts(daemon: Daemon, cluster_id: str) -> None:
    wiped, grown = (
        build_statuses(revision=3, cluster_id=cluster_id),
        build_statuses(revision=900, cluster_id=cluster_id),
    )
    assert daemon.poll(NO_QUORUM, NO_QUORUM, wiped, wiped) == ["no-quorum", "went-back"]
    assert "at revision 3, but it was already at revision 500" in daemon.hook.bodies[1]["why"]
    daemon.record("backup", "suspect")
    assert daemon.poll(grown) == []
    daemon.site.keep(backup_manifest(created_at=datetime.fromtimestamp(int(daemon.now), UTC)))
    assert daemon.poll(grown, grown) == ["resolved"]


def test_other_data_under_a_higher_revision_is_noticed_by_the_change_log(daemon: Daemon) -> None:
    daemon.stop_log(gaps=(ChainEnd("chain", 400, "other-content", "revision 400 has other changes", time.time()),))
    assert daemon.poll(WORKING, WORKING) == ["went-back"]


def test_leader_that_is_behind_for_one_poll_is_no_outage(daemon: Daemon) -> None:
    assert daemon.poll(WIPED, WORKING, WORKING) == []


@pytest.mark.parametrize(("statuses", "ends"), [(NO_QUORUM, ["resolved"]), (WIPED, [])])
def test_restart_neither_repeats_nor_resolves_an_outage(daemon: Daemon, statuses: Statuses, ends: list[str]) -> None:
    assert len(daemon.poll(statuses, statuses)) == 1
    daemon.exporter = daemon.site.exporter()
    daemon.exporter.notify(polls=False)
    assert (daemon.poll(statuses, statuses), len(daemon.hook.bodies)) == ([], 1)
    assert daemon.poll(WORKING) == ends


@pytest.mark.parametrize(
    ("kind", "phase", "step", "is_announced"),
    [
        ("restore", "running", "stop", True),
        ("drill", "running", "lay-1", True),
        ("restore", "approval", "", False),
        ("drill", "running", "sandbox", False),
        ("upgrade", "running", "restart", False),
        ("backup", "running", "stream", False),
    ],
)
def test_only_announced_outage_is_silent(
    daemon: Daemon, kind: str, phase: str, step: str, is_announced: bool
) -> None:
    daemon.run(kind, phase, step)
    assert daemon.poll(NO_QUORUM, NO_QUORUM) == ([] if is_announced else ["no-quorum"])
    daemon.exporter.monitor.temporal.running = ()
    assert daemon.poll(NO_QUORUM) == (["no-quorum"] if is_announced else [])


def test_restore_causes_no_alert_and_no_warning_about_the_log(daemon: Daemon) -> None:
    daemon.run("restore")
    daemon.stop_log()
    assert daemon.poll(SILENT, SILENT) == []
    daemon.exporter.monitor.temporal.running = ()
    restored = build_statuses(revision=3, cluster_id="new")
    assert daemon.poll(restored, restored) == []


def test_symptoms_of_an_outage_are_not_sent_and_other_failures_are(daemon: Daemon) -> None:
    daemon.record("backup", "failed", "unreachable")
    daemon.stop_log()
    assert daemon.poll(NO_QUORUM, NO_QUORUM) == ["no-quorum"]
    daemon.record("verify", "unsound")
    assert daemon.poll(NO_QUORUM, WORKING, WORKING) == ["unsound", "resolved"]
    assert daemon.exporter.monitor.notifier.receivers[0].pending == ()


def test_each_damage_is_sent_once_and_known_damage_hides_no_new_one(daemon: Daemon) -> None:
    sent = []
    for number, damage in enumerate((["old"], ["old"], ["old", "new"], ["new"], [], [])):
        operation = format_operation_id("verify", int(time.time()) * 1000 + number * 1000, 0)
        daemon.site.record(operation, {"outcome": "unsound" if damage else "sound", "damage": damage})
        sent.append(daemon.poll(WORKING))
    assert sent == [["unsound"], [], ["unsound"], [], [], ["resolved"]]
    assert daemon.hook.bodies[0]["title"] == "demo: a backup or its change log is damaged"


def test_failure_beside_an_election_is_sent(daemon: Daemon) -> None:
    daemon.record("backup", "failed", "corrupt")
    assert (daemon.poll(build_statuses(leader="")), daemon.poll(WORKING)) == ([], ["failed"])


def test_log_that_stays_stuck_after_its_cause_is_sent() -> None:
    stuck = Notification("id", 10.0, "demo", "", "backup", LOG_OUTCOME, incident="quorate/demo/log-stuck")
    causes = [Cause(OF_OUTAGE, since=0.0, until=100.0)]
    assert [choose_handling(stuck, causes, now) for now in (110.0, 170.0)] == [Handling.WAIT, Handling.SEND]


def test_daemon_that_reaches_no_cluster_says_so_once(daemon: Daemon) -> None:
    daemon.add_cluster()
    assert daemon.poll(WORKING, SILENT, SILENT, SILENT, WORKING) == ["unreachable", "resolved"]
    assert daemon.hook.bodies[0]["title"] == "all clusters: Quorate reaches no member"


@pytest.mark.parametrize(
    ("folders", "backup", "outcomes"),
    [
        (("store",), ("degraded", ""), ["store-failing"]),
        (("store", "far"), ("failed", "denied"), ["blocked", "blocked"]),
    ],
)
def test_wrong_key_is_one_message_for_each_store_and_one_at_its_end(
    daemon: Daemon, folders: tuple[str, ...], backup: tuple[str, str], outcomes: list[str]
) -> None:
    daemon.use_wrong_key(*folders)
    for run in (("backup", *backup), ("verify", "failed", "denied"), ("prune", "failed", "denied")):
        daemon.record(*run)
    if len(folders) > 1:
        daemon.stop_log(spooled_bytes=10)
    assert daemon.poll(WORKING, WORKING) == outcomes
    alert = daemon.hook.bodies[0]
    assert (alert["title"], alert["next"]) == ("demo: the store here refuses access", "quorate doctor demo")
    assert alert["why"].endswith("the secret key is wrong")
    daemon.use_wrong_key()
    assert daemon.poll(WORKING, WORKING) == ["resolved"] * len(folders)


def test_failing_copy_does_not_hide_that_backups_fail(daemon: Daemon) -> None:
    daemon.use_wrong_key("far")
    assert daemon.poll(WORKING) == ["store-failing"]
    daemon.record("backup", "failed", "denied")
    assert daemon.poll(WORKING) == ["failed"]


def test_warning_about_a_store_becomes_critical_when_the_last_store_fails(daemon: Daemon) -> None:
    daemon.use_wrong_key("far")
    daemon.poll(WORKING)
    daemon.use_wrong_key("far", "store")
    assert daemon.poll(WORKING) == ["blocked", "blocked"]


def test_store_of_several_clusters_is_one_incident(daemon: Daemon) -> None:
    daemon.add_cluster()
    daemon.use_wrong_key("far")
    assert daemon.poll(WORKING, WORKING) == ["store-failing"]
    assert daemon.hook.bodies[0]["title"] == "all clusters: the store far refuses access"


def test_store_that_takes_no_copies_is_an_incident_until_it_has_them(daemon: Daemon) -> None:
    files = daemon.exporter.monitor.wiring.undelivered
    files.write_record(UndeliveredLog("demo", "far", "chain", 7, time.time() - 60, "access denied"))
    daemon.record("backup", "degraded")
    assert daemon.poll(WORKING) == ["store-failing"]
    daemon.record("backup", "verified")
    assert daemon.poll(WORKING) == []
    files.write_record(UndeliveredLog("demo", "far", "chain", 9))
    assert daemon.poll(WORKING) == ["resolved"]
