"""The daemon's own health: `/healthz` (its process works), `/readyz` (it can take backups now), and the watchdog.

The watchdog expires only if a restart helps. A restart repairs no store and frees no disk, and a daemon that cannot
start calls no webhook.
"""

import asyncio
import errno
import os
import resource
import socket
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.common.advice import advise
from quorate.common.errors import Unreachable
from quorate.monitoring.notification_messages import BackupObstacle
from worker.daemon.process.logging_setup import rotate_logs
from worker.inventory_file import Settings
from worker.runtime.health_file import STUCK_S, build_stuck_obstacle, open_health_file
from worker.state import state_directory

if TYPE_CHECKING:
    from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment


POLL_S = 5.0
TEMPORAL_SILENT_S = 30.0  # after this time without an answer, the daemon is not ready
TEMPORAL_AWAY_S = 90.0  # after this time, webhooks are notified
TEMPORAL_HUNG_S = 300.0  # after this time, the daemon asks for a restart if its server is embedded


@dataclass(slots=True)
class DaemonReadiness:
    """The daemon's own state; times are those of `time.monotonic()`."""

    is_active: bool = True  # False while another daemon is the active one
    loop_ran_at: float = field(default_factory=time.monotonic)  # time of the last turn of the daemon's event loop
    temporal_answered_at: float = field(default_factory=time.monotonic)  # time of Temporal's last answer
    has_embedded_server: bool = False  # whether the Temporal server is the daemon's own
    machine_obstacle: BackupObstacle | None = None
    cluster_obstacles: tuple[BackupObstacle, ...] = ()  # set by the monitor
    stop_if_state_replaced: Callable[[], None] = field(default=lambda: None)

    def find_own_obstacle(self) -> BackupObstacle | None:
        """Return what prevents the backups of all clusters. A full disk comes first: it silences Temporal."""
        now = time.monotonic()
        if now - self.loop_ran_at > STUCK_S:
            return build_stuck_obstacle(now - self.loop_ran_at)
        if self.machine_obstacle or (silent_s := now - self.temporal_answered_at) <= TEMPORAL_AWAY_S:
            return self.machine_obstacle
        is_hung = self.has_embedded_server and silent_s > TEMPORAL_HUNG_S
        return BackupObstacle("temporal", describe_silence(silent_s), advise("doctor"), restart_helps=is_hung)

    def explain_not_working(self) -> str:
        """Return why the process needs a restart; empty if it works. A restart mends no store and frees no disk."""
        own_obstacle = self.find_own_obstacle()
        return own_obstacle.message if own_obstacle and own_obstacle.restart_helps else ""

    def explain_not_ready(self) -> str:
        """Return why the daemon cannot take a backup of every cluster; empty if it can."""
        if not self.is_active:
            return "another daemon is active, this one is on standby"
        if own_obstacle := self.find_own_obstacle():
            return own_obstacle.message
        if (silent_s := time.monotonic() - self.temporal_answered_at) > TEMPORAL_SILENT_S:
            return describe_silence(silent_s)
        return "; ".join(" ".join(each.message.split()) for each in self.cluster_obstacles)


def describe_silence(silent_s: float) -> str:
    return f"Temporal did not answer for {silent_s:.0f} s"


@contextmanager
def watch_health(settings: Settings, query_temporal: Callable[[], Awaitable[object]]) -> Iterator[DaemonReadiness]:
    """Check the daemon for as long as it lives, also on standby. The monitor sets `is_active`."""
    readiness = DaemonReadiness(is_active=False, has_embedded_server=not settings.inventory.temporal.address)
    with open_health_file(settings) as write_obstacles:

        async def check_machine() -> None:
            while True:
                readiness.stop_if_state_replaced()
                rotate_logs(settings.state)
                readiness.machine_obstacle = find_descriptor_obstacle() or find_disk_obstacle(settings.state)
                own_obstacle = readiness.find_own_obstacle()
                write_obstacles(
                    (own_obstacle,)
                    if own_obstacle
                    else (each for each in readiness.cluster_obstacles if not each.operation)
                )
                if not readiness.explain_not_working():
                    feed_watchdog()
                await asyncio.sleep(POLL_S)

        tasks = asyncio.create_task(poll_temporal(query_temporal, readiness)), asyncio.create_task(check_machine())
        try:
            yield readiness
        finally:
            for task in tasks:
                task.cancel()


async def poll_temporal(query_temporal: Callable[[], Awaitable[object]], readiness: DaemonReadiness) -> None:
    """Record the time of each turn of the event loop and of each answer of Temporal, until cancelled."""
    while True:
        readiness.loop_ran_at = time.monotonic()
        try:
            await query_temporal()
            readiness.temporal_answered_at = time.monotonic()
        except Unreachable:
            pass  # `/readyz` reports the age of the last answer
        await asyncio.sleep(POLL_S)


def add_health_paths(metrics_app: WSGIApplication, readiness: DaemonReadiness) -> WSGIApplication:
    """Answer `/healthz` and `/readyz` with 200, or with 503 and the reason. `metrics_app` serves all other paths."""
    checks = {"/healthz": readiness.explain_not_working, "/readyz": readiness.explain_not_ready}

    def serve_request(request: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        check = checks.get(request["PATH_INFO"])
        if check is None or request["REQUEST_METHOD"] not in {"GET", "HEAD"}:
            return metrics_app(request, start_response)
        problem = check()
        body = f"{problem or 'ok'}\n".encode()
        headers = [("Content-Type", "text/plain; charset=utf-8"), ("Content-Length", str(len(body)))]
        start_response("503 Service Unavailable" if problem else "200 OK", headers)
        return [body] if request["REQUEST_METHOD"] == "GET" else []

    return serve_request


def notify_systemd(state: str) -> None:
    if address := os.environ.get("NOTIFY_SOCKET"):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
            channel.sendto(state.encode(), address.replace("@", "\0", 1) if address.startswith("@") else address)


def feed_watchdog() -> None:
    """Tell systemd that the daemon works, if the unit has `WatchdogSec`."""
    if "WATCHDOG_USEC" in os.environ:
        with suppress(OSError):  # systemd notices the silence
            notify_systemd("WATCHDOG=1")


# Check what every operation needs of the daemon's machine: descriptors, and a state directory that takes writes.

NEEDED_DESCRIPTORS = 32  # for the connections of one backup to its members, nodes and store
PROBE_FILE = "probe.part"  # relative to the state directory


def raise_descriptor_limit(needed: int) -> None:
    """Raise the soft limit of open files to twice what members and console need, as far as the hard limit allows."""
    soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 2 * needed > soft_limit:
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(2 * needed, hard_limit), hard_limit))


def find_descriptor_obstacle() -> BackupObstacle | None:
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        open_count = len(os.listdir("/proc/self/fd"))  # noqa: PTH208 - only the number is needed
    except OSError as error:
        open_count = limit if error.errno in {errno.EMFILE, errno.ENFILE} else 0
    if limit - open_count >= NEEDED_DESCRIPTORS:
        return None
    advice = advise(
        "down", comment="raise the limit (ulimit -n, or LimitNOFILE of the unit), then", then=advise("up", "--detach")
    )
    return BackupObstacle(
        "open-files",
        f"the daemon has {open_count} open files, and its limit is {limit}",
        advice,
        restart_helps=True,
    )


def find_disk_obstacle(state: Path) -> BackupObstacle | None:
    """Try a write, because free space says nothing of inodes, quotas or a file system that has become read-only."""
    try:
        if not (message := state_directory.explain_full_disk(state)):
            (state / PROBE_FILE).write_bytes(b"x")
            (state / PROBE_FILE).unlink()
            return None
    except OSError as error:
        message = f"the state directory {state} cannot be written: {error.strerror}"
    return BackupObstacle("state-disk", message, state_directory.advise_freeing_disk(state))
