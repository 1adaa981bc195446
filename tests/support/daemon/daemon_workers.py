"""A daemon's workers for what is due, on the real server: real workflows on a cluster and an in-memory store."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

from temporalio.client import Client
from temporalio.service import RPCError

from activities.attempt import report_progress
from activities.backup.backup_removal import PruneActivities
from activities.backup.backup_verification import VerifyActivities
from activities.backup.scheduled_run import BEAT_S, PreflightActivities
from activities.drill.sandbox_restore import SandboxActivities
from activities.engine.interceptors import ErrorInterceptor, HeartbeatInterceptor
from activities.engine.registration import collect_activities
from quorate.inventory.parser import parse_inventory
from tests.support.backup.backup_steps import BackupRun, seal_record
from tests.support.cluster.demo_cluster import INVENTORY
from tests.support.daemon.queues import PLACES_QUEUE, SCHEDULED_QUEUE, STEPS_QUEUE, STREAMS_QUEUE
from tests.support.daemon.temporal_worker import build_worker
from worker.inventory_file import Settings
from worker.runtime.temporal_connection import order_search_attributes
from workflows.backup import Backup
from workflows.prove import Prove
from workflows.prune import Prune
from workflows.scheduled_runs import ScheduledBackup
from workflows.verify import Verify

SCHEDULE_ID = "quorate/demo/backup"


def scheduled_settings(root: Path, schedule: str = "on", cluster: str = "demo") -> Settings:
    text = INVENTORY.format(state=root / "state", store=root / "store").replace("  demo:", f"  {cluster}:")
    text = text.replace("backup: {store: here}", f"backup: {{store: here, schedule: {schedule}}}")
    return Settings(root / "quorate.yaml", parse_inventory(text, "quorate.yaml"))


@asynccontextmanager
async def run_daemon_workers(client: Client, backup_run: BackupRun) -> AsyncIterator[None]:
    snapshots = backup_run.snapshots
    services = replace(backup_run.services, tick=report_progress)
    verifying = VerifyActivities(services)
    pruning = PruneActivities(services, Path("/nonexistent"))
    sandbox = SandboxActivities(services)
    steps = collect_activities(snapshots, verifying, pruning, sandbox.choose, seal_record)
    flows, situation = (
        [Backup, ScheduledBackup, Verify, Prune, Prove],
        PreflightActivities(order_search_attributes).situation,
    )
    with ThreadPoolExecutor(4) as pool:
        on_nodes = build_worker(client, task_queue=STEPS_QUEUE, workflows=flows, activities=[situation])
        streams, due = (
            build_worker(
                client,
                task_queue=queue,
                workflows=flows,
                activities=[*steps, situation],
                activity_executor=pool,
                interceptors=[ErrorInterceptor(), HeartbeatInterceptor()],
            )
            for queue in (STREAMS_QUEUE, SCHEDULED_QUEUE)
        )
        places = build_worker(
            client,
            task_queue=PLACES_QUEUE,
            activities=[PreflightActivities(order_search_attributes).place],
            max_concurrent_activities=1,
            max_heartbeat_throttle_interval=timedelta(seconds=BEAT_S),
        )
        async with on_nodes, streams, due, places:
            yield


async def wait_for_answer[T](what: Callable[[], Awaitable[T]], deadline_s: float = 90) -> T:
    """The first answer that says something; a server that is busy may not answer in time once."""
    deadline = time.monotonic() + deadline_s
    while True:
        with suppress(RPCError):
            if answer := await what():
                return answer
        assert time.monotonic() < deadline, "it did not happen in time"
        await asyncio.sleep(0.1)
