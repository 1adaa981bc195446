"""The Temporal workers of the daemon: the queue that each polls, and how much each runs at once."""

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import dataclass, field
from datetime import timedelta
from functools import cached_property
from typing import Any

from temporalio.client import Client
from temporalio.worker import Interceptor, Worker

from activities.adapters.audit_files import FileJournals
from activities.backup.preflight import BEAT_S, PreflightActivities
from activities.engine.chain_heads import ChainHeads
from activities.engine.error_mapping import ErrorInterceptor
from activities.engine.step_counter import StepCounter
from quorate.schedule.temporal_names import ServerNames
from worker.daemon.admission import AdmissionActivity
from worker.daemon.inventory_reload import InventoryInForce
from worker.daemon.namespace import build_worker_identity
from worker.daemon.registry import (
    BACKUP_WORKFLOWS,
    WORKFLOWS,
    Activities,
    list_step_activities,
    list_stream_activities,
)
from worker.daemon.replay_check import WORKFLOW_SANDBOX
from worker.daemon.task_threads import ThreadPerTask
from worker.daemon.worker_group import OwnLoopWorker, WorkerGroup
from worker.runtime.namespace_ownership import NamespaceOwnership
from worker.runtime.temporal_connection import order_search_attributes
from worker.runtime.wiring import Wiring
from workflows.admission import AdmissionInterceptor
from workflows.scheduled_backup import ScheduledBackup

STEP_SLOTS = 32  # nine nodes, several steps at once, and room for a second cluster
STREAM_SLOTS = 4
WORKFLOW_SLOTS = 16
BACKUP_WORKFLOW_SLOTS = 2
SCHEDULED_BACKUPS = 2  # that run at once
GRACE = timedelta(seconds=20)


def build_workers(
    client: Client, wiring: Wiring, inventory: InventoryInForce, ours: NamespaceOwnership, stack: AsyncExitStack
) -> list[AbstractAsyncContextManager[Any]]:
    """Build all workers. Operations that change nodes share no queue, thread, connection or event loop with backups.

    The queue for steps accepts every workflow, because version 0.1.0 started all of them there.
    """
    apart = NodeWiring(wiring.settings, wiring.chain, heads_elsewhere=wiring.heads_elsewhere, beside=wiring)
    stack.enter_context(inventory.keep_current(apart))
    stack.callback(apart.hosts.close)
    identity = build_worker_identity(wiring.settings, ours)
    heads = ChainHeads(wiring.journals.head)
    admit = AdmissionActivity(inventory, apart.remains.found).admit
    on_nodes, bulk = [*list_step_activities(apart), admit], [*list_stream_activities(wiring), admit]
    return [build_queue_workers(client, ours.names, identity, on_nodes, bulk, stack, heads, AdmissionInterceptor())]


def build_queue_workers(
    client: Client,
    names: ServerNames,
    identity: str,
    on_nodes: Activities,
    bulk: Activities,
    stack: AsyncExitStack,
    *more: Interceptor,
) -> WorkerGroup:
    """Build one worker for each queue. `more` are interceptors of those that run workflows."""
    steps = StepCounter()

    def made(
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
            max_concurrent_workflow_tasks=workflow_slots,
            max_cached_workflows=50,
            max_heartbeat_throttle_interval=timedelta(seconds=1),
            graceful_shutdown_timeout=GRACE,
            interceptors=[ErrorInterceptor(), *more, *([steps] if queue == names.steps_queue else [])],
            workflow_runner=WORKFLOW_SANDBOX,
        )

    operations = made(names.steps_queue, WORKFLOWS, WORKFLOW_SLOTS, on_nodes, STEP_SLOTS)
    asked_for = made(names.streams_queue, BACKUP_WORKFLOWS, BACKUP_WORKFLOW_SLOTS, bulk, STREAM_SLOTS)
    scheduled = made(
        names.scheduled_queue, (*BACKUP_WORKFLOWS, ScheduledBackup), BACKUP_WORKFLOW_SLOTS, bulk, STREAM_SLOTS
    )
    places = Worker(
        client,
        task_queue=names.places_queue,
        identity=identity,
        activities=[PreflightActivities(order_search_attributes, steps.is_busy).place],
        max_concurrent_activities=SCHEDULED_BACKUPS,
        max_heartbeat_throttle_interval=timedelta(seconds=BEAT_S),
        graceful_shutdown_timeout=GRACE,
        interceptors=[ErrorInterceptor()],
    )
    return WorkerGroup([OwnLoopWorker(operations, names.steps_queue), asked_for, scheduled, places])


@dataclass(eq=False)
class NodeWiring(Wiring):
    """The wiring for nodes. `beside` has the audit trails, because each may have only one writer in a process."""

    beside: Wiring = field(kw_only=True)

    @cached_property
    def journals(self) -> FileJournals:
        return self.beside.journals
