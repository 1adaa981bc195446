"""The restore of a moment with a second approver, after an adoption, and with a damaged change log."""

import json
from dataclasses import replace
from pathlib import Path

import pytest
from temporalio.testing import WorkflowEnvironment

from quorate.common.errors import Corrupt
from quorate.continuous.log_moments import advise_revision
from quorate.engine.operation import GivenApproval
from quorate.engine.plan import HoldChoice
from quorate.runbooks.row import Outcome
from tests.support.continuous.moment_on_fakes import FOLDED_SNAPSHOT, MOMENT, plan_moment
from tests.support.restore.orphaned_restore import adopt_restore, find_orphan, orphan_restore
from tests.support.restore.restore_on_fakes import RestoreOnFakes, approve, resolve_hold, wait_for_approval_request

pytestmark = pytest.mark.server


@pytest.fixture
def fakes(temporal: WorkflowEnvironment, tmp_path: Path) -> RestoreOnFakes:
    fakes = RestoreOnFakes(temporal.client, tmp_path)
    plan_moment(fakes)
    return fakes


def list_moment_steps(fakes: RestoreOnFakes) -> list[str]:
    return [each for each in fakes.cluster.asked if each.startswith("moment.")]


async def test_second_person_approves_the_revision_and_nothing_is_folded_before(fakes: RestoreOnFakes) -> None:
    fakes.people = 2
    async with fakes.worker():
        handle = await fakes.begin(shown=fakes.plan.chosen)
        await wait_for_approval_request(handle)
        assert list_moment_steps(fakes) == []
        await approve(handle, GivenApproval(fakes.plan.chosen.digest(), "bob"))
        result = await handle.result()
    assert (result.outcome, result.moment, result.revision) == (Outcome.RESTORED, MOMENT, MOMENT.revision)
    tasks = [event.activity_task_scheduled_event_attributes for event in (await handle.fetch_history()).events]
    _, again = (
        json.loads(each.input.payloads[0].data) for each in tasks if each.activity_type.name == "plan.restore"
    )
    assert (again["snapshot"], again["moment"]["revision"]) == (MOMENT.backup, MOMENT.revision)


async def test_approval_is_void_if_the_changes_up_to_the_moment_are_others_by_then(fakes: RestoreOnFakes) -> None:
    fakes.people, before = 2, fakes.state
    digest = fakes.plan.chosen.digest()
    async with fakes.worker():
        handle = await fakes.begin(shown=fakes.plan.chosen)
        await wait_for_approval_request(handle)
        plan_moment(fakes, replace(MOMENT, chain_hash="c" * 64))
        await approve(handle, GivenApproval(digest, "bob"))
        result = await handle.result()
    assert (result.outcome, result.error and result.error.kind) == (Outcome.REFUSED, "not-approved")
    assert (fakes.state, list_moment_steps(fakes)) == (before, [])


@pytest.mark.parametrize(
    "step", ["stage", *(pytest.param(each, marks=pytest.mark.long) for each in ("claim", "swap"))]
)
async def test_adopted_restore_of_a_moment_completes_with_one_fold(fakes: RestoreOnFakes, step: str) -> None:
    async with fakes.worker():
        await orphan_restore(fakes, step)
        assert find_orphan(fakes).plan.taken == (None if step == "claim" else FOLDED_SNAPSHOT)
        handle = await adopt_restore(fakes)
        fakes.machines["b"].thaw.set()
        await resolve_hold(handle, 1, HoldChoice.RETRY)
        result = await handle.result()
    assert (result.outcome, result.moment, result.revision) == (Outcome.RESTORED, MOMENT, MOMENT.revision)
    assert list_moment_steps(fakes) == ["moment.fold", "moment.discard"]


@pytest.mark.long
async def test_rollback_of_an_adopted_restore_removes_the_folded_snapshot(fakes: RestoreOnFakes) -> None:
    before = fakes.live
    async with fakes.worker():
        await orphan_restore(fakes, "stage")
        handle = await adopt_restore(fakes)
        fakes.machines["b"].thaw.set()
        await resolve_hold(handle, 1, HoldChoice.ROLLBACK)
        result = await handle.result()
    assert (result.outcome, fakes.live) == (Outcome.UNDONE, before)
    assert list_moment_steps(fakes) == ["moment.fold", "moment.discard"]


@pytest.mark.long
async def test_damage_that_the_fold_finds_changes_nothing_and_offers_the_moment_before(fakes: RestoreOnFakes) -> None:
    advice, before = advise_revision("demo", 45, "the last moment before the damage"), fakes.state
    fakes.cluster.wrong["moment.fold"] = Corrupt("the change log of demo has a gap", next=advice)
    result = await fakes.restore()
    assert (result.outcome, fakes.state) == (Outcome.UNDONE, before)
    assert result.error
    assert (result.error.kind, result.error.next) == ("corrupt", str(advice))


async def test_comparison_learns_the_revision_of_the_key_list(fakes: RestoreOnFakes) -> None:
    fakes.cluster.facts["members.list"] = {"listed_at": "77"}
    async with fakes.worker():
        handle = await fakes.begin(shown=fakes.plan.chosen)
        await handle.result()
    tasks = (event.activity_task_scheduled_event_attributes for event in (await handle.fetch_history()).events)
    (comparison,) = (each for each in tasks if each.activity_type.name == "members.differ")
    assert json.loads(comparison.input.payloads[0].data)["listed_revision"] == 77
