"""Read the state of the daemon of a state directory: its lock, its status file and its systemd unit.

This module is separate from the daemon, so that commands need not load the daemon's libraries.
"""

import fcntl
import os
import re
import signal
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from pathlib import Path

from activities.path_checks import path_exists
from quorate.common.advice import advise
from quorate.common.errors import Busy
from worker.inventory_file import CONFIG_PLACES, STATE_DIR_LINE, HasState, Settings
from worker.state.state_files import read_json_object, write_json_file

STATUS_FILE, LOCK_FILE, LOG_FILE = "daemon.json", "daemon.lock", "daemon.log"  # relative to the state directory
RESTART_ADVICE = advise("down", comment="then", then=advise("up", "--detach"))
PF_EXITING = 0x4  # linux/sched.h


@dataclass(frozen=True, slots=True)
class DaemonState:
    """The daemon after a request to start or stop it."""

    summary: str  # completes "the daemon …", such as "is up"
    pid: int | None
    state_dir: Path
    log: Path


def read_daemon_state(settings: Settings, summary: str) -> DaemonState:
    pid = read_daemon_record(settings).get("pid")
    return DaemonState(summary, pid if isinstance(pid, int) else None, settings.state, get_log_path(settings))


def get_log_path(settings: HasState) -> Path:
    return settings.state / LOG_FILE


@contextmanager
def lock_state_directory(settings: Settings) -> Iterator[None]:
    """Lock the state directory.

    The kernel releases the lock when the process ends in any way; children do not inherit it.
    """
    with (settings.state / LOCK_FILE).open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            raise Busy(
                f"a daemon already runs for {settings.state}: {describe_daemon(settings)}",
                next=settings.advise("down"),
            ) from None
        record = {
            "pid": os.getpid(),
            "started": datetime.now(UTC).isoformat(timespec="seconds"),
            "config": str(settings.path),
            "ready": False,
        }
        write_json_file(settings.state / STATUS_FILE, record)
        try:
            yield
        finally:
            (settings.state / STATUS_FILE).unlink(missing_ok=True)


def describe_daemon(settings: Settings) -> str:
    """Describe the daemon of this state directory in words."""
    record = read_daemon_record(settings)
    if not record:
        return "it is starting"
    return f"pid {record.get('pid')}, since {record.get('started')}, with {record.get('config')}"


def describe_missing_console(settings: HasState) -> str:
    """Say why the daemon does not serve the console that its inventory has; "" if it serves it or has none."""
    error = read_daemon_record(settings).get("console_error") if is_daemon_running(settings) else ""
    return f"the daemon does not serve the console: {error}" if error else ""


def is_daemon_ready(settings: HasState) -> bool:
    """Whether the daemon that holds the lock polls for work and is not ending."""
    record = read_daemon_record(settings)
    return bool(record.get("ready")) and is_daemon_running(settings) and not is_process_ending(record.get("pid"))


def is_standby(settings: HasState) -> bool:
    """Whether another daemon of this inventory is the active one."""
    return bool(read_daemon_record(settings).get("standby"))


def is_process_ending(pid: object) -> bool:
    """Whether this process is gone or being killed; its lock remains until the kernel has removed it."""
    try:
        stat_fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    except OSError:
        return True
    pending_signals = int(status["SigPnd"], 16) | int(status["ShdPnd"], 16)
    return (
        stat_fields[0] in "ZX"
        or bool(int(stat_fields[6]) & PF_EXITING)
        or bool(pending_signals >> (signal.SIGKILL - 1) & 1)
    )


def is_daemon_running(settings: HasState) -> bool:
    try:
        with (settings.state / LOCK_FILE).open("a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except FileNotFoundError:
        return False
    except OSError:
        return True
    return False


def read_daemon_record(settings: HasState) -> dict[str, object]:
    """Read what the daemon has published about itself, such as `pid` and `ready`."""
    return read_json_object(settings.state / STATUS_FILE)


def write_ready(settings: Settings) -> None:
    temporal = settings.inventory.temporal
    write_status(settings, ready=True, embedded_namespace="" if temporal.address else temporal.namespace)


def write_status(settings: Settings, **fields: object) -> None:
    record = {**read_daemon_record(settings), **fields}
    write_json_file(settings.state / STATUS_FILE, record)


# The state of first backups, which the daemon writes into its status file for `quorate up`.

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
        write_status(settings, **{STATUS_FIELD: [asdict(each) for each in backups]})


def read_first_backups(settings: Settings) -> tuple[FirstBackup, ...]:
    rows = read_daemon_record(settings).get(STATUS_FIELD)
    return tuple(FirstBackup(**row) for row in rows) if isinstance(rows, list) else ()


# Find the systemd unit that runs the daemon of a state directory, also while that unit is stopped.

UNIT_FOLDERS = (Path("/etc/systemd/system"), Path("/run/systemd/system"), Path("/usr/lib/systemd/system"))
BOOT_UNIT_PREFIX = "quorate-boot-"  # such a unit only starts a detached daemon again, and owns nothing
_DAEMON_COMMAND = re.compile(r"^ExecStart=.*(?:\bquorate|-m worker)\b.*\bup\b", re.MULTILINE)
_CONFIG = re.compile(
    r"""^(?:ExecStart=.*\s(?:--config|-c)[ =]|Environment=.*QUORATE_CONFIG=)["']?([^\s"']+)""", re.MULTILINE
)
_DIRECTORY = re.compile(r"^WorkingDirectory=-?(\S+)", re.MULTILINE)


def may_start_daemon(settings: Settings) -> bool:
    """Tell whether a command may start a daemon that nobody has asked for.

    With a Temporal server of the user, the daemon may belong on another machine. A state directory of another account
    belongs to that account's service, and a daemon of root would take its place.
    """
    is_foreign = path_exists(settings.state) and settings.state.stat().st_uid != os.geteuid()
    return not (settings.inventory.temporal.address or is_foreign or find_owning_unit(settings))


def find_owning_unit(settings: HasState, folders: Sequence[Path] = UNIT_FOLDERS) -> str:
    """Return the name of the unit whose inventory has this state directory; "" if there is none."""
    state = settings.state.resolve()
    return next((name for name, text in read_daemon_units(folders) if read_state_directory(text) == state), "")


def read_daemon_units(folders: Sequence[Path]) -> Iterator[tuple[str, str]]:
    """Yield each unit that runs `quorate up`, with its text and that of its drop-ins. The first folder wins."""
    paths = {path.name: path for folder in reversed(folders) for path in folder.glob("*.service")}
    for name, path in sorted(paths.items()):
        if not name.startswith(BOOT_UNIT_PREFIX) and _DAEMON_COMMAND.search(text := read_text(path)):
            drop_ins = (each for folder in reversed(folders) for each in sorted(folder.glob(f"{name}.d/*.conf")))
            yield name, "\n".join((text, *map(read_text, drop_ins)))


def read_state_directory(unit_text: str) -> Path | None:
    """Read `state_dir` from the inventory that the unit's command finds."""
    directory = Path(*_DIRECTORY.findall(unit_text)[-1:] or "/")
    for place in _CONFIG.findall(unit_text)[-1:] or CONFIG_PLACES:
        if match := STATE_DIR_LINE.search(read_text(directory / place)):
            return Path(match[2]).resolve()
    return None


def read_text(path: Path) -> str:
    with suppress(OSError):
        return path.read_text(errors="replace")
    return ""
