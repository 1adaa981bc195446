"""The daemon's own health: `/healthz` (its process works), `/readyz` (it can take backups now), and the watchdog."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from quorate.errors import Unreachable
from quorate.monitoring.obstacles import BackupObstacle
from worker.daemon.log_rotation import rotate_logs
from worker.daemon.machine_checks import find_machine_obstacle
from worker.daemon.systemd_notify import feed_watchdog
from worker.inventory_file import Settings
from worker.runtime.health_file import STUCK_S, build_stuck_obstacle, open_health_file

if TYPE_CHECKING:
    from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

ASK_EVERY_S = 5.0
TEMPORAL_SILENT_S = 30.0  # then the daemon is not ready
TEMPORAL_AWAY_S = 90.0  # then webhooks are told
TEMPORAL_HUNG_S = 300.0  # then an embedded server is restarted with the daemon


@dataclass(slots=True)
class DaemonReadiness:
    """The daemon's own state; times are those of `time.monotonic()`."""

    active: bool = True  # False while another daemon is the active one
    worked: float = field(default_factory=time.monotonic)  # time of the last turn of the daemon's event loop
    answered: float = field(default_factory=time.monotonic)  # time of Temporal's last answer
    embedded: bool = False  # whether the Temporal server is the daemon's own
    machine: BackupObstacle | None = None
    clusters: tuple[BackupObstacle, ...] = ()  # the monitor sets them

    def find_own_obstacle(self) -> BackupObstacle | None:
        """Return what prevents the backups of all clusters. Only the first counts: a full disk silences Temporal."""
        now = time.monotonic()
        if now - self.worked > STUCK_S:
            return build_stuck_obstacle(now - self.worked)
        if self.machine or (silent_s := now - self.answered) <= TEMPORAL_AWAY_S:
            return self.machine
        hung = self.embedded and silent_s > TEMPORAL_HUNG_S
        return BackupObstacle("temporal", describe_silence(silent_s), "quorate doctor", restart_helps=hung)

    def why_not_working(self) -> str:
        """Return why the process needs a restart; empty if it works. A restart mends no store and frees no disk."""
        own = self.find_own_obstacle()
        return own.message if own and own.restart_helps else ""

    def why_not_ready(self) -> str:
        """Return why the daemon cannot take a backup of every cluster; empty if it can."""
        if not self.active:
            return "another daemon is active, this one is on standby"
        if own := self.find_own_obstacle():
            return own.message
        if (silent_s := time.monotonic() - self.answered) > TEMPORAL_SILENT_S:
            return describe_silence(silent_s)
        return "; ".join(" ".join(each.message.split()) for each in self.clusters)


def describe_silence(silent_s: float) -> str:
    return f"Temporal did not answer for {silent_s:.0f} s"


@contextmanager
def watch_health(settings: Settings, ask_temporal: Callable[[], Awaitable[object]]) -> Iterator[DaemonReadiness]:
    """Check the daemon for as long as it lives, also on standby. The monitor of the active daemon sets `active`."""
    readiness = DaemonReadiness(active=False, embedded=not settings.inventory.temporal.address)
    with open_health_file(settings) as write_obstacles:

        async def check_machine() -> None:
            while True:
                rotate_logs(settings.state)
                readiness.machine = find_machine_obstacle(settings.state)
                own = readiness.find_own_obstacle()
                write_obstacles((own,) if own else (each for each in readiness.clusters if not each.operation))
                if not readiness.why_not_working():
                    feed_watchdog()
                await asyncio.sleep(ASK_EVERY_S)

        tasks = asyncio.create_task(poll_temporal(ask_temporal, readiness)), asyncio.create_task(check_machine())
        try:
            yield readiness
        finally:
            for task in tasks:
                task.cancel()


async def poll_temporal(ask: Callable[[], Awaitable[object]], readiness: DaemonReadiness) -> None:
    """Note every answer of Temporal to `ask`, until cancelled."""
    while True:
        readiness.worked = time.monotonic()
        try:
            await ask()
            readiness.answered = time.monotonic()
        except Unreachable:
            pass  # `/readyz` reports the age of the last answer
        await asyncio.sleep(ASK_EVERY_S)


def add_health_paths(metrics: "WSGIApplication", readiness: DaemonReadiness) -> "WSGIApplication":
    """Answer the two paths with one line: 200, or 503 and the reason. Everything else is for `metrics`."""
    checks = {"/healthz": readiness.why_not_working, "/readyz": readiness.why_not_ready}

    def answer(request: "WSGIEnvironment", start: "StartResponse") -> Iterable[bytes]:
        check = checks.get(request["PATH_INFO"])
        if check is None or request["REQUEST_METHOD"] not in {"GET", "HEAD"}:
            return metrics(request, start)
        why_not = check()
        body = f"{why_not or 'ok'}\n".encode()
        headers = [("Content-Type", "text/plain; charset=utf-8"), ("Content-Length", str(len(body)))]
        start("503 Service Unavailable" if why_not else "200 OK", headers)
        return [body] if request["REQUEST_METHOD"] == "GET" else []

    return answer
