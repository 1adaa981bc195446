"""One check of `quorate doctor`, and how checks run at the same time."""

from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from quorate.errors import QuorateError

UNREACHABLE = 6  # exit code


@dataclass(frozen=True, slots=True)
class DoctorCheck:
    """One check. `said` is the evidence, `next` the remedy if it fails. A `note` passes, but shows a risk."""

    id: str
    about: str
    ok: bool
    said: str
    next: str = ""
    unreachable: bool = False
    note: bool = False

    @property
    def state(self) -> str:
        return "FAIL" if not self.ok else "NOTE" if self.note else "OK"


def run_check(key: str, about: str, ask: Callable[[], str], remedy: str, *, note: bool = False) -> DoctorCheck:
    try:
        return DoctorCheck(key, about, ok=True, said=ask(), note=note)
    except QuorateError as error:
        said = " ".join(str(error).split())
        return DoctorCheck(
            key, about, ok=False, said=said, next=error.next or remedy, unreachable=error.exit_code == UNREACHABLE
        )


def run_checks(*parts: Callable[[], Iterable[DoctorCheck]]) -> list[DoctorCheck]:
    """Run all parts at the same time, and return their results in the order of the parts."""
    with ThreadPoolExecutor(len(parts)) as pool:
        return [each for found in pool.map(lambda part: list(part()), parts) for each in found]


def format_manual_remedy(what: str) -> str:
    """Return a remedy that a person has to carry out, after the command that shows the settings in question."""
    return f"quorate config show  # {what}"
