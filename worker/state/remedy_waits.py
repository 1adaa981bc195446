"""The file with the waits of the remedies. The daemon writes it after each survey, and `quorate` shows it."""

from collections.abc import Iterable
from pathlib import Path

from pydantic import TypeAdapter

from quorate.diagnosis.remedies import RemedyWait
from worker.state.daemon_notes import ClusterNotes

FRESH_S = 900.0  # while a fault lasts, a daemon that runs writes at least every 5 minutes
WAITS = TypeAdapter(tuple[RemedyWait, ...])


def write_remedy_waits(state: Path, cluster: str, waits: Iterable[RemedyWait]) -> None:
    """Replace the file, or remove it if nothing waits. A full disk must not keep a remedy from starting."""
    ClusterNotes(state, "remedies", WAITS).write(cluster, tuple(waits) or None)


def read_remedy_waits(state: Path, cluster: str, now: float) -> tuple[RemedyWait, ...]:
    """Return the waits; none if no daemon has written them lately."""
    waits = ClusterNotes(state, "remedies", WAITS).read(cluster) or ()
    return tuple(each for each in waits if now - each.surveyed <= FRESH_S)
