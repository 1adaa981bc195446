"""The Temporal workers of the daemon: the queue that each polls, and how much each runs at once."""

import asyncio
import threading
from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import dataclass, field
from datetime import timedelta
from functools import cached_property, partial
from types import TracebackType
from typing import Any

from temporalio.client import Client
from temporalio.worker import Interceptor, PollerBehaviorSimpleMaximum, Worker

from activities.adapters.local.audit_files import FileJournals
from activities.backup.scheduled_run import BEAT_S, PreflightActivities
from activities.engine.interceptors import ErrorInterceptor, HeartbeatInterceptor, StepCounter
from activities.engine.registration import Activities
from activities.engine.unsent_objects import UnsentSender
from activities.engine.worker_audit import ChainHeads
from activities.links import MeasuredLinks
from quorate.engine.temporal_names import ServerNames
from worker.daemon.inventory_reload import InventoryInForce
from worker.daemon.monitoring.pacing import DEFAULT_PACING, Pacing, get_pacing
from worker.daemon.monitoring.periodic_checks import PeriodicCheck, start_thread
from worker.daemon.process.task_threads import ThreadPerTask
from worker.daemon.temporal.admission import AdmissionActivity
from worker.daemon.temporal.answers import PlanAnswerActivity, RehearsalActivity
from worker.daemon.temporal.namespace import build_worker_identity
from worker.daemon.temporal.registry import (
    BACKUP_WORKFLOWS,
    WORKFLOWS,
    list_step_activities,
    list_stream_activities,
)
from worker.runtime.namespace_ownership import NamespaceOwnership
from worker.runtime.temporal_connection import order_search_attributes
from worker.runtime.wiring import Wiring
from worker.runtime.workflow_sandbox import WORKFLOW_SANDBOX
from workflows.admission import AdmissionInterceptor
from workflows.scheduled_runs import ScheduledBackup

STEP_SLOTS = 32  # nine nodes, several steps at once, and room for a second cluster
STREAM_SLOTS = 4
# Each open poll takes a slot, and the server hands an activity over without a poll only if a slot is free.
POLLS, STREAM_POLLS = 5, 2
WORKFLOW_SLOTS = 16
BACKUP_WORKFLOW_SLOTS = 2
NODE_IDLE_S = 3600.0  # longer than a step takes, because a new login would prolong an outage
GRACE = timedelta(seconds=20)


def build_workers(
    client: Client, wiring: Wiring, inventory: InventoryInForce, ownership: NamespaceOwnership, stack: AsyncExitStack
) -> list[AbstractAsyncContextManager[Any]]:
    """Build all workers. Operations that change nodes share no queue, thread, connection or event loop with backups.

    The queue for steps accepts every workflow, so that it continues a backup that an earlier version began there.
    """
    node_wiring = NodeWiring(
        wiring.settings,
        wiring.chain,
        read_remote_heads=wiring.read_remote_heads,
        follower_states=wiring.follower_states,
        restored_states=wiring.restored_states,
        main_wiring=wiring,
    )
    stack.enter_context(inventory.keep_current(node_wiring))
    stack.callback(node_wiring.hosts.close)
    stack.callback((stop_event := threading.Event()).set)
    close_idle = partial(node_wiring.hosts.close_idle, keep=0, idle_s=NODE_IDLE_S)
    start_thread(PeriodicCheck("idle connections of steps", close_idle, NODE_IDLE_S / 10), stop_event)
    stack.enter_context(node_wiring.object_handover.accept_content())
    identity = build_worker_identity(wiring.settings, ownership)
    heads = ChainHeads(wiring.journals.head)
    admission = AdmissionActivity(inventory, node_wiring.claim_scan.found)
    answer_query = PlanAnswerActivity(admission, node_wiring).answer_query
    rehearse = RehearsalActivity(inventory, wiring).answer_query
    step_activities: Activities = [*list_step_activities(node_wiring), admission.admit, answer_query, rehearse]
    stream_activities: Activities = [*list_stream_activities(wiring), admission.admit]
    return [
        build_queue_workers(
            client,
            ownership.names,
            identity,
            step_activities,
            stream_activities,
            stack,
            heads,
            wiring.run_events,
            AdmissionInterceptor(),
            pacing=get_pacing(wiring.settings.inventory),
            links=wiring.links,
        )
    ]


def build_queue_workers(
    client: Client,
    names: ServerNames,
    identity: str,
    step_activities: Activities,
    stream_activities: Activities,
    stack: AsyncExitStack,
    *interceptors: Interceptor,
    pacing: Pacing = DEFAULT_PACING,
    links: MeasuredLinks | None = None,
) -> WorkerGroup:
    """Build one worker for each queue. Those that run workflows get `interceptors`."""
    step_counter = StepCounter()

    def build_worker(
        queue: str, workflows: Sequence[type], workflow_slots: int, activities: Activities, slots: int
    ) -> Worker:
        return Worker(
            client,
            task_queue=queue,
            identity=identity,
            workflows=workflows,
            activities=activities,
            activity_executor=stack.enter_context(ThreadPerTask(queue, slots)),
            workflow_task_executor=ThreadPerTask("workflow"),
            max_concurrent_activities=slots,
            activity_task_poller_behavior=PollerBehaviorSimpleMaximum(
                STREAM_POLLS if queue == names.streams_queue else POLLS
            ),
            max_concurrent_workflow_tasks=workflow_slots,
            max_cached_workflows=50,
            max_heartbeat_throttle_interval=timedelta(seconds=1),
            graceful_shutdown_timeout=GRACE,
            interceptors=[
                ErrorInterceptor(links=links or MeasuredLinks()),
                *interceptors,
                *([step_counter] if queue == names.steps_queue else []),
                HeartbeatInterceptor(),
            ],
            workflow_runner=WORKFLOW_SANDBOX,
        )

    steps_worker = build_worker(names.steps_queue, WORKFLOWS, WORKFLOW_SLOTS, step_activities, STEP_SLOTS)
    streams_worker = build_worker(
        names.streams_queue, BACKUP_WORKFLOWS, BACKUP_WORKFLOW_SLOTS, stream_activities, STREAM_SLOTS
    )
    scheduled_worker = build_worker(
        names.scheduled_queue,
        (*BACKUP_WORKFLOWS, ScheduledBackup),
        BACKUP_WORKFLOW_SLOTS,
        stream_activities,
        pacing.scheduled_stream_slots,
    )
    places_worker = Worker(
        client,
        task_queue=names.places_queue,
        identity=identity,
        activities=[PreflightActivities(order_search_attributes, step_counter.is_busy).place],
        max_concurrent_activities=pacing.scheduled_backups,
        max_heartbeat_throttle_interval=timedelta(seconds=BEAT_S),
        graceful_shutdown_timeout=GRACE,
        interceptors=[ErrorInterceptor(), HeartbeatInterceptor()],
    )
    return WorkerGroup(
        [OwnLoopWorker(steps_worker, names.steps_queue), streams_worker, scheduled_worker, places_worker]
    )


@dataclass(eq=False)
class NodeWiring(Wiring):
    """The wiring for steps on nodes. It shares the audit trails of `main_wiring`: each may have only one writer."""

    main_wiring: Wiring = field(kw_only=True)

    @cached_property
    def journals(self) -> FileJournals:
        return self.main_wiring.journals

    @cached_property
    def links(self) -> MeasuredLinks:
        return self.main_wiring.links

    @cached_property
    def unsent_sender(self) -> UnsentSender:
        return self.main_wiring.unsent_sender


# Run the daemon's Temporal workers: each can have an event loop of its own, and all stop at the same time.


class WorkerGroup(AbstractAsyncContextManager[None]):
    """Workers that start one after another and stop together, because each may take its whole grace period."""

    def __init__(self, workers: Sequence[AbstractAsyncContextManager[Any]]) -> None:
        self.workers = workers

    async def __aenter__(self) -> None:
        for worker in self.workers:
            await worker.__aenter__()

    async def __aexit__(
        self, error_type: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        exits = (worker.__aexit__(error_type, error, traceback) for worker in self.workers)
        results = await asyncio.gather(*exits, return_exceptions=True)
        if failure := next((each for each in results if isinstance(each, BaseException)), None):
            raise failure


class OwnLoopWorker(AbstractAsyncContextManager[None]):
    """A worker in a thread with an event loop of its own, so that other work does not delay its tasks.

    As with `async with worker`, a fatal error of the worker cancels the task that entered it, and is raised at the
    end.
    """

    def __init__(self, worker: Worker, name: str) -> None:
        self.worker = worker
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever, name=name, daemon=True)
        self.is_ending = False

    async def __aenter__(self) -> None:
        self.thread.start()
        self.owner_task = asyncio.current_task()
        self.run_future = asyncio.wrap_future(asyncio.run_coroutine_threadsafe(self.worker.run(), self.loop))
        self.run_future.add_done_callback(self._cancel_after_failure)

    async def __aexit__(
        self, error_type: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.is_ending = True
        try:
            await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(self.worker.shutdown(), self.loop))
            await self.run_future
        finally:
            self.loop.call_soon_threadsafe(self.loop.stop)
            await asyncio.to_thread(self.thread.join)
            self.loop.close()

    def _cancel_after_failure(self, _run_future: asyncio.Future[None]) -> None:
        if not self.is_ending and self.owner_task:
            self.owner_task.cancel()
