"""Wait for the first backups that a new daemon takes, and describe their results."""

import time
from collections.abc import Callable

from quorate.text.control_characters import show_on_one_line
from worker.inventory_file import Settings
from worker.runtime.daemon_status import is_daemon_running
from worker.runtime.first_backup_status import CHECKING, NOT_STARTED, RUNNING, FirstBackup, read_first_backups

WAIT_S = 60.0
POLL_S = 0.1


def wait_for_first_backups(settings: Settings, announce: Callable[[str], None]) -> tuple[FirstBackup, ...]:
    """Return the first backups when they have ended, or as they are after WAIT_S or Ctrl-C."""
    deadline, is_announced = time.monotonic() + WAIT_S, False
    backups = read_first_backups(settings)
    try:
        while any(each.is_pending for each in backups) and time.monotonic() < deadline:
            if not is_announced and any(each.outcome == RUNNING for each in backups):
                announce(f"The daemon takes the first backup now. This command waits up to {WAIT_S:.0f} s for it.")
                is_announced = True
            time.sleep(POLL_S)
            if not is_daemon_running(settings):
                break
            backups = read_first_backups(settings)
    except KeyboardInterrupt:
        announce("The daemon continues in the background.")
    return backups


def describe_first_backup(backup: FirstBackup) -> tuple[str, str]:
    """Return a sentence about the backup, and the command to run next."""
    name, reason = backup.cluster, f": {show_on_one_line(backup.reason)}" if backup.reason else ""
    subject, history = f"The first backup of {name}", f"quorate schedule history {name}"
    if backup.outcome == CHECKING:
        return f"The daemon still checks whether the store has a backup of {name}.", history
    if backup.outcome == NOT_STARTED:
        return f"{subject} has not started{reason}", f"quorate doctor {name}  # the daemon tries again by itself"
    if backup.outcome == RUNNING:
        return f"{subject} is still running{reason or '.'}", history
    if backup.snapshot:
        sentence = f"{subject} is {backup.outcome}: {backup.snapshot}"
        doctor = f"quorate doctor {name}  # checks the rest of the set-up"
        return (f"{sentence}\n  {show_on_one_line(backup.reason)}", history) if backup.reason else (sentence, doctor)
    again = f"quorate schedule run-now {name}  # after you have corrected the cause"
    if backup.earlier:
        return f"{name} has no backup yet. The last scheduled run ended as {backup.outcome}{reason or '.'}", again
    return f"{subject} was not taken ({backup.outcome}){reason or '.'}", again
