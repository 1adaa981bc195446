"""What every etcd promises: the one in memory, and real ones of every minor that is supported."""

import contextlib
import re
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import grpc
import pytest

from activities.adapters.etcd import etcd_rpc_pb2 as rpc
from activities.adapters.etcd.client import GrpcEtcd, GrpcEtcds
from activities.adapters.etcd.connection import ERROR_KINDS, map_grpc_error, map_grpc_errors
from activities.adapters.local.local_secrets import LocalSecrets
from activities.cluster.queries import try_asking, write_absent_records
from activities.drill.data_faults import remove_written_keys, write_own_keys
from activities.streams.codecs import decompress_any
from activities.streams.snapshot_reader import check_pages
from deploy.lab.pki import create_authority
from deploy.lab.process import poll_until
from quorate.common.errors import (
    BadInput,
    Corrupt,
    CredentialUnreadable,
    Failed,
    LoginRefused,
    Missing,
    QuorateError,
    TlsRefused,
    Unreachable,
)
from quorate.drill.scenario import Mistake
from quorate.etcd.database.last_revision import find_last_revision
from quorate.etcd.database.snapshot_check import SnapshotCheck, SnapshotProperties, join_blobs
from quorate.etcd.database.wal import build_log_ends_command, read_log_ends, read_log_position
from quorate.etcd.key_ranges import GuardedWrite, StoredRecord, get_range_end, split_into_batches
from quorate.etcd.members import EtcdTarget, HashKV, KeyValue, ListedMember
from quorate.etcd.members_in_database import read_stored_members
from quorate.ports import EtcdClient
from quorate.restore.undo import build_whole_log_command, count_client_writes
from tests.fakes.database import blobs, of_revisions
from tests.fakes.etcd import FakeCluster
from tests.support.etcd.etcd_processes import (
    ETCD_CLIENTS,
    MINORS,
    EtcdCluster,
    EtcdProcess,
    FileSecrets,
    make_programs,
    read_restored_revision,
    run_etcd,
)
from tests.support.repository import ROOT
from tests.support.waiting import wait_until

server = pytest.mark.server
REAL = [*MINORS, pytest.param("3.6 tls", marks=server)]


@pytest.fixture(scope="module", params=["memory", *REAL])
def etcd(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdClient]:
    if request.param == "memory":
        with FakeCluster().at(EtcdTarget("a", "memory")) as fake:
            yield fake
        return
    minor, *tls = request.param.split()
    with run_etcd(minor, tmp_path_factory.mktemp("etcd"), tls=bool(tls)) as cluster, cluster.first.at() as real:
        yield real


def examined(etcd: EtcdClient) -> SnapshotProperties:
    examination = SnapshotCheck()
    for piece in join_blobs(etcd.snapshot()):
        examination.feed(piece)
    return examination.facts()


def test_written_key_is_read_back(etcd: EtcdClient) -> None:
    before = etcd.linearizable_revision()
    assert etcd.put("one", b"1") == before + 1
    assert etcd.get("one") == b"1"
    assert etcd.linearizable_revision() == before + 1


def test_key_is_read_with_revision_of_its_last_write(etcd: EtcdClient) -> None:
    assert etcd.read("three") is None
    first = etcd.put("three", b"3")
    etcd.put("other", b"x")
    assert etcd.read("three") == KeyValue(b"3", first)
    second = etcd.put("three", b"4")
    assert etcd.read("three") == KeyValue(b"4", second)
    for key in ("three", "other"):
        etcd.delete(key)
    assert etcd.read("three") is None


def test_delete_by_prefix_removes_only_matching_keys(etcd: EtcdClient) -> None:
    for key in ("mistake/1", "mistake/2", "mistaken"):
        etcd.put(key, b"x")
    assert etcd.delete_prefix("mistake/") == 2
    assert etcd.delete_prefix("mistake/") == 0
    assert (etcd.get("mistake/1"), etcd.get("mistaken")) == (None, b"x")
    with pytest.raises(BadInput, match="every key"):
        etcd.delete_prefix("")
    etcd.delete("mistaken")


def test_deleted_key_is_gone(etcd: EtcdClient) -> None:
    revision = etcd.put("two", b"2")
    assert etcd.delete("two") == revision + 1
    assert etcd.get("two") is None
    assert etcd.delete("two") == revision + 1


def test_advance_writes_key_until_revision_is_reached(etcd: EtcdClient) -> None:
    before, heard = etcd.linearizable_revision(), list[str]()
    assert etcd.advance("mark", before + 2_500, heard.append) == before + 2_501
    assert etcd.linearizable_revision() == before + 2_501
    assert heard
    assert etcd.advance("mark", before, heard.append) == before + 2_502
    assert etcd.get("mark") == b""


def test_keys_are_counted_by_prefix_at_a_revision(etcd: EtcdClient) -> None:
    before = etcd.count("")
    revision = [etcd.put(key, b"x") for key in ("/registry/a", "/registry/b", "/registryc")][1]
    assert etcd.count("/registry/") == 2
    assert etcd.count("") == before + 3
    assert etcd.count("", revision) == before + 2


def test_keys_are_listed_with_last_write_at_a_revision(etcd: EtcdClient) -> None:
    first, *_ = [etcd.put(f"listed/{number:03}", b"x") for number in range(250)]
    etcd.put("listed/001", b"again")
    last = etcd.delete("listed/002")
    now, then = (
        {key.name: key.revision for page in etcd.key_pages(at) for key in page if key.name.startswith("listed/")}
        for at in (0, last - 2)
    )
    assert (len(now), len(then)) == (249, 250)
    assert (now["listed/000"], now["listed/001"], then["listed/001"]) == (first, last - 1, first + 1)
    assert list(now) == sorted(now)


@server
@pytest.mark.parametrize("minor", MINORS)
def test_listing_in_ranges_has_every_key_once(minor: str, tmp_path: Path) -> None:
    keys = sorted(f"/{kind}/{number % 7}/{number}" for kind in ("a", "bb") for number in range(30))
    with run_etcd(minor, tmp_path) as cluster, cluster.first.at() as etcd:
        etcd.commit_write(GuardedWrite({}, {key.encode(): StoredRecord(b"") for key in keys}))
        assert [key.name for page in etcd.key_pages(0, 2) for key in page] == keys


@server
def test_etcd_takes_the_largest_batch_with_its_other_guards(tmp_path: Path) -> None:
    records, guards = {b"/app/%03d" % number: StoredRecord(b"x") for number in range(300)}, {b"/a": 0, b"/b": 0}
    batches = list(split_into_batches(records, len(guards)))
    with run_etcd("3.6", tmp_path) as cluster, cluster.first.at() as etcd:
        for batch in batches:
            write_absent_records(etcd, batch, guards.copy)
        assert (etcd.count("/app/"), [len(each) for each in batches]) == (300, [126, 126, 48])


@server
@pytest.mark.parametrize("minor", MINORS)
def test_guarded_write_never_overwrites_and_records_are_read_at_a_revision(minor: str, tmp_path: Path) -> None:
    records = {b"/app/%03d" % number: StoredRecord(bytes(30_000 + number)) for number in range(150)}
    with run_etcd(minor, tmp_path) as cluster, cluster.first.at() as etcd:
        taken = etcd.put("/app/007", b"theirs")
        for batch in split_into_batches(records):
            write_absent_records(etcd, batch)
        written = etcd.linearizable_revision()
        assert etcd.commit_write(GuardedWrite({b"/app/007": taken - 1}, deletes=(b"/app/007",))) == 0
        etcd.delete_prefix("/app/")
        wanted = {key: records[key].value for key in list(records)[::2]} | {b"/app/007": b"theirs"}
        assert {key: each.value for key, each in etcd.read_records([*wanted, b"/none"], written).items()} == wanted
        assert list(etcd.list_keys(b"/app/", written)) == list(records)
        etcd.compact(written + 1)
        with pytest.raises(Failed):
            etcd.read_records(wanted, written)


def test_drill_changes_and_removes_no_key_of_a_user_below_its_prefix(etcd: EtcdClient) -> None:
    mistake, theirs = Mistake(prefix="/drilled/", writes=100), [b"/drilled/00001", b"/drilled/00002", b"/drilled/a"]
    etcd.put("/drilled/00001", b"theirs")
    write_own_keys(etcd, mistake, "drill-1", lambda _: None)
    assert etcd.count("/drilled/") == 100
    etcd.put("/drilled/00002", b"theirs")
    etcd.put("/drilled/a", b"theirs")
    remove_written_keys(etcd, mistake, "drill-1")
    left = etcd.read_records(etcd.list_keys(b"/drilled/"))
    assert {key: record.value for key, record in left.items()} == dict.fromkeys(theirs, b"theirs")


def etcdctl(cluster: EtcdCluster, *argv: str) -> str:
    command = [str(make_programs(cluster.minor) / "etcdctl"), "--endpoints", cluster.first.target.url, *argv]
    return subprocess.run(command, check=True, capture_output=True, text=True, env={"ETCDCTL_API": "3"}).stdout


def test_authentication_is_reported_as_disabled(etcd: EtcdClient) -> None:
    assert not etcd.auth_enabled()


def test_member_status_contains_ids_leader_and_members(etcd: EtcdClient) -> None:
    seen = etcd.look()
    assert seen.cluster_id
    assert seen.leads
    assert not seen.learner
    assert seen.revision == etcd.linearizable_revision()
    assert seen.alarms == ()
    assert seen.member_id in {member.id for member in seen.members}
    assert all(member.peer_urls and member.client_urls for member in seen.members)


def test_snapshot_is_sound_and_contains_last_write(etcd: EtcdClient) -> None:
    assert examined(etcd).revision == etcd.linearizable_revision()
    etcd.put("three", b"3")
    last = etcd.delete("three")
    assert examined(etcd).revision == last


def test_hash_belongs_to_one_revision(etcd: EtcdClient) -> None:
    revision = etcd.put("four", b"4")
    hashed = etcd.hash_kv(revision)
    etcd.put("four", b"44")
    assert etcd.hash_kv(revision) == hashed
    assert hashed.revision == revision
    assert etcd.hash_kv(revision + 1).hash != hashed.hash


def test_hash_is_available_after_compaction(etcd: EtcdClient) -> None:
    """Also where nobody writes any more; an older revision is refused as ever."""
    revision = etcd.put("seven", b"7")
    etcd.compact(revision)
    assert etcd.hash_kv(revision).revision == revision
    with pytest.raises(Failed, match="compacted"):
        etcd.hash_kv(revision - 1)


def test_repeated_compaction_is_no_error(etcd: EtcdClient) -> None:
    etcd.put("five", b"5")
    revision = etcd.put("five", b"55")
    etcd.compact(revision)
    etcd.compact(revision)
    with pytest.raises(Failed, match="compacted") as past:
        etcd.count("", revision - 1)
    with pytest.raises(Failed, match="future") as future:
        etcd.compact(revision + 100)
    assert (past.value.compacted, future.value.compacted) == (True, False)
    assert examined(etcd).revision == revision


def test_snapshot_revision_counts_compacted_deletion(etcd: EtcdClient) -> None:
    etcd.put("six", b"6")
    revision = etcd.delete("six")
    etcd.compact(revision)
    assert examined(etcd).revision == revision


def test_disarm_without_alarms_does_nothing(etcd: EtcdClient) -> None:
    assert etcd.disarm() == ()


@server
@pytest.mark.parametrize("minor", MINORS)
def test_snapshot_taken_under_load_restores_to_its_revision(minor: str, tmp_path: Path) -> None:
    """Pages are freed and used again while the stream goes on, with later revisions in them."""
    with run_etcd(minor, tmp_path) as cluster, cluster.first.at() as etcd:
        over = threading.Event()

        def write() -> None:
            number = 0
            while not over.is_set():
                number += 1
                etcd.put(f"key-{number % 300}", b"v" * (number % 7000))
                if number % 50 == 0:
                    etcd.delete(f"key-{number % 300}")

        with ThreadPoolExecutor(2) as pool:
            writers = [pool.submit(write) for _ in range(2)]
            time.sleep(2)
            whole, examination = b"", SnapshotCheck()
            before = etcd.linearizable_revision()
            for piece in join_blobs(slowly(etcd.snapshot())):
                examination.feed(piece)
                whole += piece
            after = etcd.linearizable_revision()
            over.set()
            for writer in writers:
                writer.result()
    revision = examination.facts().revision
    assert before <= revision < after
    (tmp_path / "snapshot.db").write_bytes(whole)
    walk = check_pages(join_blobs([whole]))
    assert walk.end(examination.usage).content.digest == read_at_once(tmp_path / "snapshot.db")
    assert read_restored_revision(minor, tmp_path / "snapshot.db", tmp_path) == revision


def read_at_once(db: Path) -> str:
    """The content digest as the reference of formats has it computed by hand."""
    page = (ROOT / "docs/reference/formats.md").read_text()
    (script,) = re.findall(r"cat > content.py <<'EOF'\n(.*?)^EOF$", page, re.DOTALL | re.MULTILINE)
    completed = subprocess.run([sys.executable, "-c", script, str(db)], capture_output=True, check=True, text=True)
    return completed.stdout.split()[0]


def slowly(chunks: Iterator[bytes]) -> Iterator[bytes]:
    for chunk in chunks:
        time.sleep(0.002)
        yield chunk


@server
def test_member_without_quorum_gives_status_and_snapshot_but_no_writes(tmp_path: Path) -> None:
    with run_etcd("3.6", tmp_path, ("a", "b", "c")) as cluster, cluster.first.at() as etcd:
        revision = etcd.put("key", b"value")
        for member in cluster.members[1:]:
            member.kill()
        assert poll_until(lambda: etcd.look().errors, 60)
        seen = etcd.look()
        assert seen.leader == ""
        assert any("no leader" in error for error in seen.errors)
        assert {member.name for member in seen.members} == {"a", "b", "c"}
        assert examined(etcd).revision == revision
        with pytest.raises(Unreachable):
            etcd.put("key", b"other")
        with pytest.raises(Unreachable):
            etcd.linearizable_revision()


@server
@pytest.mark.long
@pytest.mark.parametrize("minor", ["3.4", "3.5", "3.6"])
def test_log_shows_the_writes_of_clients_in_all_its_files(minor: str, tmp_path: Path) -> None:
    log = tmp_path / "a/member/wal"

    def count() -> int:
        printed = subprocess.check_output(build_whole_log_command(str(log)).argv)
        return count_client_writes(decompress_any(iter([printed]), "the log"))

    assert count() == 0
    with run_etcd(minor, tmp_path) as cluster, cluster.first.at() as etcd:
        etcd.put("quorate/canary/restore-1", b"a")
        etcd.grant_lease(60)
        assert count() == 0
        etcd.put("first", b"a")
        while len(list(log.glob("*.wal"))) < 2:
            etcd.put("quorate/canary/restore-1", bytes(1 << 20))
        etcd.delete("first")
    assert count() == 2


@server
def test_disk_of_killed_member_shows_its_ids_and_log_position(tmp_path: Path) -> None:
    """Its database lags behind its log; no more than one revision comes with each entry."""
    with run_etcd("3.6", tmp_path) as cluster, cluster.first.at() as etcd:
        for number in range(300):
            revision = etcd.put(f"key-{number}", b"value" * 500)
        status = etcd.look()
        cluster.first.kill()
    (log,) = (tmp_path / "a/member/wal").glob("*.wal")
    whole = (tmp_path / "a/member/snap/db").read_bytes()
    disk, last = (
        read_log_position([log.read_bytes()]),
        find_last_revision(lambda offset, size: whole[offset : offset + size]),
    )
    assert (disk.cluster_id, disk.member_id, disk.index) == (status.cluster_id, status.member_id, status.raft_index)
    assert last.revision <= revision <= last.revision + disk.index - last.index
    assert disk.index + 1 >= revision
    assert read_log_ends(subprocess.check_output(build_log_ends_command(str(log.parent)).argv)) == disk


@pytest.mark.parametrize("minor", MINORS)
def test_database_of_killed_member_lists_cluster_members(minor: str, tmp_path: Path) -> None:
    """Written at once, or with the next batch of 100 ms."""

    def recorded() -> set[ListedMember]:
        whole = (tmp_path / "a/member/snap/db").read_bytes()
        try:
            return set(read_stored_members(lambda offset, size: whole[offset : offset + size]).members)
        except Corrupt:  # before the first batch
            return set()

    with run_etcd(minor, tmp_path, ("a", "b", "c")) as cluster, cluster.first.at() as etcd:
        etcd.put("key", b"value")
        said = set(etcd.look().members)
        assert poll_until(lambda: recorded() == said, 60)
        cluster.first.kill()
    assert recorded() == said


@dataclass
class Trio:
    """Three members, seen through a; c dies, and a new one comes up at its URLs on an empty directory."""

    first: EtcdClient
    dies: Callable[[], None]
    joins: Callable[[], None]


@pytest.fixture(params=["memory", *MINORS])
def trio(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Trio]:
    if request.param == "memory":
        fake = FakeCluster(lag=1)
        with fake.at(EtcdTarget("a", "memory")) as first:
            yield Trio(first, lambda: fake.silent.add("c"), lambda: fake.silent.discard("c"))
        return
    with run_etcd(request.param, tmp_path, ("a", "b", "c")) as cluster, cluster.first.at() as first:
        yield Trio(first, cluster.members[2].kill, lambda: again(cluster.members[2], tmp_path / "empty"))


def again(member: EtcdProcess, data: Path) -> None:
    """As the cluster that there is, not as a new one."""
    member.argv[member.argv.index("--data-dir") + 1] = str(data)
    member.argv += ["--initial-cluster-state", "existing"]
    member.start()


def insisted[T](ask: Callable[[], T], despite: tuple[type[Exception], ...] = (Failed, Unreachable)) -> T:
    """Ask again while etcd refuses: it wants to have been whole for some seconds, and a learner to catch up."""
    deadline = time.monotonic() + 30
    while True:
        try:
            return ask()
        except despite:
            assert time.monotonic() < deadline
            time.sleep(0.2)


def ask_until_answered[T](change: Callable[..., T], argument: object) -> T:
    """Raft drops a change of the members without an answer if it comes right after another one."""
    return insisted(lambda: change(argument), despite=(Unreachable,))


def test_member_is_replaced_by_learner_that_is_promoted(trio: Trio) -> None:
    etcd = trio.first
    etcd.put("before", b"it came")
    mine = {row.name: row for row in etcd.look().members}
    trio.dies()
    insisted(lambda: etcd.remove(mine["c"].id))
    with pytest.raises(Missing):
        ask_until_answered(etcd.remove, mine["c"].id)
    assert {row.name for row in etcd.look().members} == {"a", "b"}
    new = insisted(lambda: etcd.add_learner(mine["c"].peer_urls))
    assert new != mine["c"].id
    for urls in (mine["c"].peer_urls, ("http://127.0.0.1:1",)):  # the URLs are taken; there is room for one learner
        with pytest.raises(Failed):
            ask_until_answered(etcd.add_learner, urls)
    with pytest.raises(Failed, match="in sync with leader"):
        ask_until_answered(etcd.promote, new)
    trio.joins()
    insisted(lambda: etcd.promote(new))
    assert [(row.id, row.learner) for row in etcd.look().members if row.id == new] == [(new, False)]
    with pytest.raises(Failed, match="can only promote a learner"):
        ask_until_answered(etcd.promote, new)


def test_only_alarms_of_given_members_are_disarmed() -> None:
    """A real one raises none that it could be asked to leave alone."""
    fake = FakeCluster(alarms=(("a", "NOSPACE"), ("0", "CORRUPT"), ("a", "CORRUPT")))
    with fake.at(EtcdTarget("a", "memory")) as etcd:
        assert etcd.disarm(("c", "0")) == ("0 CORRUPT",)
        assert etcd.disarm(("a",), "NOSPACE") == ("a NOSPACE",)
        assert etcd.look().alarms == (("a", "CORRUPT"),)


def test_defragmented_member_keeps_its_data(etcd: EtcdClient) -> None:
    etcd.put("eight", b"8")
    before = etcd.look()
    etcd.defragment()
    after = etcd.look()
    assert etcd.get("eight") == b"8"
    assert after.db_bytes <= before.db_bytes


def test_only_leader_can_hand_over_to_a_named_voter(trio: Trio) -> None:
    etcd = trio.first
    before = etcd.look()
    other = next(row.id for row in before.members if row.id != before.leader)
    if not before.leads:
        with pytest.raises(Failed, match="not leader"):
            etcd.move_leader(other)
        return
    etcd.move_leader(other)
    assert etcd.look().leader == other
    with pytest.raises(Failed, match="not leader"):
        etcd.move_leader(before.member_id)


@server
def test_alarm_is_reported_and_disarmed(tmp_path: Path) -> None:
    cluster_dir = tmp_path
    with run_etcd("3.6", cluster_dir) as cluster:
        cluster.kill()
        cluster.first.argv += ["--quota-backend-bytes", str(2 << 20)]
        cluster.start()
        with cluster.first.at() as etcd:
            with pytest.raises(Failed, match="database space exceeded"):
                fill(etcd)
            seen = etcd.look()
            assert seen.alarms == ((seen.member_id, "NOSPACE"),)
            assert etcd.disarm(("1",)) == ()  # of somebody else
            assert etcd.disarm() == (f"{seen.member_id} NOSPACE",)
            assert etcd.look().alarms == ()


@server
@pytest.mark.parametrize("minor", MINORS)
def test_all_requests_need_password_with_authentication_enabled(minor: str, tmp_path: Path) -> None:
    (tmp_path / "password").write_text("secret\n")
    (tmp_path / "other").write_text("wrong")
    with run_etcd(minor, tmp_path / "etcd", ("a", "b", "c")) as cluster:
        plain = cluster.first.target
        login = replace(plain, user="root", password=f"file:{tmp_path}/password")
        with ETCD_CLIENTS.at(login) as etcd:
            assert etcd.look().leader
            assert not etcd.auth_enabled()
        enable_auth(cluster, "secret")
        with ETCD_CLIENTS.at(login) as etcd:
            assert etcd.auth_enabled()
            first = etcd.put("key", b"value")
            assert (etcd.get("key"), etcd.count(""), etcd.look().revision) == (b"value", 1, first)
            assert etcd.advance("key", first + 100, list[str]().append) == first + 101
            assert etcd.hash_kv(0).hash
            assert examined(etcd).revision == first + 101
            etcd.compact(first)
            assert etcd.disarm() == ()
            cluster.first.kill()
            cluster.first.start()
            assert poll_until(lambda: serves(login), 20)
            assert etcd.put("key", b"after a restart, which forgets every token") > first
        for wrong in (plain, replace(login, password=f"file:{tmp_path}/other"), replace(login, user="nobody")):
            with ETCD_CLIENTS.at(wrong) as etcd:
                for call in (etcd.linearizable_revision, lambda: etcd.put("key", b""), lambda: list(etcd.snapshot())):
                    with pytest.raises(LoginRefused, match="of a"):
                        call()


def enable_auth(cluster: EtcdCluster, password: str) -> None:
    for argv in (("user", "add", f"root:{password}"), ("auth", "enable")):
        etcdctl = str(make_programs(cluster.minor) / "etcdctl")
        command = [etcdctl, "--endpoints", cluster.first.target.url, *argv]
        subprocess.run(command, check=True, capture_output=True, env={"ETCDCTL_API": "3"})


def serves(target: EtcdTarget) -> bool:
    try:
        with ETCD_CLIENTS.at(target) as etcd:
            return etcd.linearizable_revision() > 0
    except QuorateError:
        return False


@server
@pytest.mark.parametrize("minor", ["3.5", "3.6"])
def test_member_reports_authentication_to_client_without_user(minor: str, tmp_path: Path) -> None:
    with run_etcd(minor, tmp_path) as cluster, cluster.first.at() as etcd:
        assert not etcd.auth_enabled()
        enable_auth(cluster, "secret")
        with pytest.raises(LoginRefused):
            etcd.auth_enabled()


@server
def test_refused_login_names_white_space_around_password(tmp_path: Path) -> None:
    (tmp_path / "password").write_text("secret \n")
    with run_etcd("3.6", tmp_path / "etcd") as cluster:
        enable_auth(cluster, "secret")
        login = replace(cluster.first.target, user="root", password=f"file:{tmp_path}/password")
        with ETCD_CLIENTS.at(login) as etcd, pytest.raises(LoginRefused, match="ends with white space"):
            etcd.linearizable_revision()


def fill(etcd: EtcdClient) -> None:
    """Write until etcd refuses. It notices the size of its file only with a commit, every 100 ms."""
    for number in range(2000):
        etcd.put(f"key-{number}", b"x" * (100 << 10))


@server
def test_tls_errors_name_untrusted_side_and_expiry(tmp_path: Path) -> None:
    """Not that nobody answers: that would be taken for a member that is down."""
    yesterday = datetime.now(UTC) - timedelta(days=1)
    stranger, named = create_authority("stranger"), re.escape(str(tmp_path / "old.crt"))
    stranger.sign("client", until=yesterday).write(tmp_path, "old")
    stranger.sign("client").write(tmp_path, "other")
    (tmp_path / "other-ca.crt").write_bytes(stranger.pair.cert)
    with run_etcd("3.6", tmp_path, tls=True) as cluster:
        good = cluster.first.target
        client = {"cert": f"file:{tmp_path}/old.crt", "key": f"file:{tmp_path}/old.key"}
        for target, said in (
            (replace(good, cert="", key=""), "it refuses a client without a certificate"),
            (
                replace(good, **client),
                f"it refuses the client certificate {named}, which expired on {yesterday:%Y-%m-%d}",
            ),
            (replace(good, ca=f"file:{tmp_path}/other-ca.crt"), "its certificate is not accepted here"),
            (replace(good, key=f"file:{tmp_path}/other.key"), "do not belong together"),
        ):
            with ETCD_CLIENTS.at(target) as etcd, pytest.raises(TlsRefused, match=said):
                etcd.look()


def test_unreadable_client_key_is_not_reported_as_silent_member(tmp_path: Path) -> None:
    target = EtcdTarget("a", "https://127.0.0.1:1", ca=f"file:{tmp_path}/none")
    etcds = GrpcEtcds(LocalSecrets({}))
    with pytest.raises(CredentialUnreadable, match="No such file"), etcds.at(target):
        pass


def test_failed_connection_is_not_reported_as_refusal() -> None:
    with ETCD_CLIENTS.at(EtcdTarget("a", "https://127.0.0.1:1")) as etcd, pytest.raises(Unreachable) as caught:
        etcd.look()
    assert type(caught.value) is Unreachable


def test_absent_member_is_unreachable() -> None:
    with ETCD_CLIENTS.at(EtcdTarget("a", "http://127.0.0.1:1")) as etcd:
        for call in (
            etcd.look,
            etcd.linearizable_revision,
            lambda: list(etcd.snapshot()),
            etcd.disarm,
            lambda: etcd.advance("key", 9, list[str]().append),
        ):
            with pytest.raises(Unreachable, match=r"of a \(http://127.0.0.1:1\)"):
                call()


def test_closed_etcd_channel_is_unreachable() -> None:
    with ETCD_CLIENTS.at(EtcdTarget("a", "http://127.0.0.1:1")) as etcd:
        pass
    with pytest.raises(Unreachable):
        etcd.look()


Stream = Callable[[], Iterator[rpc.SnapshotResponse]]


@contextlib.contextmanager
def lying_member(stream: Stream, idle_s: float = 5) -> Iterator[GrpcEtcd]:
    """A gRPC server that sends just what it is told to."""

    def send(_: Any, __: grpc.ServicerContext) -> Iterator[rpc.SnapshotResponse]:
        yield from stream()

    handler = grpc.unary_stream_rpc_method_handler(
        send, rpc.SnapshotRequest.FromString, rpc.SnapshotResponse.SerializeToString
    )
    with serve_maintenance({"Snapshot": handler}, idle_s) as etcd:
        yield etcd


@contextlib.contextmanager
def serve_maintenance(methods: dict[str, Any], idle_s: float = 5) -> Iterator[GrpcEtcd]:
    handlers = grpc.method_handlers_generic_handler("etcdserverpb.Maintenance", methods)
    listening = grpc.server(ThreadPoolExecutor(2))
    listening.add_generic_rpc_handlers((handlers,))
    port = listening.add_insecure_port("127.0.0.1:0")
    listening.start()
    try:
        with GrpcEtcds(FileSecrets()).at(EtcdTarget("a", f"http://127.0.0.1:{port}")) as etcd:
            yield GrpcEtcd(etcd.target, etcd.channel, idle_s=idle_s)  # type: ignore[attr-defined]
    finally:
        listening.stop(0).wait()


@pytest.mark.parametrize("newest", [7, 8], ids=["idle", "written since"])
def test_etcd_before_3_5_10_gives_hash_of_compacted_revision_only_while_idle(newest: int) -> None:
    """It refuses the revision of its compaction. The hash of a later revision must not pass for that one."""

    def hash_kv(request: rpc.HashKVRequest, context: grpc.ServicerContext) -> rpc.HashKVResponse:
        if 0 < request.revision <= 7:
            context.abort(grpc.StatusCode.OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted")
        return rpc.HashKVResponse(header=rpc.ResponseHeader(revision=newest), hash=99, compact_revision=7)

    handler = grpc.unary_unary_rpc_method_handler(
        hash_kv, rpc.HashKVRequest.FromString, rpc.HashKVResponse.SerializeToString
    )
    with serve_maintenance({"HashKV": handler}) as etcd:
        assert etcd.hash_kv(newest) == HashKV(99, newest, 7)
        with pytest.raises(Failed, match="compacted"):
            etcd.hash_kv(newest - 1)


def messages(whole: bytes) -> list[rpc.SnapshotResponse]:
    left = len(whole) - 32
    made = []
    for blob in blobs(whole, 4096):
        left = max(0, left - len(blob))
        made.append(rpc.SnapshotResponse(remaining_bytes=left, blob=blob))
    return made


WHOLE = of_revisions(2, 500)


def test_snapshot_stream_is_passed_on_unchanged() -> None:
    with lying_member(lambda: iter(messages(WHOLE))) as etcd:
        assert b"".join(etcd.snapshot()) == WHOLE


@pytest.mark.parametrize("kept", [0, 1, 5])
def test_truncated_snapshot_stream_is_noticed(kept: int) -> None:
    with lying_member(lambda: iter(messages(WHOLE)[:kept])) as etcd, pytest.raises(Unreachable, match="ended early"):
        list(etcd.snapshot())


def test_snapshot_stream_with_lost_message_is_noticed() -> None:
    sent = messages(WHOLE)
    with (
        lying_member(lambda: iter(sent[:2] + sent[3:])) as etcd,
        pytest.raises(Unreachable, match="bytes were expected"),
    ):
        list(etcd.snapshot())


def test_broken_snapshot_stream_is_unreachable() -> None:
    def breaking() -> Iterator[rpc.SnapshotResponse]:
        yield from messages(WHOLE)[:3]
        raise RuntimeError

    with lying_member(breaking) as etcd, pytest.raises(Unreachable, match="snapshot of a"):
        list(etcd.snapshot())


@pytest.mark.slow
def test_snapshot_stream_of_empty_messages_is_idle() -> None:
    over = threading.Event()

    def empty() -> Iterator[rpc.SnapshotResponse]:
        yield messages(WHOLE)[0]
        while not over.wait(0.01):
            yield rpc.SnapshotResponse(remaining_bytes=messages(WHOLE)[0].remaining_bytes)

    with lying_member(empty, idle_s=0.3) as etcd, pytest.raises(Unreachable, match="no data"), ending(over):
        list(etcd.snapshot())


@pytest.mark.slow
def test_silent_snapshot_stream_is_idle() -> None:
    over = threading.Event()

    def silent() -> Iterator[rpc.SnapshotResponse]:
        yield messages(WHOLE)[0]
        over.wait(10)

    with lying_member(silent, idle_s=0.3) as etcd, pytest.raises(Unreachable, match="no data"), ending(over):
        list(etcd.snapshot())


@contextlib.contextmanager
def ending(over: threading.Event) -> Iterator[None]:
    try:
        yield
    finally:
        over.set()


class Said(grpc.RpcError):
    def __init__(self, code: grpc.StatusCode, details: str = "said") -> None:
        self._code, self._details = code, details

    def code(self) -> grpc.StatusCode:
        return self._code

    def details(self) -> str:
        return self._details


@pytest.mark.parametrize("code", grpc.StatusCode, ids=lambda code: code.name)
def test_every_grpc_status_maps_to_an_error_kind(code: grpc.StatusCode) -> None:
    assert set(ERROR_KINDS) == set(grpc.StatusCode)
    error = map_grpc_error(Said(code), "Put of a")
    assert type(error) is ERROR_KINDS[code]
    late = code is grpc.StatusCode.DEADLINE_EXCEEDED
    assert str(error) == f"Put of a: {'it did not answer in time' if late else 'said'}"


@pytest.mark.parametrize("code", grpc.StatusCode, ids=lambda code: code.name)
def test_missing_answer_keeps_its_problem_apart_from_the_request(code: grpc.StatusCode) -> None:
    def ask() -> None:
        with map_grpc_errors("Status of a (https://a)"):
            raise Said(code)

    answer = try_asking(ask)
    assert answer is not None
    assert answer.reason == f"Status of a (https://a): {answer.describe_problem()}"


@pytest.mark.parametrize(
    "message",
    [
        "etcdserver: auth: user name is empty",
        "auth: permission denied",
        "etcdserver: user name is empty",
        "etcdserver: authentication failed, invalid user ID or password",
        "etcdserver: permission denied",
        "etcdserver: invalid auth token",
    ],
)
def test_etcd_refusal_with_unknown_code_is_recognized_by_message(message: str) -> None:
    assert type(map_grpc_error(Said(grpc.StatusCode.UNKNOWN, message), "x")) is LoginRefused


@pytest.mark.parametrize(
    "error",
    [Said(grpc.StatusCode.DATA_LOSS), grpc.RpcError(), grpc.FutureTimeoutError(), grpc.FutureCancelledError()],
)
def test_grpc_exceptions_are_always_mapped(error: Exception) -> None:
    with pytest.raises(QuorateError), map_grpc_errors("x"):
        raise error


def test_grpc_data_loss_maps_to_corrupt() -> None:
    assert type(map_grpc_error(Said(grpc.StatusCode.DATA_LOSS), "x")) is Corrupt


@pytest.mark.parametrize(
    ("prefix", "end"),
    [(b"", b"\0"), (b"a", b"b"), (b"/registry/", b"/registry0"), (b"a\xff", b"b"), (b"\xff", b"\0")],
)
def test_range_end_of_prefix_is_next_prefix(prefix: bytes, end: bytes) -> None:
    assert get_range_end(prefix) == end


@server
def test_downgrade_is_enabled_and_cancelled_and_both_can_be_repeated(tmp_path: Path) -> None:
    with run_etcd("3.6", tmp_path) as cluster, cluster.first.at() as etcd:
        wait_until(lambda: etcd.look().storage_version == "3.6.0")
        etcd.cancel_downgrade()
        etcd.enable_downgrade("3.5")
        etcd.enable_downgrade("3.5")
        wait_until(lambda: etcd.look().storage_version == "3.5.0")
        etcd.enable_downgrade("3.5")
        etcd.cancel_downgrade()
        etcd.cancel_downgrade()
        wait_until(lambda: etcd.look().storage_version == "3.6.0")
