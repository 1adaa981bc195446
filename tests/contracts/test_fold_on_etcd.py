"""Real etcd restores a folded moment, and it equals the journal of the only writer.

The changes come from the real watch, and pass through encrypted segments in a store.
"""

import asyncio
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import aclosing, contextmanager
from dataclasses import replace
from pathlib import Path
from random import Random
from urllib.error import HTTPError

import pytest

from activities.adapters.etcd.watch import GrpcWatchedMembers
from activities.continuous.moment_snapshot import open_fold, prove_log
from deploy.lab.process import poll_until
from quorate.continuous.changes import Transaction
from quorate.continuous.leases import LeaseTimes
from tests.fakes.store import MemoryStore
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.continuous.change_log import append_log, build_change_log
from tests.support.continuous.folds import check_snapshot, ignore_progress
from tests.support.etcd.etcd_processes import ETCD_CLIENTS, EtcdCluster, make_programs, prepare_etcd
from tests.support.etcd.journaled_writer import (
    ETCD_FLAGS,
    LARGE_VALUE_BYTES,
    OPERATIONS_MAX,
    Gateway,
    JournaledWriter,
)

pytestmark = [pytest.mark.server, pytest.mark.slow]

MINORS = ("3.4", "3.5", "3.6", "3.7")
BUMP = 1_000_000_000


@contextmanager
def run_member(minor: str, folder: Path, data: Path | None = None) -> Iterator[EtcdCluster]:
    cluster = prepare_etcd(minor, folder, ("a",), tls=False, data=data)
    cluster.first.argv += [*ETCD_FLAGS, "--heartbeat-interval", "20", "--election-timeout", "100"]
    cluster.first.argv.append("--unsafe-no-fsync")  # a disk that other tests keep busy must not time a write out
    try:
        cluster.first.start()
        wait_for_member(cluster)
        yield cluster
    finally:
        cluster.kill()


def wait_for_member(cluster: EtcdCluster) -> None:
    def has_leader() -> bool:
        try:
            Gateway(cluster.first.target.url).call("maintenance/alarm")
        except HTTPError as error:
            return error.code < 500  # authentication is enabled
        except OSError:
            return False
        return True

    assert poll_until(has_leader, 60), cluster.first.log.read_text()[-2000:]


def run_tool(minor: str, *arguments: str | Path) -> None:
    tool = make_programs(minor) / ("etcdctl" if minor == "3.4" else "etcdutl")
    ran = subprocess.run([tool, *arguments], check=False, capture_output=True, text=True, env={"ETCDCTL_API": "3"})
    assert ran.returncode == 0, ran.stderr


@contextmanager
def run_restored(minor: str, snapshot: bytes, folder: Path, bump: int = 0) -> Iterator[EtcdCluster]:
    folder.mkdir()
    file, data = folder / "snapshot.db", folder / "data"
    file.write_bytes(snapshot)
    run_tool(minor, "snapshot", "status", file)  # it runs bbolt's own check of all pages
    flags = ("--bump-revision", str(bump), "--mark-compacted") if bump else ()
    run_tool(minor, "snapshot", "restore", file, "--data-dir", data, *flags)
    with run_member(minor, folder, data) as cluster:
        yield cluster
    shutil.rmtree(folder)


def read_snapshot(cluster: EtcdCluster) -> bytes:
    with cluster.first.at() as etcd:
        return b"".join(etcd.snapshot())


def continue_writing(cluster: EtcdCluster, seed: int) -> JournaledWriter:
    gateway = Gateway(cluster.first.target.url)
    revision, records = gateway.read_records()
    return JournaledWriter(gateway, Random(seed), revision, records, {revision: dict(records)})


class FollowedCluster:
    """A member with its writer, a backup, and the change log after that backup."""

    def __init__(self, cluster: EtcdCluster, writer: JournaledWriter, folder: Path, backup: bytes = b"") -> None:
        self.cluster, self.writer, self.folder = cluster, writer, folder
        self.backup, self.backup_revision = backup or read_snapshot(cluster), writer.revision
        self.log = build_change_log(MemoryStore(), key=AgeKeyFile(folder))
        self.position = self.log.begin_chain(cluster_id="c1", revision=writer.revision, now=1e9)
        self.lease_times = LeaseTimes()

    def store_changes(self) -> None:
        if self.position.revision < self.writer.revision:
            transactions = asyncio.run(asyncio.wait_for(self._watch_changes(), 120))
            self.position = append_log(self.log, self.position, transactions, per_segment=17)

    def read_transactions(self) -> Iterator[Transaction]:
        return self.log.read_transactions(self.position.chain, after=self.backup_revision)

    def fold_revision(self, revision: int) -> bytes:
        with open_fold(
            [self.backup], self.read_transactions, revision, directory=self.folder, tick=ignore_progress
        ) as fold:
            snapshot = b"".join(fold.read_chunks())
        assert check_snapshot(snapshot) == revision
        return snapshot

    def prove_with_new_backup(self) -> tuple[str, ...]:
        later = [read_snapshot(self.cluster)]
        return prove_log([self.backup], self.read_transactions, later, directory=self.folder, tick=ignore_progress)

    async def _watch_changes(self) -> list[Transaction]:
        transactions = []
        async with (
            GrpcWatchedMembers(ETCD_CLIENTS, None).connect(self.cluster.first.target) as member,
            aclosing(member.watch(self.position.revision + 1)) as answers,
        ):
            await member.read_head()  # as the follower does: a watch ends at once unless its connection is ready
            async for answer in answers:
                assert not answer.compact_revision
                for revision, changes in answer.revisions:
                    self.lease_times.note_changes(changes)
                    transactions.append(Transaction(revision, changes, 1e9, 1e9))
                if transactions and transactions[-1].revision == self.writer.revision:
                    break
            for lease in list(self.lease_times.unasked):
                self.lease_times.note_answer(lease, await member.read_granted_s(lease))
        return self.lease_times.attach_leases(transactions)


def write_history(cluster: EtcdCluster, folder: Path, seed: int, rounds: int) -> tuple[FollowedCluster, list[int]]:
    """Write before and after a backup. Also return the revisions at which something rare has happened."""
    writer = continue_writing(cluster, seed)
    writer.write_at_random(rounds * 10)
    writer.put_keys(OPERATIONS_MAX, 200)
    writer.compact()
    writer.put_keys(1, LARGE_VALUE_BYTES)
    writer.write_at_random(rounds * 10)
    followed = FollowedCluster(cluster, writer, folder)
    rare = [writer.revision]
    for _ in range(rounds):
        writer.write_at_random(40)
        for write in (
            lambda: writer.put_and_delete(OPERATIONS_MAX),
            lambda: writer.put_keys(1, LARGE_VALUE_BYTES),
            writer.revoke_lease,
            writer.delete_range,
        ):
            followed.store_changes()
            write()
            rare.append(writer.revision)
        followed.store_changes()
        writer.compact()
    return followed, rare


def assert_equals_journal(restored: EtcdCluster, writer: JournaledWriter, revision: int, bump: int = 0) -> None:
    gateway = Gateway(restored.first.target.url)
    found_revision, records = gateway.read_records()
    wanted = writer.states[revision]
    assert found_revision == revision + bump
    assert [key for key in records.keys() | wanted.keys() if records.get(key) != wanted.get(key)] == []
    leases = {lease for *_, lease in wanted.values() if lease}
    assert {each: gateway.read_granted_s(each) for each in leases} == {
        each: writer.granted_s[each] for each in leases
    }


def assert_keeps_working(restored: EtcdCluster, seed: int) -> None:
    """Write, revoke leases, delete nearly everything, compact, restart and defragment."""
    writer = continue_writing(restored, seed)
    leases = sorted({lease for *_, lease in writer.records.values() if lease})
    writer.write_at_random(5)
    writer.open_leases += leases
    writer.revoke_lease()
    for _ in range(30):
        writer.delete_range()
    writer.compact()
    writer.put_keys(100, 500)
    restored.kill()
    restored.first.start()
    wait_for_member(restored)
    assert writer.gateway.read_records() == (writer.revision, writer.records)
    writer.gateway.call("maintenance/defragment")
    assert writer.gateway.read_records() == (writer.revision, writer.records)


def test_folded_moment_equals_the_journal_and_etcd_keeps_working(tmp_path) -> None:
    with run_member("3.6", tmp_path / "source") as source:
        followed, rare = write_history(source, tmp_path, seed=1, rounds=1)
        assert followed.prove_with_new_backup() == ()
    with run_restored("3.6", followed.fold_revision(rare[-1]), tmp_path / "restored", BUMP) as restored:
        assert_equals_journal(restored, followed.writer, rare[-1], BUMP)
        assert_keeps_working(restored, seed=2)


@pytest.mark.long
@pytest.mark.parametrize("minor", MINORS)
def test_fifty_folded_moments_equal_the_journal(minor, tmp_path) -> None:
    seed = int(minor[2:])
    with run_member(minor, tmp_path / "source") as source:
        followed, rare = write_history(source, tmp_path, seed, rounds=10)
        assert followed.prove_with_new_backup() == ()
    moments = {*rare[:9], rare[-1]}
    others = sorted(set(range(rare[0], rare[-1])) - moments)
    for count, revision in enumerate((*moments, *Random(seed).sample(others, 50 - len(moments)))):
        bump = BUMP if count % 2 and minor != "3.4" else 0  # the etcd 3.4 of the lab cannot bump
        with run_restored(minor, followed.fold_revision(revision), tmp_path / str(revision), bump) as restored:
            assert_equals_journal(restored, followed.writer, revision, bump)
            if count % 5 == 0:
                assert_keeps_working(restored, revision)


@pytest.mark.long
@pytest.mark.parametrize("minor", MINORS[1:])
def test_moments_after_a_bumped_restore_are_bumped_again(minor, tmp_path) -> None:
    with run_member(minor, tmp_path / "source") as source:
        first_writer = continue_writing(source, 1)
        first_writer.write_at_random(30)
        snapshot = read_snapshot(source)
    with run_restored(minor, snapshot, tmp_path / "bumped", BUMP) as bumped:
        writer = replace(continue_writing(bumped, 2), granted_s=first_writer.granted_s)
        followed = FollowedCluster(bumped, writer, tmp_path)
        writer.write_at_random(10)
        followed.store_changes()
        assert followed.prove_with_new_backup() == ()
    for revision in (first_writer.revision + BUMP, writer.revision):
        with run_restored(minor, followed.fold_revision(revision), tmp_path / str(revision), BUMP) as restored:
            assert_equals_journal(restored, writer, revision, BUMP)


@pytest.mark.long
@pytest.mark.parametrize("minor", MINORS)
def test_users_of_the_backup_log_in_to_a_folded_moment(minor, tmp_path) -> None:
    with run_member(minor, tmp_path / "source") as source:
        writer = continue_writing(source, 1)
        writer.gateway.call("auth/user/add", name="root", password="word")
        writer.gateway.call("auth/user/grant", user="root", role="root")
        writer.gateway.call("auth/enable")
        writer.gateway.token = writer.gateway.call("auth/authenticate", name="root", password="word")["token"]
        (tmp_path / "password").write_text("word")
        source.first.target = replace(source.first.target, user="root", password=f"file:{tmp_path}/password")
        followed = FollowedCluster(source, writer, tmp_path)
        writer.write_at_random(10)
        followed.store_changes()
    with run_restored(minor, followed.fold_revision(writer.revision), tmp_path / "restored") as restored:
        gateway = Gateway(restored.first.target.url)
        with pytest.raises(HTTPError):
            gateway.read_records()
        gateway.token = gateway.call("auth/authenticate", name="root", password="word")["token"]
        assert gateway.read_records() == (writer.revision, writer.records)


@pytest.mark.long
@pytest.mark.parametrize("minor", MINORS)
def test_key_expires_if_its_lease_had_ended_before_the_follower_asked(minor, tmp_path) -> None:
    with run_member(minor, tmp_path / "source") as source:
        writer = continue_writing(source, 1)
        followed = FollowedCluster(source, writer, tmp_path)
        writer.grant_lease()
        writer.put_keys(40, 10)
        writer.revoke_lease()
        followed.store_changes()
    assert len(writer.states[3]) < len(writer.states[2])
    with run_restored(minor, followed.fold_revision(2), tmp_path / "restored") as restored:
        gateway = Gateway(restored.first.target.url)
        assert poll_until(lambda: gateway.read_records() == (3, writer.states[3]), 60)
