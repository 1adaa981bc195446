"""Stop the daemon, or ask it to put its inventory in force."""

import asyncio
import os
import secrets
import signal
import time
from collections.abc import Callable
from pathlib import Path

from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput, NoDaemon, QuorateError, StillRunning
from worker.inventory_file import Settings, find_inventory_path, salvage_settings
from worker.runtime import daemon_status, temporal_server
from worker.runtime.boot_unit import find_boot_unit
from worker.runtime.daemon_status import get_log_path, is_daemon_running
from worker.runtime.inventory_status import (
    InventoryStatus,
    ReloadRequest,
    read_inventory_status,
    write_reload_request,
)
from worker.service.server_query import query_server
from worker.service.settings import open_settings
from worker.service.threads import start_thread
from worker.state.state_directory import enter_state_directory

# Find the daemon, also by an invalid inventory, and stop it.

STOP_S = 60.0  # three times the time that the daemon gives its steps
STOP_WITHOUT_SERVER_S = 20.0  # if no server can receive the result of a step
SILENT_S = 3.0  # after this time, a warning says what the daemon waits for
KILL_S = 10.0
POLL_S = 0.05


def find_settings_for_stop(config: Path | None, warn: Callable[[str], None]) -> Settings:
    """Return the settings. Of an invalid inventory the line with `state_dir` is enough to find the daemon."""
    try:
        return open_settings(config)
    except BadInput as error:
        path = find_inventory_path(config)
        if not (settings := salvage_settings(path)):
            raise BadInput(
                f"{error}\nThe daemon cannot be found without the line `state_dir`",
                next=Advice(
                    "pgrep -af -- '(quorate|-m worker).* up'", comment="then: kill PID; or: systemctl stop quorate"
                ),
            ) from error
        warn(f"{path} is not valid, so only its state_dir is used: {settings.state}")
    enter_state_directory(settings.state, path)
    return settings


async def stop_daemon(settings: Settings, warn: Callable[[str], None]) -> daemon_status.DaemonState:
    """Stop the daemon and its embedded server. The summary is `is down` or `was not running`."""
    if unit := find_boot_unit(settings):
        unit.remove()
    was_running = daemon_status.is_daemon_running(settings)
    if was_running:
        await end_daemon_process(settings, warn)
    await start_thread(lambda: clean_up_daemon(settings))
    return daemon_status.read_daemon_state(settings, "is down" if was_running else "was not running")


async def end_daemon_process(settings: Settings, warn: Callable[[str], None]) -> None:
    """Ask the daemon to end, and kill it if it does not. The next daemon then repeats the interrupted step.

    SIGHUP ends a stopping daemon as hard as SIGKILL does, but systemd does not start it again.
    """
    pid = await read_daemon_pid(settings)
    send_signal(pid, signal.SIGTERM)
    if await wait_for_end(settings, SILENT_S):
        return
    timeout_s, reason = await estimate_stop_time(settings)
    warn(f"the daemon (pid {pid}) is stopping, and waits for {reason}")
    if await wait_for_end(settings, timeout_s):
        return
    warn(f"it still runs after {timeout_s:.0f} s, so it is killed now; the next daemon repeats the interrupted step")
    for signal_number in (signal.SIGHUP, signal.SIGKILL):
        send_signal(pid, signal_number)
        if await wait_for_end(settings, KILL_S):
            return
    raise StillRunning(
        f"the daemon (pid {pid}) was killed but still exists: a disk may hang", next=Advice(f"ps -fp {pid}")
    )


async def read_daemon_pid(settings: Settings) -> int:
    """Read the process id, which the daemon writes a moment after it took the lock."""
    deadline = time.monotonic() + SILENT_S
    while not isinstance(pid := daemon_status.read_daemon_record(settings).get("pid"), int):
        if time.monotonic() > deadline:
            raise StillRunning(
                f"the process that holds {settings.state}/{daemon_status.LOCK_FILE} is unknown",
                next=Advice("pgrep -af 'quorate.* up'"),
            )
        await asyncio.sleep(POLL_S)
    return pid


def send_signal(pid: int, signal_number: signal.Signals) -> None:
    try:
        os.kill(pid, signal_number)
    except ProcessLookupError:
        return
    except PermissionError as error:
        message = f"the daemon (pid {pid}) belongs to another account"
        raise BadInput(message, next=Advice(f"sudo kill {pid}")) from error


async def wait_for_end(settings: Settings, timeout_s: float) -> bool:
    """Return whether the daemon has ended in this time. It holds a lock as long as it lives."""
    deadline = time.monotonic() + timeout_s
    while daemon_status.is_daemon_running(settings):
        if time.monotonic() > deadline:
            return False
        await asyncio.sleep(POLL_S)
    return True


async def estimate_stop_time(settings: Settings) -> tuple[float, str]:
    """Return how long to wait, and for what: the steps that end first, or a server that does not answer."""
    try:
        runs = await query_server(settings, lambda client: client.list_open_runs())
    except QuorateError:
        return STOP_WITHOUT_SERVER_S, "the Temporal server, which does not answer"
    return STOP_S, ", ".join(f"a step of {run.operation}" for run in runs) or "its connections to close"


def clean_up_daemon(settings: Settings) -> None:
    """Remove the status file of a killed daemon, and stop its Temporal server."""
    (settings.state / daemon_status.STATUS_FILE).unlink(missing_ok=True)
    if server := temporal_server.read_last_server(settings.state):
        temporal_server.stop_server(server)


# Ask the daemon to put its inventory file in force, and wait for the answer.

ANSWER_S = 60.0


def request_reload(settings: Settings, actor: str) -> InventoryStatus:
    """Leave a request in the state directory and wait for the answer."""
    request, deadline = ReloadRequest(secrets.token_hex(8), actor), time.monotonic() + ANSWER_S
    is_sent = False
    while time.monotonic() < deadline:
        if not is_daemon_running(settings):
            raise NoDaemon(
                f"no daemon runs for {settings.state} on this machine; a daemon reads the inventory when it starts",
                next=advise("up", "--detach"),
            )
        status = read_inventory_status(settings.state)
        if status and status.request == request.id:
            return status
        if status and not is_sent:
            try:
                write_reload_request(settings.state, request)
            except OSError as error:
                raise NoDaemon(
                    f"the request cannot be written to {settings.state}: {error.strerror}",
                    next=Advice(f"df -h {settings.state}"),
                ) from error
            is_sent = True
        time.sleep(0.05)
    raise StillRunning(
        f"the daemon has not answered within {ANSWER_S:.0f} s",
        next=Advice(f"tail {get_log_path(settings)}"),
    )


def check_reload_succeeded(status: InventoryStatus) -> None:
    """Raise BadInput if the daemon could not read the file, or could not follow it."""
    if status.error:
        raise BadInput(status.problem, next=advise(f"--config {status.config} config validate"))
