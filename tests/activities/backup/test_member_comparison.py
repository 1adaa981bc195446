"""Members that do not hold the same data are named by a backup, and nobody waits long for it."""

from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest

from deploy.lab.process import poll_until
from quorate.backup.request import build_backup_request
from quorate.common.errors import Corrupt, NoAnswer
from quorate.etcd.consistency_checks import choose_earlier_compaction, compare_member_hashes, order_hash_requests
from quorate.etcd.members import HashKV
from quorate.inventory.backup_policy import Backup
from tests.fakes.etcd import FakeCluster, member_status
from tests.fakes.machine import FakeHosts
from tests.fakes.store import MemoryStore
from tests.support.backup.backup_steps import BackupRun, filled_cluster
from tests.support.cluster.demo_cluster import inventory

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
    assert asked == ["c", "a"]


def test_member_with_different_data_degrades_backup_and_is_named(backup_run: BackupRun, cluster: FakeCluster) -> None:
    cluster.hashes["a"] = 1
    result = backup_run.carry_out()
    assert result.outcome == "degraded"
    assert "a does not hold the same data as b at revision" in result.findings[0]


def test_silent_member_is_noted_when_hashes_are_compared(backup_run: BackupRun, cluster: FakeCluster) -> None:
    task = replace(backup_run.streamed(), turn=3, step="read-back")
    cluster.silent.add("c")
    put = backup_run.environment.run(backup_run.snapshots.read_back, task).measured
    assert put.findings == ()
    assert ["c was not compared with b" in each for each in put.notes] == [True]


def test_backup_is_complete_when_source_dies_after_sending(backup_run: BackupRun, cluster: FakeCluster) -> None:
    cluster.sends = dying(cluster)
    assert backup_run.carry_out().outcome == "verified"
    assert backup_run.manifest().keys == {"": 41, "/registry/": 40}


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


def test_database_above_a_written_limit_is_not_compared_and_backup_notes_it(backup_run: BackupRun) -> None:
    result = replace(backup_run, compare_bytes=1).carry_out()
    assert (result.outcome, result.findings) == ("verified", ())
    assert "backup.compare_mib" in result.notes[0]
    assert not [act for act in backup_run.notes.acts if "hashkv" in act]


@pytest.mark.parametrize(("compare_mib", "warmed"), [(1024, {"a", "c"}), (4, set())])
def test_only_members_that_will_hash_read_their_database_first(backup_run, monkeypatch, compare_mib, warmed) -> None:
    read = set()

    def note_command(_, node, command):
        read.update([node.name] * ("snap/db" in str(command)))
        return iter(())

    monkeypatch.setattr(FakeHosts, "read", note_command)
    backup_run.cluster.sizes = dict.fromkeys("abc", (100 << 20, 100 << 20))
    replace(backup_run, compare_bytes=compare_mib << 20).streamed()
    assert poll_until(lambda: read == warmed, 10)


@pytest.mark.parametrize(
    ("written", "limit_bytes", "remembered"),
    [({}, 4 << 20, True), ({"compare_mib": 0}, 0, False), ({"compare_mib": 1024}, 1 << 30, False)],
)
def test_written_limit_keeps_its_meaning(tmp_path, written, limit_bytes, remembered) -> None:
    parsed = inventory(tmp_path)
    ((name, settings),) = parsed.clusters.items()
    policy = Backup.model_validate({"store": settings.backup.store} | written)
    changed = parsed.model_copy(update={"clusters": {name: settings.model_copy(update={"backup": policy})}})
    request = build_backup_request(changed, name, "backup-1", "ada")
    assert (request.compare_bytes, request.compares_remembered) == (limit_bytes, remembered)


class TestRememberedHashes:
    @pytest.fixture
    def large(self, backup_run: BackupRun, cluster: FakeCluster) -> BackupRun:
        """A backup of a cluster that was compacted to 100, and then to 200."""
        run = replace(backup_run, compare_bytes=1, compares_remembered=True)
        cluster.compacted = 100
        assert "no compaction before the last one is known" in run.carry_out().notes[0]
        cluster.compacted, cluster.remembered = 200, {name: {100: 7, 200: 9} for name in "abc"}
        run.clock.sleep(3600)
        return run

    def test_members_are_compared_at_the_compaction_of_an_earlier_backup(self, large, cluster) -> None:
        assert large.carry_out().notes == ()
        cluster.remembered["c"][100] = 8
        large.clock.sleep(3600)
        assert large.carry_out().findings == ("c does not hold the same data as b at revision 100: HashKV 8 and 7",)
        assert not [act for act in large.notes.acts if "hashkv" in act]

    def test_members_are_compared_at_the_compaction_that_kubernetes_has_noted(self, large, cluster) -> None:
        cluster.compacted = cluster.add("compact_rev_key", b"200")
        cluster.add("compact_rev_key", b"%d" % cluster.compacted)
        cluster.remembered["a"][200] = 8
        assert large.carry_out().findings == ("a does not hold the same data as b at revision 200: HashKV 8 and 9",)

    def test_restarted_source_is_named_and_the_others_are_compared(self, large, cluster) -> None:
        cluster.remembered |= {"b": {}, "a": {100: 8}}
        result = large.carry_out()
        assert result.findings == ("a does not hold the same data as c at revision 100: HashKV 8 and 7",)
        assert result.notes == ("b was not compared with c: it remembers no hash of revision 100",)

    @pytest.mark.parametrize(
        ("version", "remembered", "outcome"),
        [("3.5.9", {100: 8}, "verified"), ("3.5.9", {50: 6, 100: 8}, "degraded"), ("3.5.10", {100: 8}, "degraded")],
    )
    def test_hash_of_an_interrupted_compaction_is_no_difference(self, large, version, remembered, outcome) -> None:
        large.cluster.version = version
        large.cluster.remembered = {"a": {50: 6, 100: 7}, "b": {50: 6, 100: 7}, "c": remembered}
        result = large.carry_out()
        assert (result.outcome, bool(result.notes)) == (outcome, outcome == "verified")

    def test_difference_is_reported_until_all_members_were_compared_again(self, large, cluster) -> None:
        found = []
        for remembered in ({100: 8}, {}, {}, {100: 7}, {}):
            cluster.remembered["c"] = remembered
            large.clock.sleep(3600)
            found.append(len(large.carry_out().findings))
        assert found == [1, 1, 1, 0, 0]

    def test_difference_is_still_reported_while_its_member_is_silent(self, large, cluster) -> None:
        cluster.remembered["c"][100] = 8
        (difference,) = large.carry_out().findings
        cluster.silent.add("c")
        large.clock.sleep(3600)
        assert difference in large.carry_out().findings

    @pytest.mark.parametrize(("noted", "chosen"), [(b"150", 150), (b"200", 100), (b"x", 100), (b"9" * 5000, 100)])
    def test_compaction_that_kubernetes_has_noted_is_used_if_it_is_not_the_last(self, noted, chosen) -> None:
        assert choose_earlier_compaction(200, noted, (-1, 100, 200)) == chosen
