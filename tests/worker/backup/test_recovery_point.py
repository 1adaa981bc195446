"""The recovery point of a cluster with a change log: on screens, in metrics, in `doctor` and for webhooks."""

import re
import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from activities.adapters.stores.directory_store import DirectoryStore
from activities.continuous.change_log import ChangeLog
from quorate.continuous.follower_state import ChainEnd, FollowerState, summarize_stored_log
from quorate.continuous.segment import LogPosition
from quorate.diagnosis.change_log import diagnose_change_log, diagnose_quarantines
from quorate.inventory.backup_policy import Continuous
from quorate.monitoring.metrics import RunOutcome
from quorate.report.input import ReportInput
from quorate.report.objectives import build_rpo_figure
from tests.support.backup.manifests import BACKUP_TIME
from tests.support.cli.in_process_cli import Capture, InProcessCli
from tests.support.continuous.change_log import append_log, build_change_log, make_transactions, write_log
from tests.support.monitoring.daemon_metrics import MonitoredCluster, backup_manifest
from worker.daemon.monitoring.backup_watches import is_proof_due
from worker.inventory_file import load_settings
from worker.service.doctor.protection import check_change_log
from worker.state.daemon_notes import write_follower_states

NOW = 1_790_000_000.0
GAP = ChainEnd("chain", 90, "compacted", "etcd has compacted revision 91.", NOW - 100)


def build_follower(now: float, **changes: Any) -> FollowerState:
    healthy = FollowerState(
        "demo", now, has_backup=True, cluster_revision=99, stored_revision=99, complete_at=now - 2
    )
    return replace(healthy, **changes)


def build_recent_backup():
    return backup_manifest((datetime.now(UTC) - timedelta(minutes=30) - BACKUP_TIME).total_seconds())


@pytest.fixture
def cli(tmp_path: Path, capsys: Capture) -> InProcessCli:
    cli = InProcessCli(tmp_path, capsys)
    text = cli.config.read_text().replace("{store: here}", "{store: here, continuous: on}")
    cli.config.write_text(f"{text}    objectives: {{rto: 15m, rpo: 5m}}\n")
    cli.keep_snapshot(build_recent_backup())
    return cli


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, []),
        ({"stuck_reason": "the leader has changed"}, []),
        ({"spooled_bytes": 10}, []),
        ({"complete_at": NOW - 300}, ["log-behind"]),
        ({"complete_at": 0.0, "stuck_reason": "no member answers"}, ["log-stuck"]),
        ({"complete_at": NOW - 300, "stuck_reason": "away", "spooled_bytes": 10}, ["log-stuck", "log-not-offsite"]),
        ({"published_at": NOW - 300}, ["log-stuck"]),
        ({"gaps": (GAP,), "has_backup": False}, ["log-gap"]),
        ({"gaps": (replace(GAP, closed_at=NOW - 50),)}, ["log-gap"]),
        ({"gaps": (replace(GAP, closed_at=NOW - 4000),)}, []),
        ({"gaps": (replace(GAP, cause="other-cluster"),)}, []),
        ({"gaps": (replace(GAP, cause="other-cluster", found_at=NOW - 900),)}, ["log-gap"]),
        (
            {"gaps": (replace(GAP, cause="other-cluster", found_at=NOW - 5),), "complete_at": 0, "stuck_reason": "x"},
            [],
        ),
        ({"upkeep_findings": ("the copy far does not answer",)}, ["log-upkeep"]),
    ],
)
def test_state_of_follower_gives_its_findings(changes: dict[str, Any], expected: list[str]) -> None:
    assert [each.id for each in diagnose_change_log(Continuous(), build_follower(NOW, **changes), NOW)] == expected


def test_inspect_counts_the_loss_from_the_newest_moment(cli: InProcessCli) -> None:
    write_follower_states(cli.root / "state", [build_follower(time.time())])
    output = cli.json("inspect", "demo")[1]
    assert output["rpo_now"]["most_s"] == pytest.approx(output["change_log"]["behind_s"], abs=0.01)
    assert "backup-late" not in {each["id"] for each in output["findings"]}
    assert "a restore with --at latest now loses at most" in cli("inspect", "demo")[1]


def test_backup_counts_if_the_store_has_no_log(cli: InProcessCli) -> None:
    output = cli.json("inspect", "demo")[1]
    assert set(output["change_log"].values()) == {None}
    assert output["rpo_now"]["most_s"] >= 1800
    assert "change log: the store has no moment" in cli("inspect", "demo")[1]


def store_log(cli: InProcessCli) -> tuple[ChangeLog, LogPosition]:
    """Store 10 revisions after the backup, of which the last was written 100 s ago."""
    log = build_change_log(DirectoryStore(str(cli.root / "store")))
    (backup,) = log.read_backups()
    return log, write_log(log, backup, make_transactions(backup.revision, 10, start=time.time() - 110), per_segment=1)


@pytest.mark.parametrize("has_old_report", [False, True])
def test_store_tells_the_recovery_point_on_another_machine(cli: InProcessCli, *, has_old_report: bool) -> None:
    _, end = store_log(cli)
    if has_old_report:
        write_follower_states(cli.root / "state", [build_follower(time.time() - 1000)])
    output = cli.json("inspect", "demo")[1]
    assert (output["change_log"]["stored_revision"], output["change_log"]["reported_s"]) == (end.revision, None)
    assert 100 <= output["rpo_now"]["most_s"] < 1000
    assert "log-stuck" not in {each["id"] for each in output["findings"]}
    text = cli("inspect", "demo")[1]
    assert f"stored up to revision {end.revision}" in text
    assert "a restore with --at latest" in text


def test_inspect_believes_the_store_if_it_lacks_a_segment_that_the_follower_has_stored(cli: InProcessCli) -> None:
    log, end = store_log(cli)
    follower = build_follower(time.time(), chain=end.chain, stored_revision=end.revision)
    write_follower_states(cli.root / "state", [follower])
    log.store.remove(log.read_index().chains[0].segments[-3].key)
    output = cli.json("inspect", "demo")[1]
    assert output["change_log"]["stored_revision"] == end.revision - 3
    assert output["rpo_now"]["most_s"] >= 100
    assert any(f"gap after revision {end.revision - 3}" in each["evidence"] for each in output["findings"])


def test_log_with_a_time_in_the_future_gives_no_recovery_point(cli: InProcessCli) -> None:
    log, end = store_log(cli)
    append_log(log, end, make_transactions(end.revision, 1, start=time.time() + 86400))
    output = cli.json("inspect", "demo")[1]
    assert output["change_log"]["behind_s"] is None
    assert output["rpo_now"]["most_s"] >= 1800
    assert "its age is unknown" in cli("inspect", "demo")[1]


def test_quarantined_part_of_the_log_is_a_finding(cli: InProcessCli) -> None:
    log, end = store_log(cli)
    log.quarantine(end.chain, first=end.revision - 5, last=end.revision - 2, now=time.time(), reason="/a differs")
    write_follower_states(cli.root / "state", [build_follower(time.time())])
    (finding,) = (each for each in cli.json("inspect", "demo")[1]["findings"] if each["id"] == "log-quarantined")
    assert f"{end.revision - 5} to {end.revision - 2} cannot be restored: /a differs" in finding["evidence"]
    assert not summarize_stored_log(log.read_index(), None, kept_since=time.time()).quarantines
    old = replace(summarize_stored_log(log.read_index(), None, kept_since=0), complete_at=time.time() + 90000)
    assert [finding["level"].upper(), *(each.level for each in diagnose_quarantines(old))] == ["WARN", "NOTE"]


def test_open_gap_is_a_finding_and_the_backup_counts(cli: InProcessCli) -> None:
    write_follower_states(cli.root / "state", [build_follower(time.time(), has_backup=False, gaps=(GAP,))])
    output = cli.json("inspect", "demo")[1]
    assert output["rpo_now"]["most_s"] >= 1800
    assert "log-gap" in {each["id"] for each in output["findings"]}
    (check,) = (each for each in check_change_log(load_settings(cli.config), "demo") if "gap" in each.evidence)
    assert (check.state, str(check.advice)) == ("WARN", "quorate backup demo")


def test_gap_that_a_backup_has_closed_is_only_a_note(cli: InProcessCli) -> None:
    follower = build_follower(time.time(), gaps=(replace(GAP, closed_at=time.time() - 50),))
    write_follower_states(cli.root / "state", [follower])
    findings = cli.json("inspect", "demo")[1]["findings"]
    assert [each["level"].upper() for each in findings if each["id"] == "log-gap"] == ["NOTE"]
    assert all(each.ok and each.state != "WARN" for each in check_change_log(load_settings(cli.config), "demo"))


def test_doctor_names_the_new_default_source_of_an_inventory_that_has_none(cli: InProcessCli) -> None:
    note, _ = check_change_log(load_settings(cli.config), "demo")
    assert (note.ok, note.is_note) == (True, True)
    assert "`default_source: backup`" in note.evidence


def test_metrics_and_webhooks_follow_the_log_and_backups_stay_possible(tmp_path: Path) -> None:
    site = MonitoredCluster(tmp_path, has_change_log=True)
    site.keep(build_recent_backup())
    exporter = site.exporter()
    monitor = exporter.monitor
    monitor.obstacles.started_at = 0.0
    monitor.wiring.follower_states["demo"] = build_follower(
        now := time.time(), complete_at=now - 300, stuck_reason="the store is away", spooled_bytes=4096
    )
    exporter.look()
    assert 300 <= (exporter.figure("quorate_rpo_current_seconds", cluster="demo", bound="most") or 0) < 1800
    assert exporter.figure("quorate_log_spooled_bytes", cluster="demo") == 4096
    assert exporter.figure("quorate_backup_possible", cluster="demo") == 1
    (stuck,) = notifications = list(monitor.notifier.list_notifications())
    assert (stuck.outcome, stuck.severity, monitor.notifier.is_resolved(stuck)) == (
        "incomplete-log",
        "warning",
        False,
    )
    assert stuck.title == "demo: the store lacks 4.0 KiB of the change log"
    assert "the store is away" in stuck.why
    monitor.wiring.follower_states["demo"] = build_follower(time.time())
    exporter.look()
    assert all(map(monitor.notifier.is_resolved, notifications))


@pytest.mark.parametrize(
    ("hours_by_kind", "expected"),
    [
        ({}, False),
        ({"backup": 1}, False),
        ({"backup": 25}, True),
        ({"backup": 50, "verify": 1}, False),
        ({"backup": 1, "verify": 25}, True),
    ],
)
def test_log_is_proved_if_no_verification_has_run_for_a_day(hours_by_kind: dict[str, int], *, expected: bool) -> None:
    runs = [RunOutcome("demo", kind, "", NOW - 3600 * hours) for kind, hours in hours_by_kind.items()]
    assert is_proof_due([*runs, RunOutcome("other", "verify", "", NOW)], "demo", NOW) == expected


def test_report_of_backup_does_not_take_the_interval_for_the_loss() -> None:
    report = ReportInput("backup-1", "demo", {"outcome": "verified"}, {}, rpo_s=5.0, has_change_log=True)
    figure = build_rpo_figure(report)
    assert figure.met is None and "change log" in repr(figure)


def test_missing_choice_about_encryption_is_critical_for_prometheus_and_webhooks(tmp_path: Path) -> None:
    site, config = MonitoredCluster(tmp_path), tmp_path / "quorate.yaml"
    config.write_text(re.sub(r"defaults: .*|recipients: \[\w+\], ", "", config.read_text()))
    exporter = site.exporter()
    exporter.look()
    assert exporter.figure("quorate_backup_encryption_undecided", cluster="demo") == 1
    (notice,) = exporter.monitor.notifier.list_notifications()
    assert (notice.outcome, notice.severity) == ("unencrypted", "critical")
    assert not exporter.monitor.notifier.is_resolved(notice)
