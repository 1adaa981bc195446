"""Start the daemon in the background, and wait until it is ready and has taken its first backups."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from activities.durable_files import make_private_directory
from quorate.common.advice import Advice, advise, decode_advice
from quorate.common.errors import BadInput, NoDaemon, QuorateError, StillRunning, list_error_kinds
from worker.inventory_file import Settings
from worker.runtime.boot_unit import find_boot_unit, get_config_path
from worker.runtime.daemon_status import (
    RUNNING,
    FirstBackup,
    get_log_path,
    is_daemon_ready,
    is_daemon_running,
    is_standby,
    read_first_backups,
)
lazy from activities.cluster.queries import ask_all
lazy from worker.runtime.wiring import Wiring
lazy from worker.service.backup.lookup import find_discount_reasons

START_S = 60.0
FIRST_BACKUP_S = 60.0
TAIL_LINES = 12


def check_standby_possible(settings: Settings) -> None:
    if not settings.inventory.temporal.address:
        raise BadInput(
            "--standby needs `temporal.address`: a server that both daemons can reach",
            next=advise("page", "temporal"),
        )


def ensure_daemon(settings: Settings, *, standby: bool = False) -> str:
    """Start a daemon unless one runs, and return its state: `runs already`, `stands by` or `is up`."""
    wait_for_other_daemon(settings)
    if is_daemon_ready(settings):
        return "runs already"
    try:
        start_daemon(settings, standby=standby)
    finally:  # a daemon that is not ready in time still runs
        if is_daemon_running(settings):
            start_at_boot(settings)
    return "stands by" if is_standby(settings) else "is up"


def start_at_boot(settings: Settings) -> None:
    """Let systemd start the daemon after a reboot. With a shared server, another daemon may be active by then."""
    if (unit := find_boot_unit(settings)) and unit.account.pw_uid == os.geteuid():
        unit.install(build_daemon_command(settings, standby=bool(settings.inventory.temporal.address)), os.environ)


def wait_for_other_daemon(settings: Settings) -> None:
    """Wait until a starting daemon is ready, and until a stopping one has ended."""
    deadline = time.monotonic() + START_S
    while is_daemon_running(settings) and not is_daemon_ready(settings) and time.monotonic() < deadline:
        time.sleep(0.05)


def start_daemon(settings: Settings, *, standby: bool) -> None:
    """Start the daemon in a session of its own. NoDaemon quotes the end of its log if it does not start."""
    log_path = get_log_path(settings)
    try:
        make_private_directory(settings.state)
        log = log_path.open("ab")
    except OSError as error:
        raise BadInput(
            f"{settings.state}: {error.strerror}",
            next=advise("config validate", comment="after you set state_dir to your own directory"),
        ) from error
    with log:
        log_offset = log.tell()
        command = build_daemon_command(settings, standby=standby)
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
    deadline = time.monotonic() + START_S
    while not is_daemon_ready(settings):
        if process.poll() is not None:
            output = log_path.read_bytes()[log_offset:].decode(errors="replace")
            raise build_start_error(settings, process.returncode, output)
        if time.monotonic() > deadline:
            raise StillRunning(
                f"the daemon (pid {process.pid}) is not ready after {START_S:.0f} s:\n{read_log_tail(log_path)}",
                next=Advice(f"tail {log_path}"),
            )
        time.sleep(0.1)


def build_daemon_command(settings: Settings, *, standby: bool) -> list[str]:
    program = [sys.executable, "-P", "-m", "worker"]  # -P: do not import modules from the current directory
    config = str(get_config_path(settings))
    return [*program, "--config", config, "up", *(["--standby"] if standby else []), "-o", "json"]


def build_start_error(settings: Settings, exit_code: int, output: str) -> QuorateError:
    """Return the error that ended the daemon, if it is the last entry of its output; else quote its log.

    In the second case the advice runs the daemon in the foreground, which shows the error.
    """
    classes = {each.kind: each for each in list_error_kinds()}
    try:
        error = json.loads(output[f"\n{output}".rindex("\n{\n") :])["error"]
        message = f"the daemon did not start: {error['message']}"
        return classes[error["kind"]](message, next=decode_advice(error["next"]))
    except ValueError, KeyError:
        tail = read_log_tail(get_log_path(settings))
        return NoDaemon(f"the daemon ended with {exit_code}:\n{tail}", next=settings.advise("up"))


def read_log_tail(path: Path) -> str:
    lines = path.read_text(errors="replace").splitlines()[-TAIL_LINES:]
    return "\n".join(f"  {line}" for line in lines)


def wait_for_first_backups(settings: Settings, announce: Callable[[str], None]) -> tuple[FirstBackup, ...]:
    """Return the first backups when they have ended, or as they are after FIRST_BACKUP_S or Ctrl-C."""
    deadline, is_announced = time.monotonic() + FIRST_BACKUP_S, False
    backups = read_first_backups(settings)
    try:
        while any(each.is_pending for each in backups) and time.monotonic() < deadline:
            if not is_announced and any(each.outcome == RUNNING for each in backups):
                announce(
                    f"The daemon takes the first backup now. This command waits up to {FIRST_BACKUP_S:.0f} s for it."
                )
                is_announced = True
            time.sleep(0.1)
            if not is_daemon_running(settings):
                break
            backups = read_first_backups(settings)
    except KeyboardInterrupt:
        announce("The daemon continues in the background.")
    return backups


# Find the clusters that the daemon is to protect, but of which no backup counts.

CLUSTERS_MAX, ANSWER_S = 10, 30.0  # a person waits for the answer


def find_missing_backups(
    settings: Settings, build_wiring: Callable[[], Wiring], first_backups: Sequence[FirstBackup]
) -> dict[str, str]:
    """Return a sentence for each cluster with scheduled backups that is not known to have one that counts.

    The stores of a large fleet are not read. There, only the first backups tell.
    """
    clusters = settings.inventory.clusters
    names = [name for name, cluster in clusters.items() if cluster.backup.schedule]
    if not names or len(names) > CLUSTERS_MAX:
        return {each.cluster: describe_missing_backup(each.cluster) for each in first_backups if not each.snapshot}
    wiring = build_wiring()

    def has_backup(name: str) -> bool:
        """The new machines of a lost site have the backups of the cluster that they replace."""
        owners = (name, clusters[name].backup.restore_from)
        for owner in filter(None, owners):
            index = wiring.read_joined_index(settings.get_store(name), owner)
            discounted = find_discount_reasons(wiring, name, index)
            if any(each.counts and each.id not in discounted for each in index.manifests):
                return True
        return False

    return {
        name: describe_missing_backup(name) if answer is False else f"the backups of {name} are unknown: {answer}"
        for name, answer in ask_all(names, has_backup, ANSWER_S).items()
        if answer is not True
    }


def describe_missing_backup(cluster: str) -> str:
    return f"{cluster} has no backup that counts"
