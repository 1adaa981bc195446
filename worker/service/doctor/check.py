"""One check of `quorate doctor`, and how checks run at the same time."""

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from quorate.errors import QuorateError

UNREACHABLE = 6  # exit code


class WarningText(str):
    """The evidence of a check that does not fail, but has found something bad or unknown."""

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class InventoryLine:
    """A line of YAML to add, and the path of the mapping that it belongs in, such as `clusters.prod.backup`."""

    under: str
    line: str


@dataclass(frozen=True, slots=True)
class DoctorCheck:
    """One check. `said` is the evidence. The remedy is the command `next`, or the lines to `add` to the inventory.

    A `note` passes, but shows a risk. A `warning` is a note that a person should act on.
    """

    id: str
    about: str
    ok: bool
    said: str
    next: str = ""
    unreachable: bool = False
    note: bool = False
    warning: bool = False
    add: tuple[InventoryLine, ...] = ()

    @property
    def state(self) -> str:
        return "FAIL" if not self.ok else "WARN" if self.warning else "NOTE" if self.note else "OK"


def build_warning(key: str, about: str, message: str, add: tuple[InventoryLine, ...] = ()) -> DoctorCheck:
    return DoctorCheck(key, about, ok=True, said=message, note=True, warning=True, add=add)


def format_inventory_lines(lines: Iterable[InventoryLine]) -> Iterator[str]:
    """Group the lines by the mapping that they belong in. A line that several checks ask for is printed once."""
    unique = dict.fromkeys(lines)
    for under in dict.fromkeys(each.under for each in unique):
        yield f"  under {under}:"
        yield from (f"    {each.line}" for each in unique if each.under == under)


def run_check(key: str, about: str, ask: Callable[[], str], remedy: str, *, note: bool = False) -> DoctorCheck:
    try:
        evidence = ask()
    except QuorateError as error:
        said = " ".join(str(error).split())
        return DoctorCheck(
            key, about, ok=False, said=said, next=error.next or remedy, unreachable=error.exit_code == UNREACHABLE
        )
    if isinstance(evidence, WarningText):
        return build_warning(key, about, str(evidence))
    return DoctorCheck(key, about, ok=True, said=evidence, note=note)


def run_checks(*parts: Callable[[], Iterable[DoctorCheck]]) -> list[DoctorCheck]:
    """Run all parts at the same time, and return their results in the order of the parts."""
    with ThreadPoolExecutor(len(parts)) as pool:
        return [each for found in pool.map(lambda part: list(part()), parts) for each in found]


def format_manual_remedy(what: str) -> str:
    """Return a remedy that a person has to carry out, after the command that shows the settings in question."""
    return f"quorate config show  # {what}"
