"""Ask the daemon to put its inventory file in force, and wait for the answer."""

import secrets
import time

from quorate.advice import Advice, advise
from quorate.errors import BadInput, NoDaemon, StillRunning
from worker.inventory_file import Settings
from worker.runtime.daemon_status import get_log_path, is_daemon_running
from worker.runtime.inventory_status import (
    InventoryStatus,
    ReloadRequest,
    read_inventory_status,
    write_reload_request,
)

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
