"""A schedule with an impossible duration is left out with a warning, and the other schedules run."""

import math
from pathlib import Path
from typing import Any

import pytest
from temporalio.client import ScheduleState

from quorate.inventory.parser import parse_files
from tests.support.daemon.edited_inventory import format_inventory, merge_fields
from worker.inventory_file import Settings
from worker.service.schedules.wanted_schedules import list_wanted_schedules

DAILY = {"schedule": {"every": "1d"}}
THREE_SCHEDULES = {
    "approval": {"people": 1},
    "backup": {"schedule": "on"},
    "maintenance": DAILY,
    "drills": {"allowed": True, "scenarios": {"member-loss": {"within": "7d", **DAILY}}},
}


@pytest.mark.parametrize(
    ("edit", "field"),
    [
        ({"backup": {"every": math.nan}}, "backup"),
        ({"backup": {"schedule": {"every": math.inf}}}, "backup"),
        ({"backup": {"schedule": {"every": "9999999999w"}}}, "backup"),
        ({"maintenance": {"schedule": {"every": math.inf}}}, "maintenance"),
        (
            {"drills": {"scenarios": {"member-loss": {"schedule": {"jitter": math.inf}}}}},
            "drills.scenarios.member-loss",
        ),
    ],
)
def test_schedule_that_cannot_run_is_left_out_with_a_warning(
    tmp_path: Path, edit: dict[str, Any], field: str
) -> None:
    text = format_inventory({"state_dir": str(tmp_path)}, **merge_fields(THREE_SCHEDULES, edit))
    parsed = parse_files(text, "q.yaml")
    inventory, warnings = parsed.inventory, parsed.list_warnings()
    wanted = list_wanted_schedules(Settings(tmp_path / "q.yaml", inventory))
    assert len([each.build_temporal_schedule(ScheduleState()) for each in wanted.values()]) == 2
    assert any(f"demo.{field}.schedule: the daemon leaves this schedule out" in each for each in warnings)
