"""A routine run whose step ends by a time-out of the server has a record, so that people are told."""

import json
import uuid

import pytest
from temporalio import activity
from temporalio.client import WorkflowFailureError
from temporalio.exceptions import TimeoutError as TimedOut
from temporalio.exceptions import TimeoutType
from temporalio.testing import WorkflowEnvironment

from quorate.backup_runbooks.prune import PruneRequest, PruneStepInput
from quorate.engine.operation_records import RecordFile
from quorate.inventory.stores import Store
from tests.support.daemon.queues import STREAMS_QUEUE
from tests.support.daemon.temporal_worker import build_worker
from workflows.prune import Prune

pytestmark = pytest.mark.server


async def test_step_that_times_out_leaves_a_failed_outcome(temporal: WorkflowEnvironment) -> None:
    sealed: list[RecordFile] = []

    @activity.defn(name="snapshots.judge")
    async def judge(_: PruneStepInput) -> None:
        raise TimedOut("too late", type=TimeoutType.SCHEDULE_TO_CLOSE, last_heartbeat_details=())

    @activity.defn(name="ledger.seal")
    async def seal(entry: RecordFile) -> None:
        sealed.append(entry)

    request = PruneRequest("prune-1", "demo", Store(directory="/store"))
    async with build_worker(temporal.client, task_queue=STREAMS_QUEUE, workflows=[Prune], activities=[judge, seal]):
        with pytest.raises(WorkflowFailureError):
            await temporal.client.execute_workflow(
                Prune.run, request, id=f"quorate/{uuid.uuid4().hex}", task_queue=STREAMS_QUEUE
            )
    (outcome,) = (json.loads(each.text) for each in sealed)
    assert (outcome["outcome"], outcome["error"]["kind"]) == ("failed", "timeout")
    assert outcome["error"]["message"].startswith("step judge: ")
