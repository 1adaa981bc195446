"""The state of first backups, which the daemon writes into its status file for `quorate up`."""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import asdict, dataclass

from worker.inventory_file import Settings
from worker.runtime import daemon_status

STATUS_FIELD = "first_backups"
# Outcomes besides those of a scheduled run: the daemon still reads the store; it could not start the run.
CHECKING, NOT_STARTED = "checking", "not-started"
RUNNING = "running"


@dataclass(frozen=True, slots=True)
class FirstBackup:
    """The first backup of a cluster. `earlier` is set if its run ended before this daemon first checked it."""

    cluster: str
    outcome: str = CHECKING
    operation: str = ""
    snapshot: str = ""
    reason: str = ""
    earlier: bool = False

    @property
    def is_pending(self) -> bool:
        return self.outcome in {CHECKING, RUNNING}


def write_first_backups(settings: Settings, backups: Iterable[FirstBackup]) -> None:
    with suppress(OSError):  # a full disk must not stop the backup; the log has the same facts
        daemon_status.write_status(settings, **{STATUS_FIELD: [asdict(each) for each in backups]})


def read_first_backups(settings: Settings) -> tuple[FirstBackup, ...]:
    rows = daemon_status.read_daemon_record(settings).get(STATUS_FIELD)
    return tuple(FirstBackup(**row) for row in rows) if isinstance(rows, list) else ()
