"""Workflows name their activities as text, so only a test can tell that the daemon registers each of them."""

import importlib
import pkgutil
from collections.abc import Iterable
from pathlib import Path

import pytest
from temporalio import activity

from activities.engine.registration import Activities, collect_activities
from quorate.engine.approved_plan import Step
from quorate.engine.procedure import load_procedure
from quorate.rolling.rolling_plan import BACKUP_STEP
from quorate.runbooks.row import Runbook
from quorate.runbooks.table import RUNBOOKS, list_runbooks
from tests.support.cluster.demo_cluster import INVENTORY
from worker.daemon.temporal.registry import list_step_activities, list_stream_activities
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring


@pytest.fixture(scope="module")
def wiring(tmp_path_factory: pytest.TempPathFactory) -> Wiring:
    home: Path = tmp_path_factory.mktemp("registry")
    (home / "quorate.yaml").write_text(INVENTORY.format(state=home, store=home))
    return Wiring(load_settings(home / "quorate.yaml"), "test")


def list_names(activities: Activities) -> list[str]:
    return [getattr(each, "__temporal_activity_definition").name for each in activities]


def list_verbs(steps: Iterable[Step]) -> set[str]:
    """List the activities that the steps name. The backup before rolling work is a child workflow."""
    return {verb for step in steps for verb in (step.verb, step.undo)} - {"", BACKUP_STEP.verb}


@pytest.mark.parametrize("runbook", list_runbooks(), ids=lambda runbook: runbook.name)
def test_every_step_of_a_runbook_is_registered_on_its_queue(wiring: Wiring, runbook: Runbook) -> None:
    activities = list_stream_activities(wiring) if runbook.moves_backups else list_step_activities(wiring)
    needed = list_verbs(load_procedure(runbook).steps) | {"ledger.seal"}
    if runbook.changes_nodes:
        needed |= {f"plan.{runbook.name}", "ledger.write"}
    assert needed - set(list_names(activities)) == set()


def test_steps_that_only_some_plans_have_are_registered(wiring: Wiring) -> None:
    packages = [importlib.import_module(f"quorate.{name}") for name in {each.subject for each in RUNBOOKS}]
    modules = [module for each in packages for module in pkgutil.walk_packages(each.__path__, f"{each.__name__}.")]
    values = [value for module in modules for value in vars(importlib.import_module(module.name)).values()]
    groups = (value if isinstance(value, tuple) else (value,) for value in values)
    verbs = list_verbs(step for group in groups for step in group if isinstance(step, Step))
    assert verbs > list_verbs(step for runbook in list_runbooks() for step in load_procedure(runbook).steps)
    assert verbs - {*list_names(list_step_activities(wiring)), *list_names(list_stream_activities(wiring))} == set()


def test_no_queue_has_two_activities_of_one_name(wiring: Wiring) -> None:
    for names in map(list_names, (list_step_activities(wiring), list_stream_activities(wiring))):
        assert len(names) == len(set(names))


class Door:
    @activity.defn(name="door.open")
    def open(self) -> None: ...

    @activity.defn(name="door.close")
    def close(self) -> None: ...

    def describe(self) -> str:
        return "a door"


def test_object_gives_all_its_activities_and_a_method_only_itself() -> None:
    assert list_names(collect_activities(Door())) == ["door.close", "door.open"]
    assert list_names(collect_activities(Door().open)) == ["door.open"]


def test_source_without_an_activity_is_refused() -> None:
    with pytest.raises(TypeError, match="defines no activity"):
        collect_activities(Door().describe)
