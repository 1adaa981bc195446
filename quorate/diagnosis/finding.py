"""A finding: one thing that is wrong or could be better, with the next command."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Literal

from quorate.common.advice import Advice
from quorate.engine.recovery_option import RecoveryOption
from quorate.inventory.policies import FaultKind


@dataclass(frozen=True, slots=True)
class Remedy:
    """The runbook that mends a fault. Its command shows the whole plan and asks for the confirmation."""

    fault: FaultKind
    member: str
    runbook: str
    mode: str  # propose | act
    advice: Advice
    steps: tuple[str, ...]
    earliest_at: datetime | None = None  # when the daemon may start it; None if no daemon has seen the fault
    waits_for: str = ""  # the guards or gates that kept the daemon from starting it at its last look


@dataclass(frozen=True, slots=True)
class Finding:
    id: str
    level: Literal["FAIL", "WARN", "NOTE"]  # a NOTE is advice: nothing is broken, and it changes no exit code
    message: str
    evidence: str
    advice: Advice
    ways: tuple[RecoveryOption, ...] = ()  # recovery options, the least loss first
    remedy: Remedy | None = None
    facts: tuple[tuple[str, str], ...] = ()  # the evidence without raw errors, as members or "" and their state
    member: str = ""  # only if the finding is about one member
    problem: str = ""  # the message without that member's name, if several members can share one finding

    def name_member(self, member: str) -> Finding:
        """Put the name of a member before the message."""
        return replace(self, message=f"{member}: {self.message}", member=member, problem=self.message)


def join_names(names: Iterable[str]) -> str:
    return ", ".join(sorted(names))
