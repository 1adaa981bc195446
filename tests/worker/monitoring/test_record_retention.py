"""Old records of routine runs go, everything that somebody still needs stays, and no figure changes."""

import os
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from activities.adapters.stores.directory_store import DirectoryStore
from quorate.common.errors import BadInput, Denied, Unreachable
from quorate.common.operation_ids import format_operation_id
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.monitoring.daemon_metrics import (
    DRILL_OUTCOME,
    MetricsExporter,
    MonitoredCluster,
    UnreachableStores,
    backup_manifest,
)
from worker.daemon.monitoring.records import RecordRemoval
from worker.service.records.operation_history import CHECKED_IN_TURN, OperationHistory
from worker.service.records.record_lookup import find_record
from worker.state.operation_record import list_record_names

RETENTION = "records: {keep_routine: 90d}\n"
SUCCESS = {"backup": "verified", "verify": "sound", "prove": "proved", "prune": "pruned"}


@pytest.fixture
def site(tmp_path: Path) -> MonitoredCluster:
    return MonitoredCluster(tmp_path, RETENTION)


def record(site: MonitoredCluster, kind: str, age_days: float, **outcome: Any) -> str:
    """Record an operation in the state directory and in the primary store."""
    operation = format_operation_id(kind, int((time.time() - age_days * 86400) * 1000), 0)
    home = site.record(operation, {"outcome": SUCCESS.get(kind, ""), **outcome})
    for name in ("outcome.json", "audit/one.jsonl"):
        key = f"demo/operations/{operation}/{name}"
        DirectoryStore(str(site.root / "store")).put(key, ((home / name).read_bytes(),), lambda _: None)
    return operation


def remove_records(exporter: MetricsExporter) -> None:
    RecordRemoval(exporter.monitor.clusters[0], exporter.monitor.records.history).remove_when_due()


def start_daemon(site: MonitoredCluster) -> MetricsExporter:
    exporter = site.exporter()
    exporter.look()
    return exporter


def list_records(site: MonitoredCluster) -> set[str]:
    here = set(list_record_names(site.settings.operations))
    assert here == set(list_record_names(site.root / "store" / "demo" / "operations"))
    return here


def test_only_old_records_of_routine_runs_are_removed(site: MonitoredCluster) -> None:
    for kind in SUCCESS:
        record(site, kind, 91)
    young = {record(site, kind, age_days) for kind in SUCCESS for age_days in (89, 1)}
    lasting = {record(site, kind, 900) for kind in ("restore", "scale", "fence", "import", "mark")}
    remove_records(start_daemon(site))
    assert list_records(site) == young | lasting


def test_nothing_is_removed_without_a_retention(tmp_path: Path) -> None:
    site = MonitoredCluster(tmp_path)
    operations = {record(site, "backup", age_days) for age_days in (900, 1)}
    remove_records(start_daemon(site))
    assert list_records(site) == operations


def test_old_records_that_are_still_needed_stay(site: MonitoredCluster) -> None:
    of_backup, of_drill, tampered = (record(site, "backup", age_days) for age_days in (100, 101, 102))
    site.keep(backup_manifest(operation=of_backup), "far")
    robbed = site.keep(backup_manifest(60, 50))
    (site.root / "store" / robbed.manifest_key).unlink()
    trail = site.settings.operations / tampered / "audit" / "one.jsonl"
    trail.write_text(trail.read_text().replace('"ls"', '"rm"'))
    needed = {
        *(of_backup, of_drill, tampered),
        record(site, "backup", 103, snapshot=robbed.id),
        record(site, "backup", 104, outcome="failed"),  # the last with this outcome
        record(site, "drill", 101, **DRILL_OUTCOME, operations=[of_drill]),
        record(site, "prove", 100, snapshot="demo/20260101T000000Z-1"),
        *(record(site, kind, 1) for kind in SUCCESS),
    }
    record(site, "backup", 105, outcome="failed")
    exporter = start_daemon(site)
    remove_records(exporter)
    exporter.look()
    assert list_records(site) == needed
    assert exporter.figure("quorate_audit_chain_ok") == 0


def test_removal_and_restart_change_no_counter_and_break_no_trail(site: MonitoredCluster) -> None:
    removed, *_ = (record(site, "backup", age_days) for age_days in (100, 95, 1))
    remove_records(exporter := start_daemon(site))
    exporter.look()
    for each in (exporter, start_daemon(site)):
        assert each.figure("quorate_runs_total", cluster="demo", kind="backup", result="verified") == 3
        assert each.figure("quorate_audit_trails", state="sealed") == each.figure("quorate_audit_chain_ok") == 1
    with pytest.raises(BadInput, match="records of routine runs are removed after 90d"):
        find_record(exporter.monitor.wiring, removed)


def test_nothing_is_removed_while_it_is_unknown_which_backups_exist(site: MonitoredCluster) -> None:
    operations = {record(site, "backup", age_days) for age_days in (100, 1)}
    exporter = site.exporter()
    exporter.use(UnreachableStores())
    with pytest.raises(Unreachable):
        exporter.look()
    remove_records(exporter)
    assert list_records(site) == operations


def test_locked_copy_in_store_does_not_keep_record_here(site: MonitoredCluster) -> None:
    old, young = (record(site, "backup", age_days) for age_days in (100, 1))
    exporter, store = start_daemon(site), MemoryStore()
    store.put(key := f"demo/operations/{old}/outcome.json", (b"{}",), lambda _: None)
    store.lock(key, datetime(2100, 1, 1, tzinfo=UTC), "compliance")
    exporter.use(MemoryStores(store))
    with pytest.raises(Denied):
        remove_records(exporter)
    assert list_record_names(site.settings.operations) == [young]


@pytest.mark.parametrize("period", ["90", "6m", "0"])
def test_retention_of_less_than_an_hour_is_refused(tmp_path: Path, period: str) -> None:
    with pytest.raises(BadInput, match="keep_routine"):
        _ = MonitoredCluster(tmp_path, f"records: {{keep_routine: {period}}}\n").settings


def test_trail_that_has_lost_its_seal_is_broken(site: MonitoredCluster) -> None:
    home = site.record(format_operation_id("backup", 1, 0), {})
    trail = home / "audit" / "one.jsonl"
    trail.write_text("".join(trail.read_text().splitlines(keepends=True)[:-1]))
    os.utime(home / "outcome.json", (1, 1))
    assert OperationHistory(site.settings.operations).read_operations()[home.name].broken


def test_changed_trail_among_many_records_is_found_within_one_round(site: MonitoredCluster) -> None:
    homes = [site.record(format_operation_id("backup", at, 0), {}) for at in range(2 * CHECKED_IN_TURN)]
    history = OperationHistory(site.settings.operations)
    assert history.read_operations() is history.read_operations()
    for trail in (home / "audit" / "one.jsonl" for home in homes):
        trail.write_text(trail.read_text().replace('"ls"', '"rm"'))
    found = [sum(bool(each.broken) for each in history.read_operations().values()) for _ in range(2)]
    assert found == [CHECKED_IN_TURN, 2 * CHECKED_IN_TURN]
