"""Start a maintenance that is due, as the command line would, and report its outcome."""

from dataclasses import replace

from temporalio import workflow
from temporalio.exceptions import ActivityError, ChildWorkflowError, WorkflowAlreadyStartedError

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import OperationResult
    from quorate.engine.operation_lock import Lock
    from quorate.runbooks.maintain import RUNBOOK
    from quorate.schedule.due_runs import (
        DUE_MAINTENANCE_WORKFLOW,
        FAILED_OUTCOME,
        SKIPPED_OUTCOME,
        DueMaintenance,
        DueResult,
        ScheduleSituation,
        build_due_maintenance_result,
        explain_late_maintenance,
    )
    from workflows import timeouts
    from workflows.child_operations import INDEPENDENT_CHILD, format_error, make_operation_id, start_child_operation

LOOK_S = 10.0


@workflow.defn(name=DUE_MAINTENANCE_WORKFLOW)
class ScheduledMaintenance:
    @workflow.run
    async def run(self, due: DueMaintenance) -> DueResult:
        """Start the maintenance, unless it is late or an operation has the cluster; then leave it to the next run.

        A backup that runs is no reason: the maintenance waits for it.
        """
        cluster = due.request.cluster
        if lateness := explain_late_maintenance(workflow.time() - workflow.info().start_time.timestamp()):
            return DueResult(cluster, SKIPPED_OUTCOME, reason=lateness)
        try:
            situation: ScheduleSituation = await workflow.execute_activity(
                "due.situation",
                cluster,
                result_type=ScheduleSituation,
                summary="Ask what runs",
                **timeouts.build_step_options(LOOK_S),
            )
        except ActivityError as error:
            reason = f"the running operations of the cluster are unknown: {format_error(error)}"
            return DueResult(cluster, FAILED_OUTCOME, reason=reason)
        if situation.holder:
            return DueResult(cluster, SKIPPED_OUTCOME, reason=f"{situation.holder} has claimed the cluster")
        operation = make_operation_id(RUNBOOK.name)
        request = replace(due.request, operation=operation)
        try:
            child = await start_child_operation(
                RUNBOOK.name,
                request,
                OperationResult,
                situation.attributes,
                due.version,
                INDEPENDENT_CHILD,
                Lock.NODES,
            )
            workflow.upsert_memo({"operation": operation})  # the memo can be read while no worker runs
            return build_due_maintenance_result(cluster, await child)
        except WorkflowAlreadyStartedError:
            return DueResult(cluster, SKIPPED_OUTCOME, reason="another operation has just started on the cluster")
        except ChildWorkflowError as error:
            if workflow.cancellation_reason() is not None:
                raise
            return DueResult(cluster, FAILED_OUTCOME, operation, reason=format_error(error))
