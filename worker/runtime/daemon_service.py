"""Find the systemd unit that runs the daemon of a state directory, also while that unit is stopped."""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from activities.path_checks import path_exists
from worker.inventory_file import CONFIG_PLACES, STATE_DIR_LINE, HasState, Settings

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
