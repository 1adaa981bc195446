"""The texts of `quorate up`, `down` and `reload`."""

from typing import TYPE_CHECKING

from quorate.common.control_characters import show_on_one_line
from worker.runtime.daemon_status import CHECKING, NOT_STARTED, RUNNING, DaemonState, FirstBackup

if TYPE_CHECKING:
    from worker.runtime.inventory_status import InventoryStatus


def format_daemon_state(daemon: DaemonState) -> str:
    pid = f" (pid {daemon.pid})" if daemon.pid else ""
    return f"the daemon {daemon.summary}{pid}; state {daemon.state_dir}, log {daemon.log.name}"


def describe_first_backup(backup: FirstBackup) -> str:
    name, reason = backup.cluster, f": {show_on_one_line(backup.reason)}" if backup.reason else ""
    subject = f"The first backup of {name}"
    if backup.outcome == CHECKING:
        return f"The daemon still checks whether the store has a backup of {name}."
    if backup.outcome == NOT_STARTED:
        return f"{subject} has not started{reason}. The daemon tries again by itself."
    if backup.outcome == RUNNING:
        return f"{subject} is still running{reason or '.'}"
    if backup.snapshot:
        sentence = f"{subject} is {backup.outcome}: {backup.snapshot}"
        return f"{sentence}\n  {show_on_one_line(backup.reason)}" if backup.reason else sentence
    if backup.earlier:
        return f"{name} has no backup yet. The last scheduled run ended as {backup.outcome}{reason or '.'}"
    return f"{subject} was not taken ({backup.outcome}){reason or '.'}"


def render_reload(status: InventoryStatus) -> str:
    lines = [f"{status.config} {'is now' if status.changed else 'was already'} in force"]
    lines += [f"changed    {field}" for field in status.changed]
    lines += [f"confirmed  {edit}" for edit in status.weakening]
    lines += [f"finding    {status.problem}"] if status.problem else []
    return "\n".join(lines)
