"""The JSON of `quorate preflight`, which is also its recorded outcome."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from worker.service.json.values import to_json_value

if TYPE_CHECKING:  # `--help` loads this module
    from quorate.rolling.preflight import PreflightPlan
    from quorate.rolling.speed_limits import SpeedFigure

FIELDS = ("operation", "cluster", "outcome", "figures", "findings", "reason")
MEASURED = "measured"


def preflight_plan_json(plan: PreflightPlan) -> dict[str, Any]:
    return {"duration_s": plan.duration_s, "actions": list(plan.describe())}


def measurement_json(figures: Sequence[SpeedFigure], findings: Sequence[str]) -> dict[str, Any]:
    return {"outcome": MEASURED, "figures": [to_json_value(each) for each in figures], "findings": list(findings)}
