"""`quorate up` and `quorate down`: start and stop the daemon, which runs the operations."""

import json
import os
import signal
import subprocess
import sys
import time
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from quorate.errors import BadInput, NoDaemon, QuorateError, StillRunning, list_error_kinds
from worker.cli.common.context import CliContext, cli_context, json_errors
from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text, print_warning

if TYPE_CHECKING:
    from worker.inventory_file import Settings

START_S = 60.0
STOP_S = 60.0  # three times the time that the daemon gives its steps
STOP_UNHEARD_S = 20.0  # if no server can receive the result of a step
SILENT_S = 3.0  # after that the user is told what the command waits for
KILL_S = 10.0
TAIL_LINES = 12

DetachOption = Annotated[
    bool,
    typer.Option(
        "--detach", "-d", help="Run the daemon in the background. Its log is daemon.log in the state directory."
    ),
]

StandbyOption = Annotated[
    bool,
    typer.Option("--standby", help="Wait while another daemon uses this inventory, and take over when it ends."),
]


def up(
    ctx: typer.Context,
    *,
    detach: DetachOption = False,
    standby: StandbyOption = False,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Start the daemon, which runs all operations.

    It also takes the scheduled backups. Without --detach, it runs in the foreground until you press Ctrl-C.
    """
    from worker.runtime import daemon_status

    here = cli_context(ctx)
    settings = here.settings()
    if standby and not settings.inventory.temporal.address:
        raise BadInput(
            "--standby needs `temporal.address`: a server that both daemons can reach",
            next="quorate page temporal",
        )
    if not detach:
        from worker.daemon import main  # heavy import, needed only here

        main.run_daemon(settings, standby=standby)
        return 0
    with json_errors(here, output, {"daemon": None, "log": str(get_log_path(settings))}):
        wait_for_other_daemon(settings)
        if daemon_status.is_daemon_ready(settings):
            return report_running_daemon(here, settings, output, "runs already")
        start_daemon(settings, standby=standby)
    return report_running_daemon(
        here, settings, output, "stands by" if daemon_status.is_standby(settings) else "is up"
    )


def report_running_daemon(here: CliContext, settings: "Settings", output: OutputForm, state: str) -> int:
    """Print the daemon's state, a warning if its key is not trusted, and the results of first backups."""
    from worker.key_checks import list_trust_warnings
    from worker.service.first_backup_wait import describe_first_backup, wait_for_first_backups

    warnings = list_trust_warnings(settings)
    if output is OutputForm.JSON:
        rows = map(asdict, wait_for_first_backups(settings, print_warning))
        backups = [{name: None if value == "" else value for name, value in row.items()} for row in rows]
        return print_daemon_state(settings, output, state, warnings=list(warnings), first_backups=backups)
    print_daemon_state(settings, output, state)
    for warning in warnings:
        print_text(f"warning: {warning}")
    first_backups = wait_for_first_backups(settings, print_text)
    for backup in first_backups:
        sentence, command = describe_first_backup(backup)
        print_text(f"{sentence}\nnext: {here.format_advice(command)}")
    if not first_backups:
        names = list(settings.inventory.clusters)
        take = here.format_advice(f"quorate backup {names[0] if len(names) == 1 else 'CLUSTER'}")
        print_text(f"next: {here.format_advice('quorate status')}  # or, to take a backup now: {take}")
    return 0


def down(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """Stop the daemon.

    Running operations stay where they are, and continue when the daemon runs again.
    """
    from worker.runtime import daemon_status

    here = cli_context(ctx)
    settings = find_settings_for_stop(here)
    with json_errors(here, output, {"daemon": None}):
        runs = daemon_status.is_daemon_running(settings)
        if runs:
            stop_daemon(settings)
        clean_up_daemon(settings)
    return print_daemon_state(settings, output, "is down" if runs else "was not running")


def find_settings_for_stop(here: CliContext) -> "Settings":
    """Return the settings. Of a broken inventory the line with `state_dir` is enough to find the daemon."""
    from worker.inventory_file import find_inventory_path, salvage_settings
    from worker.state.state_directory import enter_state_directory

    try:
        return here.settings()
    except BadInput as error:
        path = find_inventory_path(here.config)
        if not (settings := salvage_settings(path)):
            raise BadInput(
                f"{error}\nThe daemon cannot be found without the line `state_dir`",
                next="pgrep -af -- '(quorate|-m worker).* up'  # then: kill PID; or: systemctl stop quorate",
            ) from error
        print_warning(f"{path} is not valid, so only its state_dir is used: {settings.state}")
    enter_state_directory(settings.state, path)
    return settings


def wait_for_other_daemon(settings: "Settings") -> None:
    """Wait until a starting daemon is ready, and until a stopping one has ended."""
    from worker.runtime import daemon_status

    deadline = time.monotonic() + START_S
    while (
        daemon_status.is_daemon_running(settings)
        and not daemon_status.is_daemon_ready(settings)
        and time.monotonic() < deadline
    ):
        time.sleep(0.05)


def start_daemon(settings: "Settings", *, standby: bool) -> None:
    """Start the daemon in a session of its own. NoDaemon quotes the end of its log if it does not start."""
    from activities.private_directory import make_private_directory
    from worker.runtime import daemon_status

    try:
        make_private_directory(settings.state)
        log = get_log_path(settings).open("ab")
    except OSError as error:
        raise BadInput(
            f"{settings.state}: {error.strerror}",
            next="quorate config validate  # after you set state_dir to your own directory",
        ) from error
    with log:
        before = log.tell()
        own = [sys.executable, "-P", "-m", "worker"]  # -P: do not import modules from the current directory
        child = subprocess.Popen(
            [
                *own,
                "--config",
                str(settings.source or settings.path),
                "up",
                *(["--standby"] if standby else []),
                "-o",
                "json",
            ],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    deadline = time.monotonic() + START_S
    while not daemon_status.is_daemon_ready(settings):
        if child.poll() is not None:
            raise build_start_error(
                child.returncode, get_log_path(settings).read_bytes()[before:].decode(errors="replace"), settings
            )
        if time.monotonic() > deadline:
            raise StillRunning(
                f"the daemon (pid {child.pid}) is not ready after "
                f"{START_S:.0f} s:\n{read_log_tail(get_log_path(settings))}",
                next=f"tail {get_log_path(settings)}",
            )
        time.sleep(0.1)


def build_start_error(code: int, said: str, settings: "Settings") -> QuorateError:
    """Return the error that ended the daemon, if it is the last entry of its log; else quote the end of the log."""
    by_name = {kind.kind: kind for kind in list_error_kinds()}
    try:
        error = json.loads(said[f"\n{said}".rindex("\n{\n") :])["error"]
        return by_name[error["kind"]](f"the daemon did not start: {error['message']}", next=error["next"])
    except (ValueError, KeyError):
        return NoDaemon(
            f"the daemon ended with {code}:\n{read_log_tail(get_log_path(settings))}",
            next=format_foreground_command(settings),
        )


def stop_daemon(settings: "Settings") -> None:
    """Stop the daemon in order, else kill it: operations are durable, and the next daemon repeats the interrupted
    step.

    SIGHUP ends it as hard as SIGKILL does, and systemd does not start it again.
    """
    pid = daemon_pid(settings)
    send_signal(pid, signal.SIGTERM)
    if has_ended(settings, SILENT_S):
        return
    patience_s, reason = estimate_stop_time(settings)
    print_warning(f"the daemon (pid {pid}) is stopping, and waits for {reason}")
    if has_ended(settings, patience_s):
        return
    print_warning(f"it will be killed in {patience_s:.0f} s; then the next daemon repeats the interrupted step")
    for how in (signal.SIGHUP, signal.SIGKILL):
        send_signal(pid, how)
        if has_ended(settings, KILL_S):
            return
    raise StillRunning(f"the daemon (pid {pid}) was killed but still exists: a disk may hang", next=f"ps -fp {pid}")


def daemon_pid(settings: "Settings") -> int:
    """Read the process id, which the daemon writes a moment after it took the lock."""
    from worker.runtime import daemon_status

    deadline = time.monotonic() + SILENT_S
    while not isinstance(pid := daemon_status.read_status_file(settings.state / "daemon.json").get("pid"), int):
        if time.monotonic() > deadline:
            raise StillRunning(
                f"the process that holds {settings.state}/daemon.lock is unknown", next="pgrep -af 'quorate.* up'"
            )
        time.sleep(0.05)
    return pid


def send_signal(pid: int, what: signal.Signals) -> None:
    try:
        os.kill(pid, what)
    except ProcessLookupError:
        return
    except PermissionError as error:
        raise BadInput(f"the daemon (pid {pid}) belongs to another account", next=f"sudo kill {pid}") from error


def has_ended(settings: "Settings", within_s: float) -> bool:
    """Whether the daemon has ended: it holds a lock as long as it lives."""
    from worker.runtime import daemon_status

    deadline = time.monotonic() + within_s
    while daemon_status.is_daemon_running(settings):
        if time.monotonic() > deadline:
            return False
        time.sleep(0.05)
    return True


def estimate_stop_time(settings: "Settings") -> tuple[float, str]:
    """Return how long to wait, and which steps end first, or which server does not answer."""
    from worker.service.server_query import ask_server

    try:
        found = ask_server(settings, lambda client: client.open())
    except QuorateError as error:
        return STOP_UNHEARD_S, f"an answer: {error}"
    return STOP_S, ", ".join(f"a step of {each.operation}" for each in found) or "its connections to close"


def clean_up_daemon(settings: "Settings") -> None:
    """Remove the record and the Temporal server of a killed daemon."""
    from worker.runtime import temporal_server

    (settings.state / "daemon.json").unlink(missing_ok=True)
    if server := temporal_server.read_known_server(settings.state):
        temporal_server.stop_server(server)


def print_daemon_state(settings: "Settings", output: OutputForm, state: str, **more_fields: object) -> int:
    from worker.runtime import daemon_status

    record = daemon_status.read_status_file(settings.state / "daemon.json")
    if output is OutputForm.JSON:
        print_json(
            {
                "daemon": state,
                "pid": record.get("pid"),
                "state_dir": str(settings.state),
                "log": str(get_log_path(settings)),
                **more_fields,
            }
        )
    else:
        pid = f" (pid {record['pid']})" if record.get("pid") else ""
        print_text(f"the daemon {state}{pid}; state {settings.state}, log {get_log_path(settings).name}")
    return 0


def get_log_path(settings: "Settings") -> Path:
    return settings.state / "daemon.log"


def format_foreground_command(settings: "Settings") -> str:
    """Return the command that runs the daemon in the foreground, which shows the error."""
    return f"quorate --config {settings.path} up"


def read_log_tail(path: Path) -> str:
    lines = path.read_text(errors="replace").splitlines()[-TAIL_LINES:]
    return "\n".join(f"  {line}" for line in lines)
