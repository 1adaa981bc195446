"""Start a drill that is due, under its fixed workflow id, and report its outcome."""

from dataclasses import replace

from temporalio import workflow
from temporalio.exceptions import ActivityError, ChildWorkflowError, WorkflowAlreadyStartedError

with workflow.unsafe.imports_passed_through():
    from quorate.runbooks.drill import DRILL_WORKFLOW, DrillResult
    from quorate.schedule.due_runs import (
        DUE_DRILL_WORKFLOW,
        FAILED_OUTCOME,
        SKIPPED_OUTCOME,
        DueDrill,
        DueResult,
        ScheduleSituation,
        build_due_drill_result,
    )
    from workflows import timeouts
    from workflows.child_operations import INDEPENDENT_CHILD, format_error, make_operation_id, start_child_operation

LOOK_S = 10.0


@workflow.defn(name=DUE_DRILL_WORKFLOW)
class ScheduledDrill:
    @workflow.run
    async def run(self, due: DueDrill) -> DueResult:
        """Start the drill, unless an operation has the cluster or a backup runs; then leave it to the next run."""
        cluster = due.request.cluster
        try:
            situation: ScheduleSituation = await workflow.execute_activity(
                "due.situation",
                cluster,
                result_type=ScheduleSituation,
                summary="Ask what runs",
                **timeouts.build_step_options(LOOK_S),
            )
        except ActivityError as error:
            return DueResult(
                cluster,
                FAILED_OUTCOME,
                reason=f"the running operations of the cluster are unknown: {format_error(error)}",
            )
        if situation.why_not and due.request.scenario.faults:
            return DueResult(cluster, SKIPPED_OUTCOME, reason=situation.why_not)
        operation = make_operation_id(DRILL_WORKFLOW)
        request = replace(due.request, operation=operation)
        try:
            child = await start_child_operation(
                DRILL_WORKFLOW, request, DrillResult, situation.attributes, due.version, INDEPENDENT_CHILD
            )
            workflow.upsert_memo({"operation": operation})  # the memo can be read while no worker runs
            return build_due_drill_result(await child)
        except WorkflowAlreadyStartedError:
            return DueResult(cluster, SKIPPED_OUTCOME, reason="another drill runs on the cluster")
        except ChildWorkflowError as error:
            if workflow.cancellation_reason() is not None:
                raise
            return DueResult(cluster, FAILED_OUTCOME, operation, reason=format_error(error))
