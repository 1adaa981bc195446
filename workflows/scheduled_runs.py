"""The workflows that schedules start. Each asks what runs on the cluster, starts an operation, and reports on it.

The operation runs as an independent workflow: a timeout or termination of the scheduled run does not stop it.

The operation gets the same workflow id as one from the command line, and that id serves as a lock. The schedule
cannot use that id itself, because Temporal appends a time to it.
"""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

from temporalio import workflow
from temporalio.exceptions import ActivityError, ChildWorkflowError, WorkflowAlreadyStartedError

with workflow.unsafe.imports_passed_through():
    from quorate.admission.scheduled_runs import (
        BEGIN_SIGNAL,
        DUE_BACKUP_WORKFLOW,
        DUE_DRILL_WORKFLOW,
        DUE_MAINTENANCE_WORKFLOW,
        FAILED_OUTCOME,
        PLACE_ACTIVITY,
        SKIPPED_OUTCOME,
        DueBackup,
        DueDrill,
        DueMaintenance,
        DueResult,
        ScheduleSituation,
        add_due_findings,
        build_due_backup_result,
        build_due_drill_result,
        build_due_maintenance_result,
        explain_late_maintenance,
    )
    from quorate.backup_runbooks.backup import BACKUP_WORKFLOW, BackupResult
    from quorate.backup_runbooks.prune import PRUNE_WORKFLOW, PruneRequest, PruneResult
    from quorate.backup_runbooks.verify import VERIFY_WORKFLOW, VerifyRequest, VerifyResult
    from quorate.drill.prove import PROVE_WORKFLOW, ProveRequest, ProveResult
    from quorate.drill.runbook import DRILL_WORKFLOW, DrillResult
    from quorate.engine.operation import OperationResult
    from quorate.rolling import maintain
    from workflows import timeouts
    from workflows.child_operations import INDEPENDENT_CHILD, format_error, make_operation_id, start_child_operation

LOOK_S = 10.0
PLACES_PATCH = "few scheduled backups at once"


class ScheduledRun[Due: (DueBackup, DueDrill, DueMaintenance)]:
    """The course of every scheduled run."""

    async def run_if_free(self, due: Due) -> DueResult:
        """Run what is due, unless other work on the cluster is a reason to leave it to the next run."""
        cluster = due.request.cluster
        try:
            situation = await self.read_situation(cluster)
        except ActivityError as error:
            reason = f"the running operations of the cluster are unknown: {format_error(error)}"
            return DueResult(cluster, FAILED_OUTCOME, reason=reason)
        if reason := self.find_skip_reason(due, situation):
            return DueResult(cluster, SKIPPED_OUTCOME, reason=reason)
        return await self.run_due(due, situation)

    async def read_situation(self, cluster: str) -> ScheduleSituation:
        situation: ScheduleSituation = await workflow.execute_activity(
            "due.situation",
            cluster,
            result_type=ScheduleSituation,
            summary="Ask what runs",
            **timeouts.build_step_options(LOOK_S),
        )
        return situation

    def find_skip_reason(self, due: Due, situation: ScheduleSituation) -> str:
        raise NotImplementedError

    async def run_due(self, due: Due, situation: ScheduleSituation) -> DueResult:
        raise NotImplementedError

    async def run_operation[T](
        self,
        kind: str,
        due: Due,
        situation: ScheduleSituation,
        result_type: type[T],
        build_result: Callable[[T], DueResult],
        *,
        busy_reason: str,
    ) -> DueResult:
        """Start the operation and wait for it. The run is skipped with `busy_reason` if its lock is taken."""
        cluster, operation = due.request.cluster, make_operation_id(kind)
        request = replace(due.request, operation=operation)
        try:
            child = await start_child_operation(
                kind, request, result_type, situation.attributes, due.version, INDEPENDENT_CHILD
            )
            workflow.upsert_memo({"operation": operation})  # the memo can be read while no worker runs
            return build_result(await child)
        except WorkflowAlreadyStartedError:
            return DueResult(cluster, SKIPPED_OUTCOME, reason=busy_reason)
        except ChildWorkflowError as error:
            if workflow.cancellation_reason() is not None:
                raise
            return DueResult(cluster, FAILED_OUTCOME, operation, reason=format_error(error))


@workflow.defn(name=DUE_BACKUP_WORKFLOW)
class ScheduledBackup(ScheduledRun[DueBackup]):
    def __init__(self) -> None:
        self.situation: ScheduleSituation | None = None
        self.place: workflow.ActivityHandle[None] | None = None

    @workflow.run
    async def run(self, due: DueBackup) -> DueResult:
        """Run the backup and what follows it. Skip it if one runs already, or if an operation changes the nodes."""
        return await self.run_if_free(due)

    async def read_situation(self, cluster: str) -> ScheduleSituation:
        """Wait for a place among the backups that run at once, then return what runs on the cluster."""
        if not workflow.patched(PLACES_PATCH):
            return await super().read_situation(cluster)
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

    def find_skip_reason(self, _: DueBackup, situation: ScheduleSituation) -> str:
        return situation.why_not

    async def run_due(self, due: DueBackup, situation: ScheduleSituation) -> DueResult:
        build_result = partial(build_due_backup_result, due.request.cluster)
        backup = await self.run_operation(
            BACKUP_WORKFLOW, due, situation, BackupResult, build_result, busy_reason="another backup has just started"
        )
        if self.place:  # the follow-ups need no place
            self.place.cancel()
            await asyncio.gather(self.place, return_exceptions=True)
        return add_due_findings(backup, await self.run_followups(due, situation))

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
        self,
        kind: str,
        due: DueBackup,
        situation: ScheduleSituation,
        request: VerifyRequest | ProveRequest | PruneRequest,
        result_type: type[Any],
    ) -> list[str]:
        request = replace(request, operation=make_operation_id(kind))
        try:
            child = await start_child_operation(
                kind, request, result_type, situation.attributes, due.version, INDEPENDENT_CHILD
            )
            result = await child
        except WorkflowAlreadyStartedError:
            return []  # the same kind of operation runs already
        except ChildWorkflowError as error:
            if workflow.cancellation_reason() is not None:
                raise
            return [f"{request.operation}: {format_error(error)}"]
        return [f"{request.operation}: {each}" for each in result.findings]


@workflow.defn(name=DUE_DRILL_WORKFLOW)
class ScheduledDrill(ScheduledRun[DueDrill]):
    @workflow.run
    async def run(self, due: DueDrill) -> DueResult:
        """Start the drill. Skip one with faults if an operation has the cluster, or if a backup runs."""
        return await self.run_if_free(due)

    def find_skip_reason(self, due: DueDrill, situation: ScheduleSituation) -> str:
        return situation.why_not if due.request.scenario.faults else ""

    async def run_due(self, due: DueDrill, situation: ScheduleSituation) -> DueResult:
        reason = "another drill runs on the cluster"
        return await self.run_operation(
            DRILL_WORKFLOW, due, situation, DrillResult, build_due_drill_result, busy_reason=reason
        )


@workflow.defn(name=DUE_MAINTENANCE_WORKFLOW)
class ScheduledMaintenance(ScheduledRun[DueMaintenance]):
    @workflow.run
    async def run(self, due: DueMaintenance) -> DueResult:
        """Start the maintenance. Skip it if it is late, or if an operation has the cluster."""
        if lateness := explain_late_maintenance(workflow.time() - workflow.info().start_time.timestamp()):
            return DueResult(due.request.cluster, SKIPPED_OUTCOME, reason=lateness)
        return await self.run_if_free(due)

    def find_skip_reason(self, _: DueMaintenance, situation: ScheduleSituation) -> str:
        """A backup that runs is no reason: the maintenance waits for it."""
        return f"{situation.holder} has claimed the cluster" if situation.holder else ""

    async def run_due(self, due: DueMaintenance, situation: ScheduleSituation) -> DueResult:
        build_result = partial(build_due_maintenance_result, due.request.cluster)
        reason = "another operation has just started on the cluster"
        return await self.run_operation(
            maintain.RUNBOOK.name, due, situation, OperationResult, build_result, busy_reason=reason
        )
