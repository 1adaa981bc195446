"""What the store holds against us: locked when it is proved, and tried by `doctor`."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from quorate.errors import BadInput, Denied, Failed
from quorate.inventory.backup_policy import Lock
from quorate.inventory.parser import parse_inventory
from tests.fakes.store import MemoryStore
from tests.support.backup_steps import BackupRun, filled_cluster
from tests.support.demo_cluster import INVENTORY
from worker.service.doctor.store import LOCK_CANARY, check_object_lock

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


class TestDoctor:
    def test_doctor_tests_object_lock_with_reused_canary(self) -> None:
        store = MemoryStore()
        assert "could not be removed" in check_object_lock(store, "prod", LOCK)
        first = dict(store.under_lock)
        assert "could not be removed" in check_object_lock(store, "prod", LOCK)
        assert store.under_lock == first

    def test_doctor_detects_store_with_ineffective_object_lock(self) -> None:
        store = MemoryStore()
        store.lock = lambda *_: None  # type: ignore[method-assign]
        with pytest.raises(Failed, match="backups are not protected"):
            check_object_lock(store, "prod", LOCK)

    def test_doctor_locks_expired_canary_again(self) -> None:
        store = MemoryStore()
        check_object_lock(store, "prod", LOCK)
        store.under_lock.clear()
        assert "could not be removed" in check_object_lock(store, "prod", LOCK)
        assert set(store.under_lock) == {f"prod/{LOCK_CANARY}"}

    def test_doctor_explains_missing_object_lock(self) -> None:
        assert "no lock" in check_object_lock(MemoryStore(), "prod", None)


def test_object_lock_on_directory_store_is_refused(tmp_path: Path) -> None:
    text = INVENTORY.format(state=tmp_path / "state", store=tmp_path / "store")
    with pytest.raises(BadInput, match="here is a directory"):
        parse_inventory(
            text.replace("backup: {store: here}", "backup: {store: here, lock: {keep: 35d}}"), "quorate.yaml"
        )
