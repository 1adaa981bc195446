"""Every gate is defined by a row, which alone says whether a person may override it."""

import re

import pytest

from quorate.engine.gates import GateRule, GateTable, Override, list_gates
from quorate.engine.plan import split_gates
from quorate.undelete.exact_gates import SOURCE_RULE, RecordSource
from tests.support.backup.manifests import manifest
from tests.support.repository import ROOT
from worker.service.wheels import PACKAGES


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


@pytest.mark.parametrize(
    ("cluster_id", "is_trusted", "refuses"),
    [("c1", True, False), ("c0", True, False), ("c9", True, True), ("c1", False, True)],
)
def test_former_records_must_be_trusted_and_from_the_own_history(
    cluster_id: str, is_trusted: bool, refuses: bool
) -> None:
    source = RecordSource(manifest(cluster_id=cluster_id), is_trusted, lambda: "c1", lambda: {"c0"})
    assert [gate.id for gate in SOURCE_RULE.judge_case(source)] == ["records-foreign"] * refuses
