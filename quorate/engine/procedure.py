"""The code of a runbook. Its row only names it, because loading that of all runbooks takes a tenth of a second."""

from collections.abc import Callable
from dataclasses import dataclass
from pkgutil import resolve_name
from typing import TYPE_CHECKING, Any

from quorate.runbooks.row import Runbook

if TYPE_CHECKING:  # `quorate backup` reads this file, and needs nothing of these
    from quorate.engine.approved_plan import Step
    from quorate.engine.plan import Plan


@dataclass(frozen=True, slots=True, kw_only=True)
class Procedure:
    """The steps, the gates and the planner of a runbook."""

    steps: tuple[Step, ...]
    result: type[Any]
    gates: tuple[str, ...] = ()  # the ids that `--override-gate` knows
    plan: Callable[..., Plan] | None = None  # it gets what the row's `survey` collects; None if that plans by itself

    def make_plan(self, *facts: object) -> Plan:
        assert self.plan, "the survey of this runbook needs a `plan`"
        return self.plan(*facts)


def load_procedure(runbook: Runbook) -> Procedure:
    procedure: Procedure = resolve_name(runbook.procedure)
    return procedure
