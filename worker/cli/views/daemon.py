"""The texts of `quorate up`, `down` and `reload`."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from quorate.advice import Advice, AdviceFormat, advise
from quorate.text.control_characters import show_on_one_line
from worker.cli.views.terminal import format_next
from worker.runtime.daemon_status import DaemonState
from worker.runtime.first_backup_status import CHECKING, NOT_STARTED, RUNNING, FirstBackup

if TYPE_CHECKING:
    from quorate.diagnosis.finding import Finding
    from worker.runtime.inventory_status import InventoryStatus


def format_daemon_state(daemon: DaemonState) -> str:
    pid = f" (pid {daemon.pid})" if daemon.pid else ""
    return f"the daemon {daemon.summary}{pid}; state {daemon.state_dir}, log {daemon.log.name}"


def render_next_steps(
    first_backups: Sequence[FirstBackup],
    restores: Sequence["Finding"],
    clusters: Sequence[str],
    format_advice: AdviceFormat,
) -> str:
    """Show each first backup and each awaited restore with its next command, or else how to take a backup."""
    if results := [*map(describe_first_backup, first_backups), *((each.message, each.advice) for each in restores)]:
        return "\n".join(f"{sentence}\n{format_next(format_advice(advice))}" for sentence, advice in results)
    # Formatted here, because `Advice.then` would not repeat `--timeout`.
    backup = format_advice(advise("backup", clusters[0] if len(clusters) == 1 else "CLUSTER"))
    return format_next(format_advice(advise("status", comment=f"or, to take a backup now: {backup}")))


def describe_first_backup(backup: FirstBackup) -> tuple[str, Advice]:
    """Return a sentence about the backup, and the command to run next."""
    name, reason = backup.cluster, f": {show_on_one_line(backup.reason)}" if backup.reason else ""
    subject, history = f"The first backup of {name}", advise("schedule history", name)
    if backup.outcome == CHECKING:
        return f"The daemon still checks whether the store has a backup of {name}.", history
    if backup.outcome == NOT_STARTED:
        doctor = advise("doctor", name, comment="the daemon tries again by itself")
        return f"{subject} has not started{reason}", doctor
    if backup.outcome == RUNNING:
        return f"{subject} is still running{reason or '.'}", history
    if backup.snapshot:
        sentence = f"{subject} is {backup.outcome}: {backup.snapshot}"
        doctor = advise("doctor", name, comment="checks the rest of the set-up")
        return (f"{sentence}\n  {show_on_one_line(backup.reason)}", history) if backup.reason else (sentence, doctor)
    run_now = advise("schedule run-now", name, comment="after you have corrected the cause")
    if backup.earlier:
        return f"{name} has no backup yet. The last scheduled run ended as {backup.outcome}{reason or '.'}", run_now
    return f"{subject} was not taken ({backup.outcome}){reason or '.'}", run_now


def render_reload(status: "InventoryStatus") -> str:
    lines = [f"{status.config} {'is now' if status.changed else 'was already'} in force"]
    lines += [f"changed    {field}" for field in status.changed]
    lines += [f"confirmed  {edit}" for edit in status.weakening]
    lines += [f"finding    {status.problem}"] if status.problem else []
    return "\n".join(lines)
