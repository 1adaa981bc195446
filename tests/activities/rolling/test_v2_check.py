"""The check for keys of the v2 API before an upgrade, with a script in the place of etcdutl."""

from dataclasses import replace
from pathlib import Path

import pytest
from temporalio.testing import ActivityEnvironment

from activities.adapters.local.release_files import LocalReleases
from activities.rolling.rolling_cluster import RollingServices
from activities.rolling.version_change import UpgradeActivities
from quorate.engine.options import UpgradeOptions, UpgradeTarget
from quorate.node.programs.etcd_release import ReleaseProgram
from quorate.remote.command import Command, Node, Ticket
from quorate.rolling.upgrade import plan_upgrade
from quorate.rolling.upgrade_gates import UpgradeContext
from tests.support.journal import MemoryJournal
from tests.support.node.local_node import LocalNodes
from tests.support.rolling.rolling_states import observe, request, settings
from tests.support.services import memory_services


class AnsweringNodes(LocalNodes):
    def read_output(self, node: Node, command: Command, ticket: Ticket) -> bytes:
        return b"".join(self.read(node, command))


@pytest.mark.parametrize(("usage", "facts"), [("unknown command", {"unchecked": "a"}), ("--data-dir", {})])
def test_member_without_a_tool_for_the_check_is_reported(tmp_path: Path, usage: str, facts: dict[str, str]) -> None:
    tool = tmp_path / "etcdutl"
    tool.write_text(f"#!/bin/sh\necho ' {usage}'\n")
    tool.chmod(0o755)
    (tmp_path / "data/member/wal").mkdir(parents=True)
    (tmp_path / "data/member/wal/0.wal").touch()
    asked = request(settings(lock_dir=str(tmp_path / "lock")), UpgradeOptions(UpgradeTarget("3.6.14", "/release")))
    plan = plan_upgrade(
        UpgradeContext(asked, observe(version="3.5.33"), {}, programs=(ReleaseProgram("etcd", 1, "ff"),))
    )
    shares = tuple(replace(each, tool=str(tool), data_dir=str(tmp_path / "data")) for each in plan.chosen.shares)
    plan = replace(plan, chosen=replace(plan.chosen, shares=shares))
    (task,) = plan.build_step_inputs(plan.get_step("v2-content:a"), 1, "ann")
    services = memory_services(lambda _: MemoryJournal(), hosts=AnsweringNodes())
    activities = UpgradeActivities(RollingServices(services, None, None), LocalReleases())  # type: ignore[arg-type]
    assert ActivityEnvironment().run(activities.check_v2, task).facts == facts
