"""A printed plan calls one step the point of no return, and says where a rollback ends."""

import pytest

from tests.support.node.claims import planned
from worker.cli.views.plan import format_steps

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("kind", "points", "ends"),
    [
        ("restore", ["start"], ["admit"]),
        ("lay", ["start-api"], ["settle"]),
        ("replace-member", ["remove"], ["remove"]),
        ("maintain", ["compact"], ["compact"]),
        ("rotate-certificates", ["release"], ["release"]),
        ("freeze", [], []),  # every failure is undone
    ],
)
def test_plan_marks_point_of_no_return_and_end_of_rollback_once(
    kind: str, points: list[str], ends: list[str]
) -> None:
    plan = planned(kind)
    *lines, _summary = format_steps(plan).splitlines()
    rows = list(zip(plan.chosen.steps, lines, strict=True))
    assert [step.key for step, line in rows if "point of no return" in line] == points
    assert [step.key for step, line in rows if "no rollback is possible" in line] == ends
