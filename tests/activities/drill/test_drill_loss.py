"""A scenario can restore the newest moment, and the drill then reports the loss of that moment."""

from dataclasses import replace
from pathlib import Path

import pytest
from temporalio.testing import ActivityEnvironment

from activities.adapters.local.sqlite_revision_clock import SqliteRevisionSamples
from activities.drill.drill_activities import DrillActivities
from quorate.common.errors import BadInput
from quorate.continuous.changes import Moment
from quorate.drill.runbook import DataLoss, DrillStepInput
from quorate.drill.scenario import parse_scenario
from tests.fakes.etcd import FakeCluster
from tests.support.backup.backup_steps import BackupRun
from tests.support.backup.manifests import BACKUP_TIME, manifest, store_with
from tests.support.drill.drill_workflow import drill_request
from tests.support.repository import ROOT
from worker.scenarios import find_scenario


def test_drill_reports_the_loss_of_the_moment_and_not_that_of_its_backup(tmp_path: Path) -> None:
    backup, fault_at = manifest(stored=b"compressed"), BACKUP_TIME.timestamp() + 600
    services = BackupRun(store=store_with(backup)).services
    steps = DrillActivities(services, FakeCluster(), None, SqliteRevisionSamples(tmp_path / "clock.db"))  # type: ignore[arg-type]
    task = DrillStepInput(
        drill_request(find_scenario("quorum-loss")), "lost", 1, snapshot=backup.id, declared=fault_at
    )
    moment = Moment(backup.id, "chain", backup.revision + 900, "a" * 64, fault_at - 1.5, fault_at - 1)
    assert ActivityEnvironment().run(steps.lost, task) == DataLoss(0.0, 600.0)
    assert ActivityEnvironment().run(steps.lost, replace(task, moment=moment)) == DataLoss(0.0, 1.5)


def test_scenario_cannot_undo_a_mistake_with_the_moment_after_it() -> None:
    text = (ROOT / "runbooks/drills/data-loss.yaml").read_text()
    with pytest.raises(BadInput, match="at: latest only with run: restore or prove, and without mistake"):
        parse_scenario(text.replace("    run: restore\n", "    run: restore\n    at: latest\n"), "mine.yaml")
