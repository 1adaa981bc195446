"""The comparison in the real workflow: it never delays a recovery, and it changes no outcome."""

import asyncio
import threading
from pathlib import Path

import pytest
from temporalio.testing import WorkflowEnvironment

from quorate.cluster.comparison.observations import RUNNING, Kind, Look, Observation
from tests.support.operations_on_fakes import OperationsOnFakes
from tests.support.restore.restore_on_fakes import FakeComparison, RestoreOnFakes, wait_for_phase

pytestmark = pytest.mark.server

BEFORE = Look(tuple(Observation(Kind.UNIT, "a", name, RUNNING) for name in ("etcd.service", "exporter.service")))


async def test_restore_ends_its_steps_while_the_first_look_hangs_and_then_reports_what_is_worse(
    temporal: WorkflowEnvironment, tmp_path: Path
) -> None:
    may_end = threading.Event()
    fakes = RestoreOnFakes(
        temporal.client, tmp_path, comparison=FakeComparison(BEFORE, Look(BEFORE.observations[:1]), may_end)
    )
    async with fakes.worker():
        handle = await fakes.begin()
        try:
            await wait_for_phase(handle, "done")
        finally:
            may_end.set()
        result = await asyncio.wait_for(handle.result(), 60)
    assert result.outcome == "restored"
    assert [each.name for each in result.worse] == ["exporter.service"]
    assert fakes.closed == [result]


async def test_freeze_reports_only_the_stops_that_it_has_not_announced(
    temporal: WorkflowEnvironment, tmp_path: Path
) -> None:
    fakes = OperationsOnFakes(temporal.client, tmp_path, comparison=FakeComparison(BEFORE))
    async with fakes.worker():
        result = await fakes.run("freeze")
    assert [each.name for each in result.worse] == ["exporter.service"]
    assert result.next == "quorate inspect demo"
