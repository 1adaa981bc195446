"""The follower on real etcd processes: every fault ends with a whole log, or with a gap that is named."""

import asyncio
import gc
import os
import shutil
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import aclosing, closing
from dataclasses import replace
from pathlib import Path

import grpc
import pytest

from activities.adapters.etcd.watch import LAST_EVENTS_S, GrpcWatchedMember, GrpcWatchedMembers
from activities.adapters.local.local_secrets import LocalSecrets
from activities.continuous import backup_keeper, chain_recorder, fold_file, follower, member_watch
from activities.continuous.spool import Spool
from quorate.common.errors import Denied, NearQuota
from quorate.continuous import follower_rules
from quorate.continuous.follower_rules import NEW_KEY, NO_BACKUP, UNKNOWN_KEY
from quorate.continuous.follower_state import FollowerState
from quorate.continuous.moment_choice import MomentChoice
from quorate.ports import KeySigner
from tests.support.backup.signing import SIGNING_KEY
from tests.support.continuous.running_follower import CLUSTER, FollowedCluster
from tests.support.etcd.etcd_processes import (
    ETCD_CLIENTS,
    EtcdCluster,
    EtcdProcess,
    make_programs,
    prepare_etcd,
    run_etcd,
)
from tests.support.etcd.etcd_writer import EtcdWriter, encode_field
from tests.support.remote.far_link import run_far_link
from tests.support.remote.openssh import openssh
from tests.support.waiting import wait_until
from worker.runtime.temporal_server import find_free_port
from worker.runtime.wiring import build_ssh_hosts

pytestmark = pytest.mark.server
long = pytest.mark.long
EACH_MINOR = pytest.mark.parametrize("minor", ["3.4", "3.5", "3.6", "3.7"])
LEASE_KEY = b"/registry/leases/kube-node-lease/a"


@pytest.fixture
def minor() -> str:
    return "3.6"


@pytest.fixture
def names() -> tuple[str, ...]:
    return ("a",)


@pytest.fixture
def etcd(minor: str, names: tuple[str, ...], tmp_path: Path) -> Iterator[EtcdCluster]:
    with run_etcd(minor, tmp_path / "etcd", names, tls=True) as cluster:
        yield cluster


@pytest.fixture
def writer(etcd: EtcdCluster) -> EtcdWriter:
    return EtcdWriter(etcd.members[-1])


@pytest.fixture
def followed(etcd: EtcdCluster, tmp_path: Path) -> FollowedCluster:
    return FollowedCluster(etcd, tmp_path)


def log_some_writes(followed: FollowedCluster, writer: EtcdWriter) -> int:
    with followed.follow():
        followed.wait_for_backup()
        followed.wait_until_stored(revision := writer.write_keys(5))
    return revision


def assert_log_is_whole(followed: FollowedCluster, writer: EtcdWriter) -> None:
    assert followed.read_journal() == writer.journal
    assert (followed.state.gaps, followed.backup_reasons) == ((), [NO_BACKUP])


def run_etcdctl(etcd: EtcdCluster, *words: str, stdin: bytes = b"") -> None:
    target = etcd.first.target
    files = (each.removeprefix("file:") for each in (target.ca, target.cert, target.key))
    flags = [f"--{flag}={path}" for flag, path in zip(("cacert", "cert", "key"), files, strict=True)]
    argv = [str(make_programs(etcd.minor) / "etcdctl"), f"--endpoints={target.url}", *flags, *words]
    subprocess.run(argv, input=stdin, check=True, capture_output=True)


def test_last_heartbeats_are_stored_at_once_when_the_cluster_dies(
    etcd: EtcdCluster, followed: FollowedCluster, writer: EtcdWriter
) -> None:
    with followed.follow(every_s=3600):
        followed.wait_for_backup()
        writer.write_keys(3)
        revision = writer.write({LEASE_KEY: b"last"})
        wait_until(lambda: followed.state.received_revision == revision, 60)
        assert followed.state.stored_revision < revision
        etcd.kill()
        followed.wait_until_stored(revision)
    assert_log_is_whole(followed, writer)


@long
@EACH_MINOR
def test_log_has_large_transactions_large_values_and_lease_times(
    followed: FollowedCluster, writer: EtcdWriter, etcd: EtcdCluster
) -> None:
    etcd.kill()
    etcd.first.argv += ["--max-txn-ops", "1000"]
    etcd.start()
    log_some_writes(followed, writer)
    writer.grant_lease(7, 3600)
    writer.write({b"/leased": b""}, lease=7)
    for _ in range(4):  # etcd sends them in fragments when the follower catches up
        writer.write({b"/large": os.urandom(1_500_000)})
        writer.write({b"/many/%d" % number: os.urandom(2500) for number in range(500)})
    with followed.follow(every_s=1):
        writer.write({b"/many/%d" % number: None for number in range(500)})
        followed.wait_until_stored(writer.write({b"/large": os.urandom(1_500_000)}))
        followed.wait_until_stored(writer.write_keys(1))
    assert_log_is_whole(followed, writer)
    assert dict(lease for each in followed.read_transactions() for lease in each.leases) == {7: 3600}


@long
def test_heartbeats_wait_and_do_not_age_the_recovery_point(followed: FollowedCluster, writer: EtcdWriter) -> None:
    with followed.follow():
        followed.wait_for_backup()
        revision, written_at = writer.write({LEASE_KEY: b"beat"}), followed.clock.time()
        wait_until(lambda: followed.state.complete_at > written_at, 50)
        assert followed.state.stored_revision < revision
    assert_log_is_whole(followed, writer)


@long
@EACH_MINOR
def test_compaction_past_the_log_is_a_gap_that_a_backup_closes(followed: FollowedCluster, writer: EtcdWriter) -> None:
    last = log_some_writes(followed, writer)
    writer.compact(writer.write_keys(5))
    with followed.follow():
        followed.wait_for_backup(gaps=1)
        followed.wait_until_stored(revision := writer.write_keys(1))
    (gap,) = followed.state.gaps
    assert (gap.cause, gap.revision, bool(gap.closed_at)) == ("compacted", last, True)
    assert list(followed.read_journal()) == [revision]
    assert [each.reason for each in followed.log.read_index().list_gaps()] == [gap.reason]


@long
@EACH_MINOR
@pytest.mark.parametrize("further_writes", [0, 1])
def test_compaction_at_the_end_of_the_log_is_no_gap(
    followed: FollowedCluster, writer: EtcdWriter, further_writes: int
) -> None:
    with followed.follow():
        followed.wait_for_backup()
        writer.write_keys(3)
        followed.wait_until_stored(revision := writer.write({b"/key/0": None}))
    writer.compact(writer.write_keys(1) if further_writes else revision)
    with followed.follow():
        followed.wait_until_stored(writer.write_keys(2))
    assert_log_is_whole(followed, writer)


@pytest.mark.parametrize("refusal", [None, Denied("permission denied"), NearQuota("the quota is near")])
def test_compacted_end_of_the_log_is_proved_without_a_file_or_the_gap_says_why_not(
    followed: FollowedCluster, writer: EtcdWriter, monkeypatch: pytest.MonkeyPatch, refusal: Exception | None
) -> None:
    def refuse_snapshot(_: object) -> Iterator[bytes]:
        assert refusal
        raise refusal

    writer.write({b"/old": b"", b"/kept": b""})
    before = dict(writer.journal)
    log_some_writes(followed, writer)
    writer.compact(writer.write({b"/new": b"", b"/kept": b"changed"}))
    head = writer.write({b"/old": None})
    if refusal:
        monkeypatch.setattr(GrpcWatchedMember, "read_snapshot", refuse_snapshot)
    else:
        monkeypatch.setattr(fold_file, "RESERVE_BYTES", 1 << 60)
    with followed.follow():
        followed.wait_until_stored(head)
    if refusal:
        assert followed.state.gaps[0].reason.endswith(str(refusal))
    else:
        assert (followed.state.gaps, before | followed.read_journal()) == ((), writer.journal)


@long
@pytest.mark.parametrize(("new_writes", "cause"), [(4, "lower-revision"), (9, "other-content")])
def test_wiped_cluster_under_the_old_ids_begins_a_new_chain(
    etcd: EtcdCluster, followed: FollowedCluster, writer: EtcdWriter, tmp_path: Path, new_writes: int, cause: str
) -> None:
    last = log_some_writes(followed, writer)
    etcd.kill()
    shutil.rmtree(tmp_path / "etcd" / "a")
    etcd.start()
    EtcdWriter(etcd.first).write_keys(new_writes, b"other")
    with followed.follow():
        followed.wait_for_backup(gaps=1)
    assert [(gap.cause, gap.revision) for gap in followed.state.gaps] == [(cause, last)]
    assert followed.read_journal(0) == writer.journal
    assert followed.backup_reasons == [NO_BACKUP, NO_BACKUP]


@long
def test_cluster_with_another_id_begins_a_new_chain(
    etcd: EtcdCluster, followed: FollowedCluster, writer: EtcdWriter, tmp_path: Path
) -> None:
    with followed.follow():
        followed.wait_for_backup()
        followed.wait_until_stored(writer.write_keys(2))
        etcd.kill()
        shutil.rmtree(tmp_path / "etcd" / "a")
        etcd.first.argv += ["--initial-cluster-token", "restored"]
        etcd.start()
        followed.wait_for_backup(gaps=1)
    assert followed.state.gaps[0].cause == "other-cluster"
    assert followed.read_journal(0) == writer.journal


@long
@pytest.mark.parametrize("names", [("a", "b", "c")])
def test_follower_leaves_a_frozen_member_and_survives_a_change_of_leader(
    etcd: EtcdCluster, followed: FollowedCluster, writer: EtcdWriter
) -> None:
    with followed.follow():
        followed.wait_for_backup()
        (leader,) = (each for each in etcd.members if is_leader(each))
        with etcd.members[etcd.members.index(leader) - 1].at() as other, leader.at() as client:
            client.move_leader(other.look().member_id)
        followed.wait_until_stored(writer.write_keys(5))
        (watched,) = (each for each in etcd.members if each.name == followed.state.member)
        assert watched.process
        watched.process.send_signal(signal.SIGSTOP)
        writer.member = next(each for each in etcd.members if each is not watched)
        wait_until(writer.member.serves, 60)
        followed.wait_until_stored(writer.write_keys(5))
        assert followed.state.member != watched.name
    assert_log_is_whole(followed, writer)


@long
@pytest.mark.parametrize("names", [("a", "b", "c")])
def test_large_write_reaches_the_log_although_readings_wait_behind_it_on_a_slow_link(etcd, followed):
    with run_far_link(mbit_s=4) as link:
        followed.targets = tuple(replace(each, url=link.route_url(each.url)) for each in followed.targets)
        with followed.follow(), etcd.first.at() as client:
            followed.wait_for_backup()
            followed.wait_until_stored(revision := client.put("large", bytes(1_300_000)))
    assert followed.read_journal()[revision] == {b"large": bytes(1_300_000)}
    assert link.carried_bytes["down"] < 5 * 1_300_000


@long
def test_distant_store_is_reported_only_after_its_round_trips_and_the_spool_does_not_wait(followed, writer):
    followed.links.note_round_trip("far", 0.1)
    with followed.follow():
        followed.wait_for_backup()
        followed.store.answers.clear()
        revision = writer.write_keys(1)
        wait_until(followed.spool.list_files)
        assert not followed.state.stuck_reason
        wait_until(lambda: "for over 6 s" in followed.state.stuck_reason)
        followed.store.answers.set()
        followed.wait_until_stored(revision)


def is_leader(member: EtcdProcess) -> bool:
    with member.at() as client:
        return client.look().leads


@long
@pytest.mark.parametrize("names", [("a", "b", "c")])
def test_member_without_a_leader_is_left_until_the_quorum_is_back(
    etcd: EtcdCluster, followed: FollowedCluster, writer: EtcdWriter
) -> None:
    with followed.follow():
        followed.wait_for_backup()
        others = [each for each in etcd.members if each.name != followed.state.member]
        for each in others:
            each.kill()
        wait_until(lambda: not followed.state.member and bool(followed.state.stuck_reason), 60)
        for each in others:
            each.start()
        wait_until(writer.member.serves, 60)
        followed.wait_until_stored(writer.write_keys(5))
    assert_log_is_whole(followed, writer)


@long
def test_segments_wait_encrypted_in_the_spool_across_a_restart(followed: FollowedCluster, writer: EtcdWriter) -> None:
    with followed.follow():
        followed.wait_for_backup()
        followed.store.is_away = True
        revision = writer.write_keys(3, b"a secret")
        wait_until(lambda: followed.state.received_revision == revision and followed.state.spooled_bytes > 0, 60)
        assert "the store is away" in followed.state.stuck_reason
    spooled = [each.read_bytes() for each in followed.spool.list_files()]
    assert followed.state.spooled_bytes == sum(map(len, spooled))
    assert not any(b"a secret" in each for each in spooled)
    with followed.follow():
        revision = writer.write_keys(3)
        wait_until(lambda: followed.state.received_revision == revision, 60)
        writer.compact(revision)
        followed.store.is_away = False
        followed.wait_until_stored(revision)
    assert_log_is_whole(followed, writer)
    assert (followed.spool.list_files(), followed.state.spooled_bytes) == ([], 0)


@long
def test_full_spool_pauses_the_watch_while_the_store_hangs(
    followed: FollowedCluster, writer: EtcdWriter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(chain_recorder, "MEMORY_BYTES_MAX", 1)
    followed.spool = Spool(followed.spool.directory, 1 << 20)
    with followed.follow():
        followed.wait_for_backup()
        followed.store.answers.clear()
        revision = writer.write_keys(20, os.urandom(1_200_000))
        wait_until(lambda: "the spool is full" in followed.state.stuck_reason, 60)
        assert followed.state.received_revision < revision
        followed.store.answers.set()
        followed.wait_until_stored(revision)
    assert_log_is_whole(followed, writer)


@long
def test_lost_answers_of_the_store_and_a_jumping_clock_lose_nothing(
    followed: FollowedCluster, writer: EtcdWriter
) -> None:
    with followed.follow():
        followed.wait_for_backup()
        for offset_s in (86400.0, -86400.0, 0.0):
            followed.store.answers_to_lose, followed.clock.offset_s = 1, offset_s
            followed.wait_until_stored(writer.write_keys(3))
    assert_log_is_whole(followed, writer)
    assert all(0 <= each.not_after - each.not_before < 3600 for each in followed.read_transactions())


@long
def test_removed_segment_is_a_gap_that_a_backup_closes(followed: FollowedCluster, writer: EtcdWriter) -> None:
    log_some_writes(followed, writer)
    with followed.follow():
        followed.wait_until_stored(writer.write_keys(1))
    followed.store.remove((first := followed.log.read_index().chains[0].segments[0]).key)
    followed.state = FollowerState(CLUSTER)
    with followed.follow():
        followed.wait_for_backup(gaps=1)
    assert [(gap.cause, gap.revision) for gap in followed.state.gaps] == [("lost-segment", first.first - 1)]
    assert followed.backup_reasons == [NO_BACKUP, NO_BACKUP]


def remove_newest_segment(followed: FollowedCluster) -> None:
    followed.store.remove(followed.log.read_index().chains[0].segments[-1].key)


def edit_newest_segment(followed: FollowedCluster) -> None:
    path = followed.folder / "store" / followed.log.read_index().chains[0].segments[-1].key
    path.write_bytes(path.read_bytes()[:-1])


def assert_loss_is_named(followed: FollowedCluster, writer: EtcdWriter, lost: int) -> None:
    followed.wait_for_backup(gaps=1)
    followed.wait_until_stored(revision := writer.write_keys(1))
    (gap,) = followed.state.gaps
    assert (gap.cause, gap.revision, bool(gap.closed_at)) == ("lost-segment", lost - 1, True)
    assert gap.reason in [each.reason for each in followed.log.read_index().list_gaps()]
    assert followed.log.resolve_moment(MomentChoice(revision=revision)).moment.revision == revision


@pytest.mark.parametrize("damage", [remove_newest_segment, pytest.param(edit_newest_segment, marks=long)])
def test_restarted_follower_names_the_loss_of_the_newest_segment(
    followed: FollowedCluster, writer: EtcdWriter, damage: Callable[[FollowedCluster], None]
) -> None:
    log_some_writes(followed, writer)
    with followed.follow():
        followed.wait_until_stored(lost := writer.write_keys(1))
    damage(followed)
    with followed.follow():
        assert_loss_is_named(followed, writer, lost)


@long
@pytest.mark.parametrize("further_writes", [0, 1])
def test_running_follower_names_the_loss_of_the_newest_segment(
    followed: FollowedCluster, writer: EtcdWriter, monkeypatch: pytest.MonkeyPatch, further_writes: int
) -> None:
    monkeypatch.setattr(backup_keeper, "NEEDED_LOOK_S", 0.2)
    with followed.follow():
        followed.wait_for_backup()
        followed.wait_until_stored(writer.write_keys(3))
        followed.wait_until_stored(lost := writer.write_keys(1))
        remove_newest_segment(followed)
        if further_writes:
            followed.wait_until_stored(writer.write_keys(further_writes))
        monkeypatch.setattr(backup_keeper, "CHECK_S", 0.2, raising=False)
        assert_loss_is_named(followed, writer, lost)


@long
def test_removed_log_is_a_gap_that_a_backup_closes(followed: FollowedCluster, writer: EtcdWriter) -> None:
    log_some_writes(followed, writer)
    shutil.rmtree(followed.folder / "store" / "_log")
    with followed.follow():
        followed.wait_for_backup(gaps=1)
    assert "the store lacks the chain" in followed.state.gaps[0].reason


@long
@pytest.mark.parametrize("names", [("a", "b", "c")])
@pytest.mark.parametrize("is_wiped", [True, False])
def test_follower_leaves_a_member_that_runs_alone_when_the_others_are_back(
    etcd: EtcdCluster,
    followed: FollowedCluster,
    writer: EtcdWriter,
    monkeypatch: pytest.MonkeyPatch,
    *,
    is_wiped: bool,
) -> None:
    monkeypatch.setattr(follower_rules, "MINORITY_WAIT_S", 0.5)
    log_some_writes(followed, writer)
    etcd.kill()
    alone, *others = etcd.members
    if is_wiped:
        shutil.rmtree(followed.folder / "etcd" / "a")
    peer_url = alone.argv[alone.argv.index("--listen-peer-urls") + 1]
    alone.argv += ["--initial-cluster", f"a={peer_url}"] if is_wiped else ["--force-new-cluster"]
    alone.argv += ["--listen-peer-urls", f"http://127.0.0.1:{find_free_port()}"]  # so that the others do not reach it
    alone.start()
    wait_until(alone.serves, 60)
    EtcdWriter(alone).write_keys(1, b"written apart")
    with followed.follow():
        wait_until(lambda: followed.state.member == "a", 60)
        for each in others:
            each.start()
        wait_until(writer.member.serves, 60)
        writer.write_keys(3)
        wait_until(lambda: followed.state.member in {"b", "c"}, 60)
        followed.wait_until_stored(revision := writer.write_keys(2))
    assert followed.state.gaps
    assert followed.read_journal() == {each: writer.journal[each] for each in (revision - 1, revision)}


@long
@EACH_MINOR
@pytest.mark.parametrize("is_connected", [False, True])
@pytest.mark.parametrize("changes", [{b"/key/0": None}, {b"/key/0": None, b"/new": b""}], ids=["deletion", "mixed"])
def test_deletion_in_the_compacted_revision_is_logged_or_is_a_gap(
    followed: FollowedCluster, writer: EtcdWriter, changes: dict[bytes, bytes | None], *, is_connected: bool
) -> None:
    """etcd 3.4.23 drops the deletion, and delivers the rest of its revision."""
    last = log_some_writes(followed, writer)
    compactions = [writer.write(changes)]
    writer.write_keys(1)

    def compact_once(start_revision: int) -> None:
        if start_revision in compactions:
            writer.compact(compactions.pop())

    if is_connected:
        followed.before_watch = compact_once
    else:
        compact_once(last + 1)
    with followed.follow():
        wait_until(lambda: followed.state.stored_revision == last + 2, 60)
    if followed.state.gaps:
        assert [(gap.cause, gap.revision) for gap in followed.state.gaps] == [("compacted", last)]
        assert followed.read_journal(0) == {key: each for key, each in writer.journal.items() if key <= last}
    else:
        assert followed.read_journal() == writer.journal


@long
def test_follower_takes_no_further_backup_after_a_suspect_one_and_uses_an_accepted_one(
    followed: FollowedCluster, writer: EtcdWriter, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("NEEDED_LOOK_S", "FAILED_RETRY_S_MAX"):
        monkeypatch.setattr(backup_keeper, name, 0.1)
    writer.write({b"/many/%d" % number: b"" for number in range(120)})
    asyncio.run(followed.take_backup("before the deletion"))
    writer.write({b"/many/%d" % number: None for number in range(119)})
    for _ in range(2):  # a restart does not forget it
        with followed.follow():
            wait_until(lambda: bool(followed.state.member) and len(followed.backup_reasons) > 1, 60)
            followed.wait_until_stored(writer.write_keys(1))
            began = followed.clock.time()
            wait_until(lambda: "is suspect" in followed.state.stuck_reason and followed.state.complete_at > began, 60)  # noqa: B023
    with followed.follow():
        wait_until(lambda: bool(followed.state.member), 60)
        asyncio.run(followed.take_backup("by a person", accepted="the keys were deleted on purpose"))
        followed.wait_for_backup()
    assert followed.backup_reasons == ["before the deletion", NO_BACKUP, "by a person"]


@long
def test_write_is_sealed_after_a_failed_encoding_without_a_further_write(
    followed: FollowedCluster, writer: EtcdWriter
) -> None:
    failures: list[Exception] = []

    def load_key() -> KeySigner:
        if failures:
            raise failures.pop()
        return SIGNING_KEY

    followed.log = replace(followed.log, load_key=load_key)
    with followed.follow():
        followed.wait_for_backup()
        failures.append(OSError("the signing key cannot be read"))
        followed.wait_until_stored(writer.write_keys(1))
    assert not failures
    assert_log_is_whole(followed, writer)


@long
@EACH_MINOR
def test_follower_logs_in_and_takes_a_backup_after_a_new_user(
    etcd: EtcdCluster, followed: FollowedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(member_watch, "SETUP_S", 0.2)
    (followed.folder / "password").write_text("secret")
    for words in ("user add root:secret", "role add root", "user grant-role root root", "auth enable"):
        run_etcdctl(etcd, *words.split())
    followed.targets = (replace(etcd.first.target, user="root", password=f"file:{followed.folder}/password"),)
    with followed.follow():
        wait_until(lambda: followed.state.has_backup and bool(followed.state.auth), 60)
        run_etcdctl(etcd, "--user=root:secret", "user", "passwd", "root", "--interactive=false", stdin=b"secret\n")
        run_etcdctl(etcd, "--user=root:secret", "put", "/after", "the token is stale")
        followed.wait_until_stored(2)
        run_etcdctl(etcd, "--user=root:secret", "user", "add", "ada:secret")
        wait_until(lambda: "users or roles have changed" in followed.backup_reasons, 60)
    assert (followed.read_journal(), followed.state.gaps) == ({2: {b"/after": b"the token is stale"}}, ())


@long
def test_new_member_leads_to_a_full_backup(
    etcd: EtcdCluster, followed: FollowedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(member_watch, "SETUP_S", 0.2)
    with followed.follow(), etcd.first.at() as client:
        followed.wait_for_backup()
        client.add_learner(("http://127.0.0.1:1",))
        wait_until(lambda: len(followed.backup_reasons) > 1, 60)
    assert followed.backup_reasons == [NO_BACKUP, "the list of members has changed"]


@long
def test_follower_reaches_a_member_through_its_node_and_after_a_broken_tunnel(
    etcd: EtcdCluster, followed: FollowedCluster, writer: EtcdWriter, tmp_path: Path
) -> None:
    (tmp_path / "sshd").mkdir()
    with openssh(tmp_path / "sshd") as sshd, closing(build_ssh_hosts(LocalSecrets({}), lambda _: False)) as hosts:
        followed.tunnels, followed.targets = hosts, (replace(etcd.first.target, through=sshd.node),)
        with followed.follow():
            followed.wait_for_backup()
            followed.wait_until_stored(writer.write_keys(3))
            hosts.close()
            followed.wait_until_stored(writer.write_keys(3))
        assert (tmp_path / "sshd" / "sshd.log").read_text().count("Accepted publickey") >= 2
    assert_log_is_whole(followed, writer)


@long
def test_follower_closes_its_connection_to_a_member_that_stops(etcd: EtcdCluster, followed: FollowedCluster) -> None:
    """etcd waits for open connections, and grpc keeps one open as long as anything refers to one of its calls."""
    with followed.follow():
        followed.wait_for_backup()
        assert etcd.first.process
        gc.collect()
        gc.disable()
        try:
            etcd.first.process.terminate()
            etcd.first.process.wait(60)
            wait_until(
                lambda: not any(isinstance(each, grpc.aio.StreamStreamCall) for each in gc.get_objects()), 30, 1
            )
        finally:
            gc.enable()


@long
def test_watch_stays_open_if_it_is_the_first_call_of_its_connection(
    etcd: EtcdCluster, followed: FollowedCluster, writer: EtcdWriter
) -> None:
    async def watch_writes() -> list[int]:
        revisions: list[int] = []
        async with (
            GrpcWatchedMembers(ETCD_CLIENTS, followed.tunnels).connect(etcd.first.target) as member,
            aclosing(member.watch(writer.write_keys(1))) as answers,
        ):
            while len(revisions) < 2:
                revisions += dict((await anext(answers)).revisions)
                await asyncio.sleep(2 * LAST_EVENTS_S)  # as long as the watch outlasts a closed connection
                writer.write_keys(1)
        return revisions

    assert asyncio.run(watch_writes()) == [2, 3]


@long
def test_asking_about_users_in_an_upgrade_does_not_crash_members_with_3_4(
    followed: FollowedCluster, tmp_path: Path
) -> None:
    mixed = prepare_etcd("3.4", tmp_path / "mixed", ("a", "b"), tls=False, data=None)
    mixed.first.argv[0] = str(make_programs("3.5") / "etcd")

    async def read_auth() -> str:
        async with GrpcWatchedMembers(ETCD_CLIENTS, followed.tunnels).connect(mixed.first.target) as member:
            return (await member.read_setup()).auth

    try:
        mixed.start()
        auth = asyncio.run(read_auth())
        with mixed.first.at() as client:
            assert not client.auth_enabled()
        assert mixed.members[1].serves()
        assert auth == "[] []"
    finally:
        mixed.kill()


@long
def test_deletion_that_etcd_is_slow_to_send_reaches_the_log(
    etcd: EtcdCluster, followed: FollowedCluster, writer: EtcdWriter, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The time that etcd needs for a fragment grows with the square of its events."""
    etcd.kill()
    etcd.first.argv += ["--max-txn-ops", "5000"]
    etcd.start()
    for batch in range(8):
        writer.write({b"/registry/events/default/%040d" % (batch * 5000 + number): b"" for number in range(5000)})
    with followed.follow():
        followed.wait_for_backup()
        for name, seconds in {"SILENT_S": 0.5, "IDLE_READ_S": 0.1}.items():
            monkeypatch.setattr(member_watch, name, seconds)
    with followed.follow():
        wait_until(lambda: bool(followed.state.member), 60)
        revision = writer.call("KV/DeleteRange", encode_field(1, b"/") + encode_field(2, b"0"))
        followed.wait_until_stored(revision)
    with followed.follow():
        followed.wait_until_stored(writer.write_keys(1))
    assert ([len(each.changes) for each in followed.read_transactions()], followed.state.gaps) == ([40_000, 1], ())


@long
def test_segment_that_is_lost_from_the_spool_is_a_gap_that_a_backup_closes(
    followed: FollowedCluster, writer: EtcdWriter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backup_keeper, "NEEDED_LOOK_S", 0.2)
    with followed.follow():
        followed.wait_for_backup()
        followed.store.is_away = True
        writer.write_keys(1)
        wait_until(lambda: followed.state.spooled_bytes > 0, 60)
        followed.spool.list_files()[0].unlink()
        writer.write_keys(1)
        wait_until(lambda: len(list(followed.spool.directory.glob("*.seg"))) == 1, 60)
        followed.store.is_away = False
        followed.wait_for_backup(gaps=1)
    assert followed.state.gaps[0].cause == "lost-segment"
    assert followed.backup_reasons == [NO_BACKUP, NO_BACKUP]


@pytest.mark.parametrize("minor", ["3.6", *(pytest.param(each, marks=long) for each in ("3.4", "3.5", "3.7"))])
def test_long_backlog_comes_from_a_snapshot_and_no_watch_is_behind(followed, writer, monkeypatch):
    monkeypatch.setattr(follower, "SHORT_BACKLOG", 5)
    monkeypatch.setattr(follower, "LONG_BACKLOG", 10)
    log_some_writes(followed, writer)
    writer.grant_lease(7, 600)
    writer.write({b"/key/0": None, b"/key/1": b"", b"/leased": b"x"}, lease=7)
    head, watched_from = writer.write_keys(20, bytes(50_000)), []
    followed.before_watch = watched_from.append
    with followed.follow():
        followed.wait_until_stored(head)
        followed.wait_until_stored(writer.write_keys(1))
    assert watched_from == [head + 1]
    assert_log_is_whole(followed, writer)


def test_only_a_new_encryption_key_starts_a_backup(followed, writer):
    writer.write({b"/registry/secrets/a/a": b"k8s:enc:aescbc:v1:old:data"})
    with followed.follow():
        followed.wait_for_backup()
        followed.wait_until_stored(writer.write({b"/registry/secrets/a/b": b"k8s:enc:aescbc:v1:old:data"}))
        assert followed.backup_reasons == [NO_BACKUP]
        writer.write({b"/registry/secrets/a/b": b"k8s:enc:aescbc:v1:new:data"})
        wait_until(lambda: len(followed.state.secret_keys) == 2)
    assert followed.backup_reasons == [NO_BACKUP, NEW_KEY]


def test_large_member_needs_one_backup_for_its_first_key_and_none_after_a_restart(followed, writer, monkeypatch):
    monkeypatch.setattr("activities.adapters.etcd.watch.SMALL_DATABASE_BYTES", 0)
    secret = {b"/registry/secrets/a/a": b"k8s:enc:aescbc:v1:old:data"}
    writer.write(secret)
    for _ in range(2):
        with followed.follow():
            followed.wait_for_backup()
            followed.wait_until_stored(writer.write(secret))
            wait_until(lambda: followed.state.secret_keys and not followed.state.new_secret_keys, 60)
    assert followed.backup_reasons == [NO_BACKUP, UNKNOWN_KEY]


def test_lease_id_that_is_used_again_gets_its_new_time(followed, writer):
    with followed.follow():
        followed.wait_for_backup()
        for granted_s in (500, 3600):
            writer.grant_lease(888, granted_s)
            followed.wait_until_stored(writer.write({b"/lock": b"held"}, lease=888))
            followed.wait_until_stored(writer.call("Lease/LeaseRevoke", encode_field(1, 888)))
    assert [lease for each in followed.read_transactions() for lease in each.leases][-1] == (888, 3600)


@pytest.mark.parametrize("names", [("a", "b", "c")])
def test_backlog_is_not_read_from_the_leader(etcd, followed, writer, monkeypatch):
    monkeypatch.setattr(follower, "SHORT_BACKLOG", 5)
    log_some_writes(followed, writer)
    head = writer.write_keys(20)
    followed.targets = tuple(each.target for each in sorted(etcd.members, key=is_leader, reverse=True))
    with followed.follow():
        followed.wait_until_stored(head)
        assert followed.state.member == followed.targets[1].name
