"""`quorate reload`: put the inventory in force now, also an edit that weakens a protection."""

import secrets
import time
from typing import TYPE_CHECKING, Any

import typer

from quorate.errors import BadInput, NoDaemon, StillRunning
from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.options import ActorOption, OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor

if TYPE_CHECKING:
    from worker.inventory_file import Settings
    from worker.runtime.inventory_status import InventoryStatus

ANSWER_S = 60.0


def reload(ctx: typer.Context, *, who: ActorOption = "", output: OutputOption = OutputForm.TABLE) -> int:
    """Make the daemon read its inventory now.

    The daemon applies most edits by itself. You need this command to confirm an edit that shortens a retention, drops
    a recipient or lowers the approval.
    """
    here = cli_context(ctx)
    fields: dict[str, Any] = {"outcome": None, "config": None, "changed": [], "weakening": [], "findings": []}
    with json_errors(here, output, fields):
        status = ask_daemon_to_reload(here.settings(), get_actor(who))
        fields.update(
            outcome=status.outcome, config=status.config, changed=status.changed, weakening=status.weakening
        )
        if status.error:
            raise BadInput(status.problem, next=f"quorate --config {status.config} config validate")
    findings = [status.problem] if status.problem else []
    if output is OutputForm.JSON:
        print_json({**fields, "findings": findings, "error": None})
    else:
        lines = [f"{status.config} {'is now' if status.changed else 'was already'} in force"]
        lines += [f"changed    {each}" for each in status.changed]
        lines += [f"confirmed  {each}" for each in status.weakening]
        lines += [f"finding    {each}" for each in findings]
        print_text("\n".join(lines))
    return FINDINGS if findings else 0


def ask_daemon_to_reload(settings: "Settings", actor: str) -> "InventoryStatus":
    """Leave a request in the state directory and wait for the answer. SIGHUP would end a daemon of version 0.2."""
    from worker.runtime.daemon_status import is_daemon_running
    from worker.runtime.inventory_status import ReloadRequest, read_inventory_status, write_reload_request

    request, deadline = ReloadRequest(secrets.token_hex(8), actor), time.monotonic() + ANSWER_S
    is_sent = False
    while time.monotonic() < deadline:
        if not is_daemon_running(settings):
            raise NoDaemon(
                f"no daemon runs for {settings.state} on this machine; a daemon reads the inventory when it starts",
                next="quorate up --detach",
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
                    next=f"df -h {settings.state}",
                ) from error
            is_sent = True
        time.sleep(0.05)
    raise StillRunning(
        f"the daemon has not answered within {ANSWER_S:.0f} s; one of an earlier version has to be started again",
        next=f"tail {settings.state}/daemon.log",
    )
