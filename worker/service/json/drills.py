"""The JSON of `quorate drill ls`, `due` and `validate`."""

from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from quorate.drill.coverage import DrillCoverage
    from quorate.scenario.fields import Scenario

LS_FIELDS = ("scenarios", "drills")
DUE_FIELDS = ("due",)
VALIDATE_FIELDS = ("scenario", "checks", "file")


def drill_list_json(scenarios: Iterable[Scenario], drills: Iterable[DrillCoverage]) -> dict[str, Any]:
    return {
        "scenarios": [{"scenario": each.scenario, "title": each.title, "faults": each.faults} for each in scenarios],
        "drills": [coverage_json(each) for each in drills],
        "error": None,
    }


def due_drills_json(drills: Iterable[DrillCoverage]) -> dict[str, Any]:
    return {"due": [coverage_json(each) for each in drills], "error": None}


def coverage_json(drill: DrillCoverage) -> dict[str, Any]:
    return {
        "cluster": drill.cluster,
        "scenario": drill.scenario,
        "operation": drill.operation or None,
        "outcome": drill.verdict or None,
        "held_at": drill.held.isoformat() if drill.held else None,
        "within_s": drill.within_s,
        "due": drill.why_due or None,
    }


def scenario_file_json(file: Path, scenario: Scenario | None) -> dict[str, Any]:
    """`scenario` is None if the file is invalid."""
    checks = scenario.list_own_checks() if scenario else ()
    return {
        "scenario": scenario.scenario if scenario else None,
        "checks": list(checks),
        "file": str(file),
        "error": None,
    }
