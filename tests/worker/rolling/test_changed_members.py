"""The inventory follows an operation that has removed members, also if only `watch` sees its end."""

import asyncio
import os
import threading
import time
from pathlib import Path

import pytest
import yaml

from quorate.engine.operation import OperationResult, StepRecord
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.plan import Plan
from quorate.rolling.membership_context import MembershipContext
from quorate.rolling.scale import plan_scale
from tests.support.rolling.rolling_states import observe, request, settings
from worker.cli.common.context import CliContext
from worker.service.operations.changed_members import complete_member_change


@pytest.fixture
def cli(tmp_path: Path) -> CliContext:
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


def build_result(outcome: str = "scaled") -> OperationResult:
    return OperationResult("scale-1", outcome, "", 0, steps=(StepRecord("release", "a", "done", time.time(), 1.0),))


def watch(cli: CliContext, outcome: str = "scaled") -> tuple[str, str]:
    """Return the members that the inventory has afterwards, and the next command."""
    following = asyncio.run(complete_member_change(build_result(outcome), cli.read_settings())).next
    return "".join(each.name for each in cli.read_settings().get_cluster("demo").members), following


def test_watch_deletes_removed_members_keeps_the_former_file_and_advises_no_restart(cli: CliContext) -> None:
    before = cli.config.read_text()
    for _ in range(2):
        assert watch(cli) == ("a", "")
        assert Path(f"{cli.config}.before-scale-1").read_text() == before


def test_members_leave_the_included_file_that_has_their_cluster(cli: CliContext, tmp_path: Path) -> None:
    inventory = yaml.safe_load(cli.config.read_text())
    shared = inventory.pop("clusters")["demo"]
    (tmp_path / "demo.yaml").write_text(yaml.safe_dump({"clusters": {"demo": {"members": shared.pop("members")}}}))
    cli.config.write_text(before := yaml.safe_dump(inventory | {"defaults": shared, "include": ["*.yaml"]}))
    assert watch(cli) == ("a", "")
    assert cli.config.read_text() == before
    assert (tmp_path / "demo.yaml.before-scale-1").exists()


def test_undone_operation_leaves_the_inventory(cli: CliContext) -> None:
    assert watch(cli, "undone") == ("abc", "")


def test_inventory_that_was_edited_after_the_operation_stays(cli: CliContext) -> None:
    os.utime(cli.config, (time.time() + 60,) * 2)
    assert watch(cli) == ("abc", "")


def test_members_that_a_later_operation_may_have_added_again_stay(cli: CliContext) -> None:
    (cli.read_settings().operations / "scale-2").mkdir()
    assert watch(cli) == ("abc", "")


def test_members_leave_the_file_that_the_inventory_link_names_at_the_end(cli: CliContext, tmp_path: Path) -> None:
    link, second, before = tmp_path / "link.yaml", tmp_path / "second.yaml", cli.config.read_text()
    link.symlink_to(cli.config)
    at_start = CliContext(link).read_settings()
    second.write_text(before)
    link.unlink()
    link.symlink_to(second)
    asyncio.run(complete_member_change(build_result(), at_start))
    assert [each.name for each in CliContext(link).read_settings().get_cluster("demo").members] == ["a"]
    assert cli.config.read_text() == before


def test_interrupt_does_not_wait_for_a_record_that_hangs_and_leaves_the_inventory(cli: CliContext) -> None:
    settings, before = cli.read_settings(), cli.config.read_text()
    hanging_file = settings.operations / "scale-1" / "hanging.json"
    os.mkfifo(hanging_file)
    is_interrupted = threading.Event()

    async def interrupt_while_reading() -> None:
        change = asyncio.create_task(complete_member_change(build_result(), settings))
        writer = await asyncio.to_thread(hanging_file.open, "w")  # it opens when the record is being read
        threading.Thread(target=lambda: (is_interrupted.wait(20), writer.close())).start()
        change.cancel()

    asyncio.run(interrupt_while_reading())
    is_interrupted.set()
    assert cli.config.read_text() == before
