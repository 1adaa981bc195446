"""The row that defines a gate, and the tables of such rows. A gate that refuses becomes a `Gate` of the plan."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import Enum, auto

from quorate.engine.plan import Gate


class Override(Enum):
    """The rule for passing a gate with `--override-gate`."""

    ALLOWED = auto()
    NEVER = auto()


@dataclass(frozen=True, slots=True)
class GateRule[Case]:
    """The definition of a gate."""

    id: str
    check: Callable[[Case], str]  # returns the evidence against the operation; "" if there is none
    override: Override

    @property
    def is_overridable(self) -> bool:
        return self.override is Override.ALLOWED

    def judge_case(self, case: Case) -> Iterator[Gate]:
        """Yield the closed gate if the check finds evidence."""
        if evidence := self.check(case):
            yield self.close_gate(evidence)

    def close_gate(self, evidence: str) -> Gate:
        return Gate(self.id, evidence, overridable=self.is_overridable)


type GateTable[Case] = tuple[GateRule[Case], ...]


def list_gates[Case](table: GateTable[Case], case: Case) -> Iterator[Gate]:
    """List every gate that refuses, in the order of the table."""
    return (gate for rule in table for gate in rule.judge_case(case))


def list_gate_ids[Case](table: GateTable[Case]) -> tuple[str, ...]:
    return tuple(rule.id for rule in table)


def omit_gates[Case](table: GateTable[Case], *gate_ids: str) -> GateTable[Case]:
    return tuple(rule for rule in table if rule.id not in gate_ids)
