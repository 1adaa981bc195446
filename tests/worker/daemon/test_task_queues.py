"""The daemon's queues: what changes nodes waits for no backup."""

import asyncio
import math
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest
from temporalio import activity
from temporalio.client import Client
from temporalio.testing import WorkflowEnvironment

from activities.engine.registration import collect_activities
from quorate.backup_runbooks.backup import BackupResult
from quorate.common.converge import Receipt
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.temporal_names import ServerNames
from quorate.runbooks.row import Outcome
from tests.support.backup.backup_steps import BackupRun, filled_cluster, seal_record
from tests.support.daemon.queues import SCHEDULED_QUEUE, STREAMS_QUEUE
from tests.support.restore.restore_on_fakes import RestoreOnFakes
from worker.daemon.temporal.task_queues import STREAM_SLOTS, OwnLoopWorker, WorkerGroup, build_queue_workers
from worker.runtime.activity_status import read_activities
from workflows.timeouts import HEARTBEAT

pytestmark = pytest.mark.server
BACKUPS = 2 * STREAM_SLOTS


class Heartbeats(list[str]):
    """Told to the server, which else takes a backup that waits for dead."""

    def append(self, said: str) -> None:
        activity.heartbeat(said)


@asynccontextmanager
async def polled(client: Client, fakes: RestoreOnFakes, backup_run: BackupRun) -> AsyncIterator[None]:
    """By the workers that a daemon has."""
    bulk = collect_activities(backup_run.snapshots, seal_record)
    async with (
        AsyncExitStack() as stack,
        build_queue_workers(client, ServerNames(), "tests", fakes.activities(), bulk, stack),
    ):
        yield


async def test_restore_continues_while_backups_use_all_upload_slots(
    temporal: WorkflowEnvironment, tmp_path: Path
) -> None:
    cluster, streaming, go_on = filled_cluster(), threading.Semaphore(0), threading.Event()

    def waits(blobs: Iterator[bytes]) -> Iterator[bytes]:
        streaming.release()
        go_on.wait(120)
        yield from blobs

    cluster.sends = waits
    client, backup_run, fakes = (
        temporal.client,
        BackupRun(cluster, name="demo", beats=Heartbeats()),
        RestoreOnFakes(temporal.client, tmp_path),
    )
    async with polled(client, fakes, backup_run):
        backups = [
            await client.start_workflow(
                "backup",
                replace(backup_run.request(), cluster=f"other-{number}"),
                id=f"quorate/other-{number}/backup",
                task_queue=queue,
                result_type=BackupResult,
            )
            for queue in (STREAMS_QUEUE, SCHEDULED_QUEUE)
            for number in (range(BACKUPS) if queue == STREAMS_QUEUE else range(BACKUPS, 2 * BACKUPS))
        ]
        try:
            for _ in range(2 * STREAM_SLOTS):
                assert await asyncio.to_thread(streaming.acquire, timeout=60)
            restored = await asyncio.wait_for((await fakes.begin()).result(), 120)
            assert not streaming.acquire(blocking=False), "another backup has begun to stream"
        finally:
            go_on.set()
        assert restored.outcome == Outcome.RESTORED
        assert {(await each.result()).outcome for each in backups} == {"verified"}


async def test_step_that_is_silent_for_longer_than_a_heartbeat_runs_once_and_keeps_its_details(temporal, tmp_path):
    fakes, attempts, go_on = RestoreOnFakes(temporal.client, tmp_path), [], threading.Event()
    steps = {activity._Definition.must_from_callable(each).name: each for each in fakes.activities()}
    verify = steps.pop("members.verify")

    @activity.defn(name="members.verify", no_thread_cancel_exception=True)
    def verify_far_away(task: ClusterStepInput) -> Receipt:
        attempts.append(activity.info().attempt)
        activity.heartbeat("asking the members")
        go_on.wait(120)
        return verify(task)

    async def wait_for_late_heartbeat(run):
        while len(attempts) < 2:
            for step in await read_activities(await run.describe(), None):
                if attempts and (step.heartbeat_at or 0) - (step.started_at or math.inf) > HEARTBEAT.seconds:
                    return step.text
            await asyncio.sleep(0.2)
        return "the step was given up"

    async with (
        AsyncExitStack() as stack,
        build_queue_workers(temporal.client, ServerNames(), "tests", [*steps.values(), verify_far_away], [], stack),
    ):
        run = await fakes.begin()
        try:
            details = await asyncio.wait_for(wait_for_late_heartbeat(run), 120)
        finally:
            go_on.set()
        assert (await run.result()).outcome == Outcome.RESTORED
    assert (attempts, details) == ([1], "asking the members")


class FailingWorker:
    async def run(self) -> None:
        raise ConnectionError("the server has no such namespace")

    async def shutdown(self) -> None:
        return


async def test_fatal_error_in_worker_thread_ends_daemon() -> None:
    with pytest.raises(ConnectionError, match="no such namespace"):
        async with WorkerGroup([OwnLoopWorker(FailingWorker(), "failing")]):  # type: ignore[arg-type]
            await asyncio.sleep(30)
