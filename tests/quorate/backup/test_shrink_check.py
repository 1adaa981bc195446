"""A backup of a cluster that was emptied never becomes the newest that counts."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.backup.catalogue import (
    LATEST,
    Setback,
    find_backup,
    find_newest_backup,
    load_backup_index,
    load_manifests,
)
from quorate.backup.request import build_backup_request
from quorate.backup_runbooks.backup_checks import BackupBaseline, find_backup_baseline, list_shrink_suspicions
from quorate.common.errors import BadInput
from quorate.engine.operation import OperationResult
from quorate.engine.operation_records import encode_result, load_lineages
from quorate.engine.record_layout import get_record_directory
from quorate.ports import ObjectStore
from quorate.runbooks.row import Outcome
from tests.fakes.etcd import CLUSTER, FakeCluster
from tests.fakes.store import MemoryStore
from tests.support.backup.backup_steps import BackupRun, filled_cluster
from tests.support.cluster.demo_cluster import inventory
from tests.support.cluster.surveyed_cluster import SurveyedCluster

BEFORE = BackupBaseline("prod/before", 1000, 500)


@pytest.mark.parametrize(
    ("before", "revision", "keys", "message"),
    [
        (None, 1, 0, ()),
        (BEFORE, 500, 1000, ()),
        (BEFORE, 900, 500, ()),
        (BEFORE, 900, 499, ("50 % are gone, 50 % may be",)),
        (BEFORE, 900, 0, ("100 % are gone",)),
        (BEFORE, 499, 1000, ("its revision is 499, that of prod/before was 500",)),
        (BEFORE, 3, 0, ("its revision is 3", "100 % are gone")),
        (BEFORE, 900, None, ()),
        (replace(BEFORE, revision=0), 3, 1000, ()),
        (replace(BEFORE, keys=0), 900, 0, ()),
    ],
)
def test_shrink_check_names_revision_and_key_losses(
    before: BackupBaseline | None, revision: int, keys: int | None, message: tuple[str, ...]
) -> None:
    found = tuple(list_shrink_suspicions(before, revision, keys, 50))
    assert len(found) == len(message)
    assert all(part in whole for part, whole in zip(message, found, strict=True))


def test_emptied_cluster_is_suspect_at_any_threshold() -> None:
    assert len(tuple(list_shrink_suspicions(BEFORE, 900, 0, 100))) == 1


def emptied() -> FakeCluster:
    cluster = FakeCluster()
    cluster.add("/only", b"x")
    return cluster


def later(backup_run: BackupRun, cluster: FakeCluster, accepted: str = "") -> BackupRun:
    return replace(
        backup_run, cluster=cluster, clock=replace(backup_run.clock, now=backup_run.clock.now + 60), accepted=accepted
    )


@pytest.fixture
def backup_run() -> BackupRun:
    made = BackupRun(filled_cluster(), MemoryStore())
    assert made.carry_out().outcome == "verified"
    return made


def test_backup_of_recreated_empty_cluster_is_suspect_and_not_latest(backup_run: BackupRun) -> None:
    result = later(backup_run, emptied()).carry_out()
    assert result.outcome == "suspect"
    assert ["revision" in each for each in result.findings] == [True, False, True]
    good, bad = load_manifests(backup_run.store, "prod")
    assert bad.setback == Setback(CLUSTER, good.revision)
    assert (good.counts, bad.counts) == (True, False)
    for ids in ((), (CLUSTER,)):
        assert find_newest_backup((good, bad), ids) == good
        assert find_backup((good, bad), LATEST, "prod", ids) == good
    assert find_backup((good, bad), bad.id, "prod", ()) == bad
    with pytest.raises(BadInput, match="has no snapshot latest"):
        find_backup((bad,), LATEST, "prod", ())


def test_shrink_check_compares_with_last_verified_backup(backup_run: BackupRun) -> None:
    outcomes = [later(backup_run, emptied()).carry_out().outcome]
    again = later(later(backup_run, emptied()), emptied())
    outcomes.append(again.carry_out().outcome)
    assert outcomes == ["suspect", "suspect"]


def test_accepted_smaller_backup_becomes_new_baseline(backup_run: BackupRun) -> None:
    smaller = filled_cluster()
    for number in range(30):
        smaller.add(f"/registry/pods/{number}", None)
    accepted = later(backup_run, smaller, "the old namespace is gone")
    result = accepted.carry_out()
    assert (result.outcome, result.findings[-1]) == ("degraded", "ada accepts that: the old namespace is gone")
    assert later(accepted, smaller).carry_out().outcome == "verified"


def read_baseline(store: ObjectStore, cluster_id: str) -> BackupBaseline | None:
    return find_backup_baseline(load_backup_index(store, "prod"), load_lineages(store, "prod"), cluster_id)


def test_shrink_baseline_for_other_cluster_id_has_no_revision(backup_run: BackupRun) -> None:
    store = backup_run.store
    assert read_baseline(MemoryStore(), CLUSTER) is None
    assert read_baseline(store, CLUSTER) == BackupBaseline("prod/20270115T080000Z-502", 41, 502, 0)
    assert read_baseline(store, "abc") == BackupBaseline("prod/20270115T080000Z-502", 41, 0, 0)


def test_shrink_baseline_starts_anew_after_restore(backup_run: BackupRun, restored: Callable[[str], None]) -> None:
    restored("abc")
    assert read_baseline(backup_run.store, "abc") is None
    assert read_baseline(backup_run.store, "def") is not None


@pytest.fixture
def restored(backup_run: BackupRun) -> Callable[[str], None]:
    """On record, to a cluster id."""

    def record(cluster_id: str) -> None:
        result = OperationResult(
            "restore-1", Outcome.RESTORED, "prod/x", 41, cluster_id=cluster_id, previous_cluster_id=CLUSTER
        )
        key = f"{get_record_directory('prod', 'restore-1')}/outcome.json"
        backup_run.store.put(key, (encode_result(result).encode(),), lambda _: None)

    return record


def test_damaged_manifest_is_no_shrink_baseline(backup_run: BackupRun) -> None:
    (only,) = load_manifests(backup_run.store, "prod")
    assert isinstance(backup_run.store, MemoryStore)
    backup_run.store.objects[only.manifest_key] = b"{}"
    assert read_baseline(backup_run.store, CLUSTER) is None


def test_restore_of_suspect_backup_needs_override(tmp_path: Path) -> None:
    surveyed = SurveyedCluster(tmp_path)
    later(surveyed.backup_run, emptied()).carry_out()
    good, bad = load_manifests(surveyed.store, "demo")
    assert surveyed.plan().chosen.snapshot.id == good.id
    refused = surveyed.plan(snapshot=bad.id)
    assert "suspect" in {gate.id for gate in refused.refusals}


@pytest.mark.parametrize(("odd_members", "is_refused"), [("a", False), ("ac", True)])
def test_backup_whose_source_no_majority_agrees_with_needs_override(
    tmp_path: Path, odd_members: str, is_refused: bool
) -> None:
    surveyed, cluster = SurveyedCluster(tmp_path), filled_cluster()
    cluster.hashes |= dict.fromkeys(odd_members, 1)
    later(surveyed.backup_run, cluster).carry_out()
    good, newest = load_manifests(surveyed.store, "demo")
    assert (newest.source.name, newest.outcome) == ("b", "degraded")
    refusals = [gate for gate in surveyed.plan().refusals if gate.id == "suspect"]
    assert [gate.evidence.endswith(good.id) for gate in refusals] == [True] * is_refused


def test_shrink_threshold_comes_from_inventory(tmp_path: Path) -> None:
    made = build_backup_request(inventory(tmp_path), "demo", "backup-1", "ada", accepted="it is so")
    assert (made.shrink_percent, made.accepted) == (50, "it is so")


def test_expired_events_make_no_backup_suspect():
    before = BackupBaseline("prod/1", 2500, 10, heartbeats=1500)
    assert not list(list_shrink_suspicions(before, 20, 1020, 50, heartbeats=0))
    assert list(list_shrink_suspicions(before, 20, 1900, 50, heartbeats=1500))
