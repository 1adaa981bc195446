"""One check of `quorate doctor`."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.errors import QuorateError
from quorate.remote.command import Node, format_ssh_command
from worker.service.exit_codes import UNREACHABLE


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
    """The result of one check. Its remedy is the command in `advice`, or the `additions` to the inventory."""

    id: str
    subject: str  # what was checked, such as a cluster, a node or a file
    ok: bool
    evidence: str
    advice: Advice = NO_ADVICE
    is_unreachable: bool = False
    is_note: bool = False  # it passes, but shows a risk
    is_warning: bool = False  # a note that a person should act on
    additions: tuple[InventoryLine, ...] = ()
    ends_soon: bool = False  # it fails because a certificate has expired, or will soon

    @property
    def state(self) -> str:
        return "FAIL" if not self.ok else "WARN" if self.is_warning else "NOTE" if self.is_note else "OK"


def build_warning(
    check_id: str, subject: str, evidence: str, advice: Advice = NO_ADVICE, additions: Iterable[InventoryLine] = ()
) -> DoctorCheck:
    return DoctorCheck(
        check_id, subject, True, evidence, advice, is_note=True, is_warning=True, additions=tuple(additions)
    )


def build_failure(check_id: str, subject: str, error: QuorateError, remedy: Advice) -> DoctorCheck:
    """Describe a check that ended with an error. `remedy` is for an error that has no advice of its own."""
    evidence, is_unreachable = " ".join(str(error).split()), error.exit_code == UNREACHABLE
    return DoctorCheck(check_id, subject, False, evidence, error.advice or remedy, is_unreachable)


def run_check(
    check_id: str,
    subject: str,
    collect_evidence: Callable[[], str],
    remedy: Advice = NO_ADVICE,
    *,
    is_note: bool = False,
) -> DoctorCheck:
    """Run one check. It fails if it raises an error, and is a warning if its evidence is a `WarningText`."""
    try:
        evidence = collect_evidence()
    except QuorateError as error:
        return build_failure(check_id, subject, error, remedy)
    if isinstance(evidence, WarningText):
        return build_warning(check_id, subject, str(evidence))
    return DoctorCheck(check_id, subject, ok=True, evidence=evidence, is_note=is_note)


def advise_editing_inventory(what_to_do: str) -> Advice:
    """Advise a remedy that a person has to carry out, after the command that shows the settings in question."""
    return advise("config show", comment=what_to_do)


def advise_login(node: Node, command: str = "", comment: str = "") -> Advice:
    """Advise to log in to the node, or to run `command` there."""
    return Advice(f"{format_ssh_command(node)} {command}" if command else format_ssh_command(node), comment=comment)
