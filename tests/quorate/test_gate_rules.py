"""Every gate is defined by a row, which alone says whether a person may override it."""

import re

from quorate.engine.gates import GateRule, GateTable, Override, list_gates
from quorate.engine.plan import split_gates
from tests.support.repository import ROOT
from worker.service.kit.wheels import PACKAGES


def test_override_passes_only_the_gates_that_allow_it() -> None:
    table: GateTable[str] = (
        GateRule("fixed", str.upper, Override.NEVER),
        GateRule("open", lambda _: "", Override.NEVER),
        GateRule("passed", str.upper, Override.ALLOWED),
        GateRule("not-named", str.lower, Override.ALLOWED),
    )
    refusals, overridden = split_gates(list_gates(table, "Down"), ("fixed", "passed"))
    assert [(gate.id, gate.evidence) for gate in refusals] == [("fixed", "DOWN"), ("not-named", "down")]
    assert [gate.id for gate in overridden] == ["passed"]


def test_only_a_rule_builds_a_closed_gate() -> None:
    files = (path for package in PACKAGES for path in (ROOT / package).rglob("*.py"))
    assert [path for path in files if re.search(r"\bGate\(", path.read_text())] == [ROOT / "quorate/engine/gates.py"]
