"""The file with the waits of the remedies. The daemon writes it after each survey, and `quorate` shows it."""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from activities.durable_files import remove_file, replace_file
from quorate.diagnosis.remedy_wait import RemedyWait

FRESH_S = 900.0  # while a fault lasts, a daemon that runs writes at least every 5 minutes
WAITS = TypeAdapter(tuple[RemedyWait, ...])


def get_waits_path(state: Path, cluster: str) -> Path:
    return state / f"remedies-{cluster}.json"


def write_remedy_waits(state: Path, cluster: str, waits: Iterable[RemedyWait]) -> None:
    """Replace the file, or remove it if nothing waits. A full disk must not keep a remedy from starting."""
    path, entries = get_waits_path(state, cluster), tuple(waits)
    with suppress(OSError):
        if entries:
            replace_file(path, WAITS.dump_json(entries))
        else:
            remove_file(path)


def read_remedy_waits(state: Path, cluster: str, now: float) -> tuple[RemedyWait, ...]:
    """Return the waits; none if no daemon has written them lately."""
    try:
        waits = WAITS.validate_json(get_waits_path(state, cluster).read_bytes())
    except OSError, ValidationError:
        return ()
    return tuple(each for each in waits if now - each.surveyed <= FRESH_S)
