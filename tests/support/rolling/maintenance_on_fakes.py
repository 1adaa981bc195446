"""Maintaining in-memory machines, also as a schedule starts it: with everything that the step `backup` needs."""

from dataclasses import dataclass, replace
from typing import Any
from uuid import uuid4

from temporalio import workflow
from temporalio.client import WorkflowHandle
from temporalio.exceptions import ApplicationError

from activities.backup.scheduled_run import PreflightActivities
from quorate.admission.scheduled_runs import DueMaintenance, DueResult
from quorate.backup.request import BackupRequest
from quorate.backup_runbooks.backup import BackupResult
from tests.support.cluster.demo_cluster import inventory
from tests.support.daemon.queues import STEPS_QUEUE
from tests.support.operations_on_fakes import INVENTORY_ROOT, OperationsOnFakes
from worker.runtime.temporal_connection import order_search_attributes
from workflows.scheduled_runs import ScheduledMaintenance


@workflow.defn(name="backup", sandboxed=False)
class BackupByActor:
    """A backup that ends as its actor is called. Its cluster is so full that only a required one is taken."""

    @workflow.run
    async def run(self, request: BackupRequest) -> BackupResult:
        if not request.is_required:
            raise ApplicationError("the member is near its quota", type="near-quota", non_retryable=True)
        if request.actor == "failed":
            raise ApplicationError("the store is away", type="unreachable", non_retryable=True)
        return BackupResult(request.operation, request.actor, "demo/1", 41, 1, "", 1, "", findings=("it has shrunk",))


def backup_request(actor: str) -> BackupRequest:
    return BackupRequest("", "demo", (), inventory(INVENTORY_ROOT).stores["here"], actor)


@dataclass
class MaintenanceOnFakes(OperationsOnFakes):
    workflows: tuple[type, ...] = (BackupByActor, ScheduledMaintenance)

    def activities(self) -> list[Any]:
        return [*super().activities(), PreflightActivities(order_search_attributes).situation]

    async def start_due(
        self, *, overrides: tuple[str, ...] = ("not-worth-it",), backup: str = "verified"
    ) -> WorkflowHandle[Any, DueResult]:
        """Start what a schedule starts."""
        request = self.request("maintain", operation="", actor="schedule", confirmed=True, overrides=overrides)
        due = DueMaintenance(replace(request, backup=backup_request(backup)))
        return await self.client.start_workflow(
            ScheduledMaintenance.run, due, id=f"quorate/{uuid4()}/maintain.due", task_queue=STEPS_QUEUE
        )
