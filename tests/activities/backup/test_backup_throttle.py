"""A backup makes way where its member's disk suffers, slower and then not at all, and it meets no defragmentation."""

import hashlib
import os
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from shutil import which

import pytest

from activities.adapters.etcd.metrics import EtcdMetrics, parse_disk, parse_latencies
from activities.adapters.stores.directory_store import DirectoryStore
from activities.backup.member_stream import BackupThrottle
from activities.links import MeasuredLinks
from activities.streams.pipeline import RateLimit, StreamGuards
from deploy.lab.process import poll_until
from quorate.backup.member_choice import choose_backup_member
from quorate.common.errors import Denied, QuorateError, Refusal, Unreachable
from quorate.common.link import Link
from quorate.etcd.latencies import BEFORE_S, FSYNCS_MIN, DiskStats, compute_usual_fsync_s, is_disk_slow
from quorate.etcd.members import EtcdTarget
from quorate.ports import DiskStatsReader
from tests.fakes.disks import FakeDisks
from tests.support.backup.backup_steps import HEALTHY_MEMBERS, BackupRun, InlineThreads, filled_cluster
from tests.support.clock import ManualClock
from tests.support.etcd.etcd_processes import (
    ETCD_CLIENTS,
    MINORS,
    EtcdCluster,
    EtcdProcess,
    FileSecrets,
    make_programs,
    run_etcd,
)
from tests.support.remote.far_link import run_far_link

server = pytest.mark.server
REAL = EtcdMetrics(FileSecrets())
A = EtcdTarget("a", "http://a")


@pytest.mark.parametrize(
    ("usual", "mean", "too_much"),
    [(0.005, 0.010, True), (0.005, 0.0099, False), (0.0005, 0.001, False), (0.02, 0.03, False), (None, 9.0, False)],
)
def test_disk_is_slow_when_fsync_time_doubled_and_exceeds_limit(
    usual: float | None, mean: float, too_much: bool
) -> None:
    assert is_disk_slow(usual, mean) is too_much


def test_usual_fsync_time_uses_all_writes_on_idle_member() -> None:
    assert compute_usual_fsync_s(DiskStats(1000, 5.0), DiskStats(1100, 5.2)) == pytest.approx(0.002)
    assert compute_usual_fsync_s(DiskStats(1000, 5.0), DiskStats(1001, 5.005)) == pytest.approx(0.005)
    assert compute_usual_fsync_s(DiskStats(1, 5.0), DiskStats(2, 6.0)) is None


def eased(disks: FakeDisks, seconds: int, rate_bytes_s: int = 0) -> tuple[RateLimit, int]:
    """A chunk of 1 MB each tenth of a second, or slower; how much had come when it ended."""
    clock = ManualClock()
    pace, easing = RateLimit(rate_bytes_s, clock), BackupThrottle(disks, A, clock)
    easing.begin()
    came = 0

    def member() -> Iterator[bytes]:
        for _ in range(10 * seconds):
            clock.sleep(0.1)
            yield bytes(1_000_000)

    with suppress(Unreachable):
        for chunk in easing.over(pace.of(member()), pace, StreamGuards(InlineThreads(), clock)):
            came += len(chunk)
    return pace, came


def test_backup_is_not_throttled_while_disk_is_fast() -> None:
    pace, came = eased(FakeDisks(), 20)
    assert (pace.halved, came) == (0, 200_000_000)


@pytest.mark.parametrize("rate_bytes_s", [0, 10_000_000])
def test_backup_is_halved_repeatedly_then_stopped_on_slow_disk(rate_bytes_s: int) -> None:
    pace, came = eased(FakeDisks(lambda fsyncs: 0.04 if fsyncs >= 300 else 0.002), 60, rate_bytes_s)
    assert pace.halved == 3
    assert pace.bytes_s == pytest.approx(10_000_000 / 8, rel=0.1)
    assert came < 100_000_000


@pytest.mark.parametrize(("limit_bytes_s", "expected_bytes_s"), [(0, 1 << 20), (50_000, 50_000)])
def test_stream_that_has_stalled_is_not_slowed_to_a_trickle(limit_bytes_s, expected_bytes_s):
    clock = ManualClock()
    pace = RateLimit(limit_bytes_s, clock)
    next(pace.of(iter([bytes(32 << 10)])))
    clock.sleep(5)
    pace.halve()
    assert pace.bytes_s == expected_bytes_s


def test_throttled_backup_completes_when_disk_recovers() -> None:
    pace, came = eased(FakeDisks(lambda fsyncs: 0.04 if 400 <= fsyncs < 600 else 0.002), 20)
    assert (pace.halved, came) == (2, 200_000_000)


@pytest.mark.parametrize("fsyncs", [1, FSYNCS_MIN, 5000])
def test_backup_starts_at_once_on_member_with_known_fsync_time(fsyncs: int) -> None:
    clock, disks = ManualClock(), FakeDisks(between=fsyncs)
    began, easing = clock.now, BackupThrottle(disks, A, clock)
    easing.begin()
    assert clock.now == began
    assert easing.usual == pytest.approx(0.002)


def test_member_without_fsyncs_is_observed_before_it_sends() -> None:
    clock = ManualClock()
    began, throttle = clock.now, BackupThrottle(FakeDisks(between=0), A, clock)
    throttle.begin()
    assert clock.now == began + BEFORE_S
    assert throttle.usual is None


def test_retried_backup_compares_disk_with_its_state_at_retry() -> None:
    """A disk that is slow for good keeps nobody without backups."""
    clock, disks = ManualClock(), FakeDisks(lambda fsyncs: 0.04 if fsyncs >= 5000 else 0.002)
    disks.counted["a"] = DiskStats(5000, 10.0)
    easing = BackupThrottle(disks, A, clock)
    easing.begin(attempt=2)
    assert easing.usual == pytest.approx(0.04)


class TestBackupWithBusyDisks:
    def test_member_under_defragmentation_is_not_chosen_for_backup(self) -> None:
        assert choose_backup_member(HEALTHY_MEMBERS, 100, defragmenting={"b"}) == "c"
        with pytest.raises(Refusal, match="b is being defragmented$"):
            choose_backup_member(HEALTHY_MEMBERS, 100, "b", {"b"})
        backup_run = BackupRun(disks=FakeDisks(defragmenting={"b"}))
        result = backup_run.carry_out()
        assert (result.outcome, result.member, result.notes) == ("verified", "c", ())

    def test_disk_metrics_of_each_member_are_read_once_before_choice(self) -> None:
        disks = FakeDisks()
        BackupRun(disks=disks).chosen()
        assert {name: seen.fsyncs for name, seen in disks.counted.items()} == dict.fromkeys("abc", disks.between)

    def test_backup_without_disk_metrics_is_verified_with_note(self) -> None:
        result = BackupRun(disks=FakeDisks(silent={"b"})).carry_out()
        assert (result.outcome, result.member) == ("verified", "b")
        assert result.notes == (
            "the disk latency of b is not measured during the stream: metrics of b: Connection refused",
        )

    def test_backup_stops_when_defragmentation_begins(self) -> None:
        disks, cluster = FakeDisks(), filled_cluster()
        backup_run = BackupRun(cluster, disks=disks)

        def sends(blobs: Iterator[bytes]) -> Iterator[bytes]:
            disks.defragmenting.add("b")
            for blob in blobs:
                backup_run.clock.sleep(3)
                yield blob

        cluster.sends = sends
        with pytest.raises(Unreachable, match="b is being defragmented, and its clients would wait"):
            backup_run.streamed()
        assert backup_run.store.ls("") == ()


@pytest.mark.parametrize("minor", [*MINORS, pytest.param("3.6 tls", marks=server)])
class TestRealMember:
    def test_real_member_reports_fsyncs_and_defragmentation(self, minor: str, tmp_path: Path) -> None:
        version, *tls = minor.split()
        with run_etcd(version, tmp_path, tls=bool(tls)) as cluster, cluster.first.at() as etcd:
            before = REAL.read(cluster.first.target)
            for number in range(20):
                etcd.put("key", str(number).encode())
            after = REAL.read(cluster.first.target)
            assert after.fsyncs - before.fsyncs >= 20
            assert 0 < after.fsyncs_s - before.fsyncs_s < 60
            assert not after.defragmenting
            took = REAL.latencies(cluster.first.target)
            assert took.fsyncs[-1] == (float("inf"), REAL.read(cluster.first.target).fsyncs)
            assert 0 < (took.fsync_p99_s or 0) < 60
            assert 0 < (took.commit_p99_s or 0) < 60
            assert took.peers == {}
            cluster.kill()
            with pytest.raises(Unreachable):
                REAL.read(cluster.first.target)


def test_metrics_without_fsync_counter_are_refused_as_not_etcd() -> None:
    with pytest.raises(Denied, match="the metric 'etcd_disk_wal_fsync_duration_seconds_count' is missing"):
        parse_disk("go_goroutines 7\n", "metrics of a")
    assert parse_disk(
        "etcd_disk_wal_fsync_duration_seconds_count 2\netcd_disk_wal_fsync_duration_seconds_sum 0.5\n", ""
    ) == (DiskStats(2, 0.5))


TOLD = """\
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.001"} 90
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.002"} 100
etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} 100
etcd_network_peer_round_trip_time_seconds_bucket{To="91bc3c398fb3c146",le="0.1"} 1
etcd_network_peer_round_trip_time_seconds_bucket{To="91bc3c398fb3c146",le="+Inf"} 1
etcd_network_peer_round_trip_time_seconds_bucket{To="fd422379fda50e48",le="0.4"} 1e+06
etcd_network_peer_round_trip_time_seconds_bucket{To="fd422379fda50e48",le="+Inf"} 1e+06
"""


def test_latencies_are_read_for_disk_and_slowest_peer() -> None:
    took = parse_latencies(TOLD)
    assert took.fsync_p99_s == pytest.approx(0.0019)
    assert took.commit_p99_s is None
    assert set(took.peers) == {"91bc3c398fb3c146", "fd422379fda50e48"}
    assert took.peer_p99_s == pytest.approx(0.396)


@contextmanager
def slow_disk(member: EtcdProcess, delay_us: int) -> Iterator[None]:
    """Every sync of the real member's takes so much longer."""
    assert member.process
    if (strace := which("strace")) is None:
        pytest.fail("a disk is made slow by strace, and there is none: apt-get install strace")
    inject = f"inject=fdatasync,fsync:delay_exit={delay_us}"
    argv = [strace, "-f", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync,fsync", "-e", inject]
    with subprocess.Popen([*argv, "-p", str(member.process.pid)]) as tracer:
        try:
            yield
        finally:
            tracer.terminate()


@contextmanager
def writing(cluster: EtcdCluster) -> Iterator[None]:
    over = threading.Event()

    def write() -> None:
        with cluster.first.at() as etcd:
            while not over.is_set():
                etcd.put("busy", b"x")

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


@server
def test_backup_stops_on_real_slow_disk_and_next_one_succeeds(tmp_path: Path) -> None:
    with run_etcd("3.6", tmp_path) as cluster:
        with cluster.first.at() as etcd:
            for number in range(12):
                etcd.put(f"/large/{number}", os.urandom(1 << 20))
            for _ in range(200):  # so that the large writes do not decide the usual time
                etcd.put("busy", b"x")
        (tmp_path / "store").mkdir()
        backup_run = BackupRun(
            ETCD_CLIENTS, DirectoryStore(str(tmp_path / "store")), (cluster.first.target,), {}, disks=REAL
        )
        backup_run = replace(backup_run, clock=time, rate_bytes_s=1 << 19)  # type: ignore[arg-type]
        with writing(cluster), ThreadPoolExecutor(1) as pool, ExitStack() as slow:
            running_now = pool.submit(backup_run.streamed)
            assert poll_until(lambda: files(tmp_path / "store") != [], 60)
            slow.enter_context(slow_disk(cluster.first, 50_000))
            with pytest.raises(Unreachable, match="a slower stream did not help: stopped"):
                running_now.result(120)
        assert files(tmp_path / "store") == []
        assert replace(backup_run, rate_bytes_s=0).carry_out().outcome == "verified"


def files(folder: Path) -> list[Path]:
    return [each for each in folder.rglob("*") if each.is_file()]


@server
@pytest.mark.parametrize("minor", ["3.5", "3.6"])
def test_real_defragmentation_is_seen_while_it_waits_for_a_backup(minor: str, tmp_path: Path) -> None:
    """It freezes the member until the stream is drained."""
    with run_etcd(minor, tmp_path) as cluster, cluster.first.at() as etcd:
        for number in range(12):
            etcd.put(f"/large/{number}", os.urandom(1 << 20))
        stream = etcd.snapshot()
        next(stream)
        argv = [str(make_programs(minor) / "etcdctl"), "--endpoints", cluster.first.target.url, "defrag"]
        with subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as defragmenting:
            assert poll_until(lambda: told(REAL, cluster.first.target), 20)
            for _ in stream:
                pass
            defragmenting.wait()
        assert poll_until(lambda: not told(REAL, cluster.first.target), 20)


def told(disks: DiskStatsReader, target: EtcdTarget) -> bool:
    try:
        return disks.read(target).defragmenting
    except QuorateError:
        return False


@server
@pytest.mark.parametrize("minor", ["3.4", "3.6"])
def test_distant_member_compresses_its_snapshot_unless_it_has_no_gzip(tmp_path: Path, minor: str) -> None:
    clients = replace(ETCD_CLIENTS, links=MeasuredLinks(by_place={"127.0.0.1": Link(0.3)}))
    with run_etcd(minor, tmp_path) as cluster, run_far_link() as link:
        with clients.at(replace(cluster.first.target, url=link.route_url(cluster.first.target.url))) as etcd:
            etcd.put("large", bytes(1 << 20))
            etcd.hash_kv(0)  # commits the write
            snapshot = b"".join(etcd.snapshot())
        assert hashlib.sha256(snapshot[:-32]).digest() == snapshot[-32:]
        assert (link.carried_bytes["down"] < len(snapshot) / 10) is (minor != "3.4")
