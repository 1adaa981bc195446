"""What the store holds against us: locked when it is proved, and tried by `doctor`."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from quorate.common.errors import BadInput, Denied
from quorate.inventory.backup_policy import Lock
from quorate.inventory.parser import parse_inventory
from tests.fakes.store import MemoryStore
from tests.support.backup.backup_steps import BackupRun, filled_cluster
from tests.support.backup.store_checks import rehearse
from tests.support.cluster.demo_cluster import INVENTORY

LOCK = Lock(keep="35d")  # type: ignore[arg-type]


def test_snapshot_and_manifest_are_locked_after_verification() -> None:
    store = MemoryStore()
    backup_run = replace(BackupRun(filled_cluster(), store), lock=LOCK)
    streamed = backup_run.streamed()
    assert streamed.streamed is not None
    assert store.under_lock == {}
    result = backup_run.publish(
        replace(streamed, read_back=backup_run.environment.run(backup_run.snapshots.read_back, streamed))
    )
    made = backup_run.manifest()
    assert (result.outcome, set(store.under_lock)) == ("verified", {made.key, made.manifest_key})
    assert set(store.under_lock.values()) == {made.created_at + timedelta(days=35)}


def test_backup_without_object_lock_is_degraded() -> None:
    store = MemoryStore()

    def refuse(key: str, *_: object) -> None:
        raise Denied(f"lock {key}: the bucket has no Object Lock")

    store.lock = refuse  # type: ignore[method-assign]
    backup_run = replace(BackupRun(filled_cluster(), store), lock=LOCK)
    result = backup_run.carry_out()
    assert result.outcome == "degraded"
    assert "it was not locked: lock" in result.findings[-1]
    assert backup_run.manifest().id == result.snapshot


@pytest.mark.slow
def test_doctor_locks_its_sample_only_for_seconds() -> None:
    store = MemoryStore()
    assert rehearse(store, "lock", lock={"keep": "35d"}).state == "OK"
    assert max(store.under_lock.values()) < datetime.now(UTC)


def test_doctor_detects_store_with_ineffective_object_lock() -> None:
    store = MemoryStore()
    store.lock = lambda *_: None  # type: ignore[method-assign]
    assert "backups are not protected" in rehearse(store, "lock", lock={"keep": "35d"}).evidence


def test_object_lock_on_directory_store_is_refused(tmp_path: Path) -> None:
    text = INVENTORY.format(state=tmp_path / "state", store=tmp_path / "store")
    with pytest.raises(BadInput, match="here is a directory"):
        parse_inventory(
            text.replace("backup: {store: here}", "backup: {store: here, lock: {keep: 35d}}"), "quorate.yaml"
        )
