"""Stop the daemon at once if its state directory has been removed or replaced.

Its paths then lead to the files of a successor, and an orderly stop would write to them for many seconds. So the
process replaces itself by this module, which ends all threads together. That program only notifies the webhooks.
"""

import errno
import json
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import NoReturn

import structlog

from activities.adapters.http import HttpWebhooks
from activities.adapters.local.local_secrets import LocalSecrets
from quorate.common.errors import QuorateError, Refusal
from quorate.inventory.daemon_settings import Notify, Webhook
from quorate.monitoring.incidents import format_incident
from quorate.monitoring.notification_messages import BackupObstacle, Notification, build_obstacle_notification
from worker.daemon.monitoring.webhook_delivery import (
    post_notification,
)
from worker.daemon.process.logging_setup import configure_logging
from worker.inventory_file import Settings
from worker.runtime.daemon_status import LOCK_FILE
from worker.runtime.proxies import find_proxy
from worker.runtime.temporal_server import TemporalServer, find_database

CHECK_S = 0.2  # much less than a successor needs to start
CAUSE = "state-replaced"
log = structlog.get_logger("quorate.daemon")


@dataclass(slots=True)
class StateGuard:
    """Compares the lock file and Temporal's database with the files that their paths lead to now."""

    get_settings: Callable[[], Settings]
    server: TemporalServer | None = None  # the embedded one
    descriptors: dict[Path, int] = field(default_factory=dict)  # open, so that no new file gets the same inode
    stop_lock: threading.Lock = field(default_factory=threading.Lock)

    @contextmanager
    def watch_directory(self) -> Iterator[None]:
        """Check in a thread of its own, which also runs while the event loop hangs."""
        stop_event = threading.Event()

        def check_until_stopped() -> None:
            while not stop_event.wait(CHECK_S):
                self.stop_if_replaced()

        self._watch_file(self.get_settings().state / LOCK_FILE)
        threading.Thread(target=check_until_stopped, name="state directory", daemon=True).start()
        try:
            yield
        finally:
            self.stop_if_replaced()
            stop_event.set()

    def watch_server(self, server: TemporalServer) -> None:
        self.server = server
        with suppress(FileNotFoundError):  # an adopted server may have lost it already
            self._watch_file(find_database(self.get_settings().state, server.version))

    def _watch_file(self, path: Path) -> None:
        if path not in self.descriptors:
            self.descriptors = {**self.descriptors, path: os.open(path, os.O_PATH)}

    def stop_if_replaced(self) -> None:
        for path, descriptor in self.descriptors.items():
            if is_replaced(path, descriptor):
                self._stop_daemon(path)

    def _stop_daemon(self, path: Path) -> NoReturn:
        self.stop_lock.acquire()  # a second thread waits here for the end
        try:
            if self.server and self.server.is_alive:
                os.kill(self.server.pid, signal.SIGKILL)  # at an orderly end, SQLite removes files by their paths
            settings, now = self.get_settings(), time.time()
            message = f"the daemon has stopped, because {path} was removed or replaced while it ran"
            advice = settings.advise("up --detach", comment="when the state directory is as you want it")
            log.error("the state directory is lost", error=message, next=str(advice))
            notification = build_obstacle_notification(
                BackupObstacle(CAUSE, message, advice),
                format_incident(socket.gethostname(), CAUSE),
                since=now,
                now=now,
            )
            arguments = settings.inventory.notify.model_dump_json(), json.dumps(asdict(notification))
            os.execv(sys.executable, [sys.executable, "-P", "-m", __name__, *arguments])  # noqa: S606
        finally:
            os._exit(Refusal.exit_code)


def is_replaced(path: Path, descriptor: int) -> bool:
    try:
        return not os.path.samestat(path.stat(), os.fstat(descriptor))
    except OSError as error:  # any other error is a disk that fails, which is an obstacle and may pass
        return error.errno in {errno.ENOENT, errno.ENOTDIR, errno.ESTALE}


def kill_children() -> None:
    """End what the daemon has started, such as a Temporal server that was not ready yet."""
    for path in Path("/proc").iterdir():
        with suppress(OSError):  # the process has ended
            if path.name.isdigit() and f"\nPPid:\t{os.getpid()}\n".encode() in (path / "status").read_bytes():
                os.kill(int(path.name), signal.SIGKILL)


def notify_webhooks(notify: Notify, notification: Notification) -> None:
    """Try each webhook once. One that hangs delays no other."""

    def notify_webhook(webhook: Webhook) -> None:
        try:
            post_notification(webhook, notification, HttpWebhooks(find_proxy), LocalSecrets(os.environ))
        except QuorateError as error:
            log.warning("failing", what="the last notification", error=str(error))

    with ThreadPoolExecutor() as pool:
        tuple(pool.map(notify_webhook, set(notify.webhooks)))


if __name__ == "__main__":
    kill_children()
    configure_logging()
    notify_webhooks(Notify.model_validate_json(sys.argv[1]), Notification(**json.loads(sys.argv[2])))
    sys.exit(Refusal.exit_code)
