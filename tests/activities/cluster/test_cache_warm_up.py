from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.cli.runbook_commands import StepRunner
from tests.support.demo_plans import plan


@pytest.mark.parametrize("had_quorum", [True, False])
def test_staged_database_is_read_again_only_while_cluster_serves(tmp_path: Path, had_quorum: bool) -> None:
    runner = StepRunner(tmp_path, plan=replace(plan(), had_quorum=had_quorum))
    steps = map(runner.plan.get_step, ("claim", "stage", "bar"))
    lines = [line for step in steps for line in runner.run(step, step.verb)]
    assert any('cat "$0" >/dev/null' in line for line in lines) is had_quorum
