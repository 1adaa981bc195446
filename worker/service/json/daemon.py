"""The answers of `quorate up`, `down` and `reload`."""

from collections.abc import Iterable, Sequence
from dataclasses import asdict
from pathlib import Path

from worker.runtime.daemon_status import DaemonState
from worker.runtime.first_backup_status import FirstBackup
from worker.service.answer import ABSENT, Answer, ErrorAnswer


class FirstBackupAnswer(Answer):
    cluster: str
    outcome: str
    """The outcome of a scheduled run, or `checking`, `not-started` or `running`."""
    operation: str | None
    """The id of the backup's operation."""
    snapshot: str | None
    """The id of the backup."""
    reason: str | None
    """Why there is no backup yet."""
    earlier: bool
    """True if the run had ended before this start of the daemon."""


class DaemonAnswer(Answer, heading="quorate up, down", after_error=("daemon",)):
    daemon: str
    """The state of the daemon: `is up`, `stands by`, `is down` or `was not running`."""
    pid: int | None
    """The id of its process."""
    state_dir: Path
    """The path of its state directory."""
    log: Path
    """The path of its log file."""
    warnings: Sequence[str] = ABSENT
    """One sentence for each cluster whose `trust` lacks the signing key of this daemon, or of which no backup counts.
    Only `up` has this field."""
    first_backups: Sequence[FirstBackupAnswer] = ABSENT
    """One object for each [first backup](docs/operate/schedules.md#the-first-backup). Only `up` has this field."""


def build_daemon_answer(daemon: DaemonState) -> DaemonAnswer:
    return DaemonAnswer.build_from(daemon, daemon=daemon.summary)


def build_first_backup_answers(backups: Iterable[FirstBackup]) -> list[FirstBackupAnswer]:
    rows = ({name: None if value == "" else value for name, value in asdict(each).items()} for each in backups)
    return [FirstBackupAnswer.build_empty(**row) for row in rows]


class ReloadAnswer(Answer, heading="quorate reload"):
    outcome: str
    """`applied`, `unchanged`, or `broken` if the file is invalid."""
    config: str
    """The inventory that the daemon reads."""
    changed: Sequence[str] = ()
    """The names of the fields that have changed."""
    weakening: Sequence[str] = ()
    """The edits that weaken a protection, and that this command has confirmed."""
    findings: Sequence[str] = ()
    """Sentences about changes that are not in force, such as those that need a restart."""
    error: ErrorAnswer | None = None
