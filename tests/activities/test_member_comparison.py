"""Members that do not hold the same data are named by a backup, and nobody waits long for it."""

from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest

from activities.backup.snapshot_upload import get_streamed
from quorate.errors import Corrupt, NoAnswer
from quorate.etcd.hash_comparison import compare_member_hashes, order_hash_requests
from quorate.etcd.members import HashKV
from tests.fakes.etcd import FakeCluster, member_status
from tests.fakes.store import MemoryStore
from tests.support.backup_steps import BackupRun, filled_cluster

MINE = HashKV(7, 100, 50)


@pytest.fixture
def cluster() -> FakeCluster:
    return filled_cluster()


@pytest.fixture
def backup_run(cluster: FakeCluster) -> BackupRun:
    return BackupRun(cluster, MemoryStore())


def test_hashes_are_requested_from_voters_that_answer_and_leader_last() -> None:
    everybody = {
        "a": member_status("a"),
        "b": member_status("b"),
        "c": member_status("c"),
        "d": member_status("d", learner=True),
        "e": "silent",
    }
    assert order_hash_requests("b", everybody) == ("c", "a")


def test_member_hashes_are_compared_only_at_equal_compaction() -> None:
    others = {"b": MINE, "c": HashKV(8, 100, 50), "d": HashKV(8, 100, 60), "e": NoAnswer("no route")}
    found = compare_member_hashes("a", MINE, others)
    assert found.findings == ("c does not hold the same data as a at revision 100: HashKV 8 and 7",)
    assert found.notes == (
        "d was not compared with a: it has compacted up to 60, a up to 50",
        "e was not compared with a: no route",
    )


def test_backup_says_nothing_about_members_with_equal_data(backup_run: BackupRun) -> None:
    result = backup_run.carry_out()
    assert (result.outcome, result.findings, result.notes) == ("verified", (), ())
    asked = [act.split(":")[0].split()[-1] for act in backup_run.notes.acts if "hashkv" in act]
    assert asked == ["b", "c", "a"]


def test_member_with_different_data_degrades_backup_and_is_named(backup_run: BackupRun, cluster: FakeCluster) -> None:
    cluster.hashes["a"] = 1
    result = backup_run.carry_out()
    assert result.outcome == "degraded"
    assert "a does not hold the same data as b at revision" in result.findings[0]


def test_silent_member_is_noted_when_hashes_are_compared(backup_run: BackupRun, cluster: FakeCluster) -> None:
    task = replace(backup_run.streamed(), turn=3, step="read-back")
    cluster.silent.add("c")
    put = backup_run.environment.run(backup_run.snapshots.read_back, task).measured
    assert put.hash_kv
    assert put.findings == ()
    assert ["c was not compared with b" in each for each in put.notes] == [True]


def test_backup_is_kept_when_source_dies_after_sending(backup_run: BackupRun, cluster: FakeCluster) -> None:
    cluster.sends = dying(cluster)
    result = backup_run.carry_out()
    assert result.outcome == "degraded"
    assert ["some measurements at revision" in each for each in result.findings] == [True]


def test_source_is_measured_again_after_short_absence(backup_run: BackupRun, cluster: FakeCluster) -> None:
    cluster.sends = dying(cluster)
    task = replace(backup_run.streamed(), turn=3, step="read-back")
    assert get_streamed(task).keys == {}
    cluster.silent.clear()
    found = backup_run.environment.run(backup_run.snapshots.read_back, task)
    assert found.measured
    assert backup_run.publish(replace(task, read_back=found)).outcome == "verified"
    assert backup_run.manifest().hash_kv is not None


def test_measurements_that_an_earlier_release_made_with_the_stream_are_not_repeated(backup_run: BackupRun) -> None:
    task = backup_run.streamed()
    task = replace(task, turn=3, step="read-back", streamed=replace(task.streamed, keys={"": 41}))
    assert backup_run.environment.run(backup_run.snapshots.read_back, task).measured is None


def dying(cluster: FakeCluster) -> Callable[[Iterator[bytes]], Iterator[bytes]]:
    """Its source is silent as soon as it has sent everything."""

    def sends(blobs: Iterator[bytes]) -> Iterator[bytes]:
        yield from blobs
        cluster.silent.add("b")

    return sends


def test_damaged_upload_is_refused_while_members_are_measured(backup_run: BackupRun) -> None:
    task = replace(backup_run.streamed(), turn=3, step="read-back")
    backup_run.store.gives_back = lambda _, data: data[:-1]
    with pytest.raises(Corrupt):
        backup_run.environment.run(backup_run.snapshots.read_back, task)


def test_large_database_is_not_compared_and_backup_notes_it(backup_run: BackupRun) -> None:
    result = replace(backup_run, compare_bytes=1).carry_out()
    assert (result.outcome, result.findings) == ("verified", ())
    assert "backup.compare_mib" in result.notes[0]
    assert len([act for act in backup_run.notes.acts if "hashkv" in act]) == 1
