"""The daemon feeds systemd's watchdog only while it works, and tells commands what prevents backups."""

import asyncio
import os
import resource
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

import pytest

from quorate.common.advice import NO_ADVICE, advise
from quorate.diagnosis.context import DiagnosisContext
from quorate.monitoring.notification_messages import BackupObstacle
from tests.support.cluster.demo_cluster import INVENTORY
from tests.support.monitoring.sample_fleet import build_health
from tests.support.state_changes import build_state
from worker.daemon.process.health import DaemonReadiness, watch_health
from worker.daemon.process.logging_setup import LOG_MAX_BYTES
from worker.inventory_file import Settings, load_settings
from worker.runtime.daemon_status import lock_state_directory
from worker.runtime.health_file import open_health_file, read_daemon_obstacles
from worker.service.diagnosis.cluster_health import ClusterHealth
from worker.service.diagnosis.fresh_overview import build_overview
from worker.service.diagnosis.overview import ServerState


@pytest.fixture
def settings(tmp_path: Path) -> Settings:
    (tmp_path / "state").mkdir(mode=0o700)
    (tmp_path / "quorate.yaml").write_text(INVENTORY.format(state=tmp_path / "state", store=tmp_path / "store"))
    return load_settings(tmp_path / "quorate.yaml")


@pytest.fixture
def systemd(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Iterator[socket.socket]:
    address = str(tmp_path_factory.mktemp("s") / "notify")
    monkeypatch.setenv("NOTIFY_SOCKET", address)
    monkeypatch.setenv("WATCHDOG_USEC", "120000000")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as listener:
        listener.bind(address)
        yield listener


@contextmanager
def limit_open_files(spare: int) -> Iterator[None]:
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (len(list(Path("/proc/self/fd").iterdir())) + spare, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)


async def check_once(settings: Settings, systemd: socket.socket, spare_files: int = 100) -> tuple[bool, list[str]]:
    """Return whether the watchdog was fed, and the causes that commands see."""
    with lock_state_directory(settings), watch_health(settings, lambda: asyncio.sleep(0)):
        with limit_open_files(spare_files):
            await asyncio.sleep(0)
        causes = [each.cause for each in read_daemon_obstacles(settings)]
    try:
        return systemd.recv(64) == b"WATCHDOG=1", causes
    except BlockingIOError:
        return False, causes


async def test_working_daemon_feeds_watchdog(settings: Settings, systemd: socket.socket) -> None:
    assert await check_once(settings, systemd) == (True, [])


@pytest.mark.parametrize("spare_files", [18, -2])
async def test_daemon_without_descriptors_says_so_and_starves_watchdog(
    settings: Settings, systemd: socket.socket, spare_files: int
) -> None:
    assert await check_once(settings, systemd, spare_files) == (False, ["open-files"])


async def test_daemon_that_cannot_write_says_so_and_is_not_restarted(
    settings: Settings, systemd: socket.socket
) -> None:
    (settings.state / "probe.part").symlink_to("/dev/full")
    assert await check_once(settings, systemd) == (True, ["state-disk"])


@pytest.mark.parametrize(
    ("embedded", "machine", "restarts"),
    [(True, None, True), (False, None, False), (True, BackupObstacle("state-disk", "full", NO_ADVICE), False)],
)
def test_silent_temporal_restarts_daemon_only_where_that_helps(
    embedded: bool, machine: BackupObstacle | None, restarts: bool
) -> None:
    readiness = DaemonReadiness(
        temporal_answered_at=time.monotonic() - 301, has_embedded_server=embedded, machine_obstacle=machine
    )
    assert bool(readiness.explain_not_working()) is restarts
    assert readiness.explain_not_ready()


async def test_daemon_rotates_its_large_log(settings: Settings, systemd: socket.socket) -> None:
    log = settings.state / "daemon.log"
    log.touch()
    os.truncate(log, LOG_MAX_BYTES + 1)
    await check_once(settings, systemd)
    assert (log.stat().st_size, log.with_name("daemon.log.1").exists()) == (0, True)


@pytest.mark.parametrize(
    ("cluster", "store_error", "is_shown"),
    [("", "", True), ("", "no answer", True), ("demo", "", True), ("demo", "no answer", False), ("other", "", False)],
)
def test_obstacle_of_the_daemon_is_a_finding_of_the_clusters_concerned(
    settings: Settings, cluster: str, store_error: str, is_shown: bool
) -> None:
    seen = build_state({}, {}, store_error=store_error)
    case = DiagnosisContext(name="demo", settings=settings.get_cluster("demo"), seen=seen, now=datetime.now(UTC))
    with lock_state_directory(settings), open_health_file(settings) as write_obstacles:
        write_obstacles([BackupObstacle("store", "the key is wrong", advise("doctor"), cluster)])
        (health,) = build_overview(settings, [ClusterHealth(case, ())], ServerState()).clusters
    expected = [("daemon-blocked", "the key is wrong", "quorate doctor")] if is_shown else []
    assert [(each.id, each.evidence, str(each.advice)) for each in health.findings] == expected


async def test_full_state_disk_fails_the_machine_and_its_clusters(
    settings: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    for limit in ("LOW_BYTES", "FULL_BYTES"):
        monkeypatch.setattr(f"worker.state.state_directory.{limit}", 1 << 62)
    with lock_state_directory(settings), watch_health(settings, lambda: asyncio.sleep(0)):
        await asyncio.sleep(0)
        overview = build_overview(settings, [build_health()], ServerState())
    assert (overview.machine_findings[0].level, overview.clusters[0].state) == ("FAIL", "FAIL")
