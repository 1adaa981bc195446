"""No snapshot stream drives its member to the quota: on a real etcd with a small quota, a writer and a slow store."""

import os
import shutil
import threading
import time
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from activities.adapters.etcd.metrics import EtcdMetrics
from activities.adapters.etcd.watch import GrpcWatchedMembers
from activities.backup.member_stream import read_quota_flag
from activities.continuous.fold_file import RESERVE_BYTES
from activities.continuous.snapshot_stream import DrainableStream
from deploy.lab.process import poll_until
from quorate.common.errors import Failed, NearQuota, Unreachable
from quorate.etcd.database.snapshot_check import PIECE_BYTES
from quorate.etcd.stream_room import has_nospace
from tests.fakes.store import MemoryStore
from tests.support.backup.backup_steps import BackupRun
from tests.support.etcd.etcd_processes import ETCD_CLIENTS, EtcdProcess, FileSecrets, prepare_etcd

server, long = pytest.mark.server, pytest.mark.long
MIB = 1 << 20
DATA_MIB, ROOM_MIB = 32, 8  # the buffers between the member and the store hold less than this data
WRITES_TO_FILL = 650  # an open snapshot makes each write cost about five pages


@dataclass
class TightMember:
    process: EtcdProcess
    writes: int = 0
    is_refusing: bool = False

    def look(self):
        with self.process.at() as etcd:
            return etcd.look()

    @contextmanager
    def write(self):
        over = threading.Event()

        def write_keys():
            with self.process.at() as etcd:
                while not over.wait(0.005):
                    try:
                        etcd.put(f"/small/{self.writes % 20}", bytes(1000))
                        self.writes += 1
                    except Failed:
                        self.is_refusing = True

        thread = threading.Thread(target=write_keys)
        thread.start()
        try:
            yield
        finally:
            over.set()
            thread.join()

    def wait_for_writes(self):
        """Wait for so many writes that an open snapshot fills the quota."""
        wanted = self.writes + WRITES_TO_FILL
        assert poll_until(lambda: self.is_refusing or self.writes >= wanted, 120)

    def write_many(self):
        """Write only now: earlier writes would have left free pages, which are used again and again."""
        with self.write():
            self.wait_for_writes()


@pytest.fixture
def minor():
    return "3.6"


@pytest.fixture
def member(minor, tmp_path):
    cluster = prepare_etcd(minor, tmp_path, ("a",), tls=False, data=None)
    cluster.first.argv += [f"--quota-backend-bytes={(DATA_MIB + ROOM_MIB) * MIB}", "--backend-batch-limit=1"]
    try:
        cluster.start()
        with cluster.first.at() as etcd:
            for number in range(DATA_MIB * 8):
                etcd.put(f"/large/{number}", os.urandom(124 << 10))
            for _ in range(20):  # or each write would copy, and so free, the large values of the last leaf
                etcd.put("/small/0", bytes(1000))
            etcd.defragment()  # it leaves no free pages
        yield TightMember(cluster.first)
    finally:
        cluster.kill()


class HangingStore(MemoryStore):
    """It hangs after the first bytes of a snapshot, until `hang` returns or raises."""

    def __init__(self, hang):
        super().__init__()
        self.hang = hang

    def put(self, key, chunks, tick):
        def pass_chunks():
            for number, chunk in enumerate(chunks):
                yield chunk
                if not number and "snapshot.db" in key:
                    self.hang()

        return super().put(key, pass_chunks(), tick)


@dataclass
class TightBackup(BackupRun):
    directory: Path = field(default_factory=Path)
    is_required: bool = False

    @property
    def services(self):
        return replace(super().services, fold_directory=self.directory)

    def request(self):
        return replace(super().request(), is_required=self.is_required)


def build_backup(member, tmp_path, **fields):
    fields = {"store": HangingStore(member.wait_for_writes), "disks": EtcdMetrics(FileSecrets()), **fields}
    targets, directory = (member.process.target,), tmp_path / "state"
    return TightBackup(ETCD_CLIENTS, members=targets, machines={}, clock=time, directory=directory, **fields)


def limit_disk(monkeypatch, read_spare_bytes):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=RESERVE_BYTES + read_spare_bytes()))


@server
@long
def test_unguarded_snapshot_makes_etcd_refuse_writes(member):
    with member.process.at() as etcd:
        next(stream := etcd.snapshot())
        member.write_many()
        stream.close()
    assert has_nospace(member.look())


@server
@pytest.mark.parametrize("minor", ["3.6", *(pytest.param(each, marks=long) for each in ("3.4", "3.5", "3.7"))])
def test_hanging_store_and_rate_limit_end_in_a_verified_backup_without_nospace(member, tmp_path):
    with member.write():
        result = build_backup(member, tmp_path, rate_bytes_s=100_000).carry_out()
    assert (result.outcome, member.is_refusing, member.look().alarms) == ("verified", False, ())
    assert list((tmp_path / "state").iterdir()) == []


@server
@pytest.mark.parametrize("minor", ["3.5", pytest.param("3.6", marks=long)])
def test_stream_ends_in_time_if_the_store_hangs_and_the_state_directory_is_full(member, tmp_path, monkeypatch):
    def time_out():
        member.write_many()
        raise Unreachable("the store did not answer")

    limit_disk(monkeypatch, lambda: 0)
    backup = build_backup(member, tmp_path, store=HangingStore(time_out))
    with pytest.raises(NearQuota, match=r"are free in .*state.*the store did not answer"):
        backup.streamed()
    assert (member.is_refusing, member.look().alarms, backup.store.ls("")) == (False, (), ())
    assert (
        build_backup(member, tmp_path, store=HangingStore(lambda: time.sleep(0.5))).carry_out().outcome == "verified"
    )


@server
@long
def test_required_snapshot_is_never_ended_and_one_under_nospace_has_no_rate_limit(member, tmp_path, monkeypatch):
    limit_disk(monkeypatch, lambda: 0)
    backup = build_backup(member, tmp_path, store=HangingStore(member.write_many), is_required=True)
    assert backup.streamed().streamed.size_bytes > DATA_MIB * MIB / 2
    assert has_nospace(member.look())
    backup = build_backup(member, tmp_path, store=MemoryStore(), rate_bytes_s=1)
    assert backup.carry_out().size_bytes >= (DATA_MIB + ROOM_MIB - 1) * MIB


@server
@pytest.mark.parametrize("minor", ["3.5"])
async def test_snapshot_of_the_follower_ends_in_time(member):
    async with GrpcWatchedMembers(ETCD_CLIENTS, None).connect(member.process.target) as watched:
        next(pieces := watched.read_snapshot())
        member.write_many()
        with pytest.raises(NearQuota):
            list(pieces)
    assert (member.is_refusing, member.look().alarms) == (False, ())


@pytest.mark.parametrize("reason", ["operation", "nospace", "no quorum"])
def test_snapshot_that_is_needed_now_ignores_the_rate_limit(reason):
    backup = TightBackup(rate_bytes_s=1000, is_required=reason == "operation")
    if reason == "nospace":
        backup.cluster.alarms = ((backup.cluster.id_of("a"), "NOSPACE"),)
    task = backup.chosen()
    task, began = replace(task, choice=replace(task.choice, alone=reason == "no quorum")), backup.clock.now
    assert backup.environment.run(backup.snapshots.stream, task).size_bytes > 100_000
    assert backup.clock.now == began


def test_quota_of_a_member_without_metrics_comes_from_its_flags():
    backup = BackupRun()
    assert [read_quota_flag(backup.services, backup.request(), name) for name in "az"] == [8 << 30, 0]


DATA = os.urandom(5 * PIECE_BYTES + 32)


def read_blobs(error=None):
    yield from (DATA[at : at + (32 << 10)] for at in range(0, len(DATA), 32 << 10))
    if error:
        raise error


@pytest.mark.parametrize("pieces_that_fit", [0, 2, 5])
def test_stream_is_whole_if_the_disk_fills_up_while_it_is_drained(pieces_that_fit, tmp_path, monkeypatch):
    stream = DrainableStream(read_blobs(), iter)
    first = next(pieces := stream.read_pieces())
    assert stream.begin_file(tmp_path, len(DATA))
    limit_disk(monkeypatch, lambda: len(DATA) if stream.read_bytes <= (1 + pieces_that_fit) * PIECE_BYTES else 0)
    stream.drain(tmp_path)
    assert stream.is_open is bool(stream.file_problem) is (pieces_that_fit < 5)
    assert first + b"".join(pieces) == DATA
    stream.abandon()


def test_small_disk_takes_the_last_part_of_the_stream(tmp_path, monkeypatch):
    limit_disk(monkeypatch, lambda: 3 * PIECE_BYTES)
    stream, received = DrainableStream(read_blobs(), iter), []
    for piece in stream.read_pieces():
        received.append(piece)
        if stream.begin_file(tmp_path, len(DATA) - stream.read_bytes):
            stream.drain(tmp_path)
            assert (len(received), stream.is_open) == (3, False)
    assert (b"".join(received), stream.file_problem) == (DATA, "")
    stream.abandon()


def test_error_of_the_member_reaches_the_consumer_of_a_drained_stream(tmp_path):
    stream = DrainableStream(read_blobs(Unreachable("the member is gone")), iter)
    assert stream.begin_file(tmp_path, len(DATA))
    threading.Thread(target=stream.drain, args=(tmp_path,)).start()
    with pytest.raises(Unreachable, match="the member is gone"):
        list(stream.read_pieces())
    stream.abandon()
