"""The workflow that a backup schedule starts: it starts the backup and what is due after it, and reports the results.

The backup runs as an independent workflow: a timeout or termination of this one does not stop it.

The backup gets the same workflow id as one from the command line, and that id serves as a lock. The schedule cannot
use that id itself, because Temporal appends a time to it.
"""

import asyncio
from dataclasses import replace
from typing import Any

from temporalio import workflow
from temporalio.exceptions import ActivityError, ChildWorkflowError, WorkflowAlreadyStartedError
from temporalio.workflow import ChildWorkflowHandle

with workflow.unsafe.imports_passed_through():
    from quorate.backup.request import BackupRequest
    from quorate.runbooks.backup import BACKUP_WORKFLOW, BackupResult
    from quorate.runbooks.prove import PROVE_WORKFLOW, ProveRequest, ProveResult
    from quorate.runbooks.prune import PRUNE_WORKFLOW, PruneRequest, PruneResult
    from quorate.runbooks.verify import VERIFY_WORKFLOW, VerifyRequest, VerifyResult
    from quorate.schedule.due_runs import (
        BEGIN_SIGNAL,
        DUE_BACKUP_WORKFLOW,
        FAILED_OUTCOME,
        PLACE_ACTIVITY,
        SKIPPED_OUTCOME,
        DueBackup,
        DueResult,
        ScheduleSituation,
        add_due_findings,
        build_due_backup_result,
    )
    from workflows import timeouts
    from workflows.child_operations import INDEPENDENT_CHILD, format_error, make_operation_id, start_child_operation

Request = BackupRequest | VerifyRequest | ProveRequest | PruneRequest

LOOK_S = 10.0
PLACES_PATCH = "few scheduled backups at once"


@workflow.defn(name=DUE_BACKUP_WORKFLOW)
class ScheduledBackup:
    def __init__(self) -> None:
        self.situation: ScheduleSituation | None = None
        self.place: workflow.ActivityHandle[None] | None = None

    @workflow.run
    async def run(self, due: DueBackup) -> DueResult:
        """Run the backup and what follows it. Skip it if one runs already, or if an operation changes the nodes."""
        cluster = due.request.cluster
        try:
            situation = (
                await self.wait_for_place(cluster)
                if workflow.patched(PLACES_PATCH)
                else await self.read_situation(cluster)
            )
        except ActivityError as error:
            return DueResult(
                cluster,
                FAILED_OUTCOME,
                reason=f"the running operations of the cluster are unknown: {format_error(error)}",
            )
        if situation.why_not:
            return DueResult(cluster, SKIPPED_OUTCOME, reason=situation.why_not)
        backup = await self.run_backup(due, situation)
        await self.give_up_place()
        return add_due_findings(backup, await self.run_followups(due, situation))

    async def wait_for_place(self, cluster: str) -> ScheduleSituation:
        """Wait for a place among the backups that run at once, then return what runs on the cluster."""
        self.place = place = workflow.start_activity(
            PLACE_ACTIVITY,
            cluster,
            result_type=type(None),
            summary="Wait until few backups run",
            **timeouts.build_place_options(),
        )
        await workflow.wait_condition(lambda: self.situation is not None or place.done())
        if self.situation is None:
            await place
        assert self.situation
        return self.situation

    @workflow.signal(name=BEGIN_SIGNAL)
    def receive_place(self, situation: ScheduleSituation) -> None:
        self.situation = situation

    async def give_up_place(self) -> None:
        if self.place:
            self.place.cancel()
            await asyncio.gather(self.place, return_exceptions=True)

    async def run_backup(self, due: DueBackup, situation: ScheduleSituation) -> DueResult:
        cluster, operation = due.request.cluster, make_operation_id(BACKUP_WORKFLOW)
        try:
            backup = await self.start_child(
                BACKUP_WORKFLOW, due, situation, replace(due.request, operation=operation), BackupResult
            )
            workflow.upsert_memo({"operation": operation})  # readable without a worker
            return build_due_backup_result(cluster, await backup)
        except WorkflowAlreadyStartedError:
            return DueResult(cluster, SKIPPED_OUTCOME, reason="another backup has just started")
        except ChildWorkflowError as error:
            if workflow.cancellation_reason() is not None:
                raise
            return DueResult(cluster, FAILED_OUTCOME, operation, reason=format_error(error))

    async def run_followups(self, due: DueBackup, situation: ScheduleSituation) -> tuple[str, ...]:
        """Run verification, proof and retention in this order. A failure becomes a finding and stops none of them."""
        findings: list[str] = []
        for request in due.verify:
            findings += await self.run_followup(VERIFY_WORKFLOW, due, situation, request, VerifyResult)
        for proof in due.prove:
            findings += await self.run_followup(PROVE_WORKFLOW, due, situation, proof, ProveResult)
        for pruning in due.prune:
            findings += await self.run_followup(PRUNE_WORKFLOW, due, situation, pruning, PruneResult)
        return tuple(findings)

    async def run_followup(
        self, kind: str, due: DueBackup, situation: ScheduleSituation, request: Request, result_type: type[Any]
    ) -> list[str]:
        operation = make_operation_id(kind)
        try:
            result = await (
                await self.start_child(kind, due, situation, replace(request, operation=operation), result_type)
            )
        except WorkflowAlreadyStartedError:
            return []  # the same kind of operation runs already
        except ChildWorkflowError as error:
            if workflow.cancellation_reason() is not None:
                raise
            return [f"{operation}: {format_error(error)}"]
        return [f"{operation}: {each}" for each in result.findings]

    async def read_situation(self, cluster: str) -> ScheduleSituation:
        situation: ScheduleSituation = await workflow.execute_activity(
            "due.situation",
            cluster,
            result_type=ScheduleSituation,
            summary="Ask what runs",
            **timeouts.build_step_options(LOOK_S),
        )
        return situation

    async def start_child[T](
        self, kind: str, due: DueBackup, situation: ScheduleSituation, request: Request, result_type: type[T]
    ) -> ChildWorkflowHandle[Any, T]:
        return await start_child_operation(
            kind, request, result_type, situation.attributes, due.version, INDEPENDENT_CHILD
        )
