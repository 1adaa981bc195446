"""The inventory follows an operation that has removed members, also if only `watch` sees its end."""

import os
import time
from pathlib import Path

import pytest
import yaml

from quorate.engine.operation import OperationResult, StepRecord
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.plan import Plan
from quorate.rolling.membership_context import MembershipContext
from quorate.runbooks.scale import plan_scale
from tests.support.rolling_states import observe, request, settings
from worker.cli.common.context import CliContext
from worker.service.changed_members import complete_member_change


@pytest.fixture
def here(tmp_path: Path) -> CliContext:
    """An inventory of three, and the recorded plan of scale-1, which removes b and c."""
    cluster = settings().model_dump(mode="json", exclude_unset=True)
    inventory = {"state_dir": str(tmp_path / "state"), "stores": {"here": {"directory": str(tmp_path)}}}
    path = tmp_path / "quorate.yaml"
    path.write_text(yaml.safe_dump(inventory | {"apiVersion": "quorate/v1", "clusters": {"demo": cluster}}))
    home = CliContext(path).open_settings().operations / "scale-1"
    home.mkdir(parents=True)
    plan = plan_scale(MembershipContext(request(settings(), remove=("b", "c")), observe(), {}))
    (home / "plan.json").write_bytes(get_type_adapter(Plan).dump_json(plan))
    return CliContext(path)


def watch(here: CliContext, outcome: str = "scaled") -> tuple[str, str]:
    """Return the members that the inventory has afterwards, and the next command."""
    ended = OperationResult("scale-1", outcome, "", 0, steps=(StepRecord("release", "a", "done", time.time(), 1.0),))
    following = complete_member_change(ended, here.read_settings()).next
    return "".join(each.name for each in here.read_settings().get_cluster("demo").members), following


def test_watch_deletes_removed_members_keeps_the_former_file_and_advises_no_restart(here: CliContext) -> None:
    before = here.config.read_text()
    for _ in range(2):
        assert watch(here) == ("a", "")
        assert Path(f"{here.config}.before-scale-1").read_text() == before


def test_undone_operation_leaves_the_inventory(here: CliContext) -> None:
    assert watch(here, "undone") == ("abc", "")


def test_inventory_that_was_edited_after_the_operation_stays(here: CliContext) -> None:
    os.utime(here.config, (time.time() + 60,) * 2)
    assert watch(here) == ("abc", "")


def test_members_that_a_later_operation_may_have_added_again_stay(here: CliContext) -> None:
    (here.read_settings().operations / "scale-2").mkdir()
    assert watch(here) == ("abc", "")
