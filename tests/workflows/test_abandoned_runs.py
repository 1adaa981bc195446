"""Python closes the runs of a stopped worker at any time, also while another workflow runs in the same thread."""

import ast
import asyncio
import gc

import pytest
from temporalio import workflow
from temporalio.api.enums.v1 import EventType
from temporalio.worker import Worker

from tests.support.repository import ROOT
from tests.support.restore.restore_on_fakes import RestoreOnFakes
from workflows.restore import Restore


@workflow.defn(sandboxed=False)
class GarbageCollection:
    @workflow.run
    async def run(self) -> None:
        gc.collect()


@pytest.mark.server
async def test_run_that_awaits_approval_in_a_stopped_worker_writes_into_no_other_history(temporal, tmp_path):
    client, fakes = temporal.client, RestoreOnFakes(temporal.client, tmp_path)
    fakes.people = 2
    gc.disable()
    try:
        async with fakes.worker(), asyncio.timeout(120):
            restore = await fakes.begin()
            while not (await restore.query(Restore.progress)).awaiting:  # noqa: ASYNC110 - the server has no event
                await asyncio.sleep(0.05)
        await restore.terminate()
        async with Worker(client, task_queue="collection", workflows=[GarbageCollection], debug_mode=True):
            other = await client.start_workflow(GarbageCollection.run, id=fakes.operation, task_queue="collection")
            await other.result()
    finally:
        gc.enable()
    kinds = {each.event_type for each in (await other.fetch_history()).events}
    assert EventType.EVENT_TYPE_WORKFLOW_PROPERTIES_MODIFIED not in kinds


def test_every_cleanup_of_a_workflow_is_left_out_in_an_abandoned_run():
    trees = (ast.parse(path.read_text()) for path in (ROOT / "workflows").glob("*.py"))
    blocks = [node for tree in trees for node in ast.walk(tree) if isinstance(node, ast.Try)]
    cleanups = [ast.unparse(statement) for block in blocks for statement in block.finalbody]
    caught = [ast.unparse(each.type) if each.type else "BaseException" for block in blocks for each in block.handlers]
    assert cleanups
    assert [each for each in cleanups if not each.startswith("if not is_abandoned()")] == []
    assert [each for each in caught if "BaseException" in each] == []
