"""Work on one member after another. It takes backups."""

import asyncio
from dataclasses import replace
from datetime import timedelta

from temporalio import workflow
from temporalio.exceptions import ActivityError, ChildWorkflowError, WorkflowAlreadyStartedError

with workflow.unsafe.imports_passed_through():
    from quorate.admission.scheduled_runs import ScheduleSituation
    from quorate.backup_runbooks.backup import BACKUP_WORKFLOW, BackupResult
    from quorate.common.converge import Receipt
    from quorate.common.errors import Busy, Failed
    from quorate.engine.approved_plan import Step
    from quorate.engine.operation import OperationError, OperationResult, StepRecord
    from quorate.engine.options import MemberOptions
    from quorate.engine.plan import Plan
    from quorate.engine.step_input import ClusterStepInput, NodeStepInput
    from quorate.rolling.rolling_plan import BACKUP_STEP, LAST_BACKUP_STEP, narrow_backup
    from workflows import timeouts
    from workflows.child_operations import BOUND_CHILD, format_error, make_operation_id, start_child_operation
    from workflows.plan_execution import StepAnswer
    from workflows.planned_operation import PlannedOperation

OTHER_BACKUP = timedelta(seconds=10)  # until it is tried again beside a backup that runs already
OTHER_BACKUP_TRIES = 60


class RollingOperation(PlannedOperation):
    remarks: tuple[str, ...] = ()  # findings that do not make the operation fail

    def is_needless(self, step: Step) -> bool:
        has_recent_backup = step.key == BACKUP_STEP.key and bool(self.plan and self.plan.recent_backup)
        return step.verb == BACKUP_STEP.verb and (has_recent_backup or self.request.backup is None)

    def mark_skipped(self, step: Step) -> None:
        super().mark_skipped(step)
        self.remarks = (*self.remarks, f"step {step.key} was skipped")

    def find_cancel_refusal(self) -> str:
        if self.is_committed and self.phase != "done" and not self.is_taken_over:
            return "it is past its point of no return, so nothing is undone any more; it continues or is held"
        return super().find_cancel_refusal()

    async def run_at_place(
        self, step_input: NodeStepInput | ClusterStepInput, verb: str, key: str, step: Step
    ) -> StepAnswer:
        if verb != BACKUP_STEP.verb:
            return await super().run_at_place(step_input, verb, key, step)
        assert isinstance(step_input, ClusterStepInput)
        answer = await self.run_backup_step(key, step_input)
        if answer.error and key == LAST_BACKUP_STEP.key:  # no reason to undo a change that was verified
            self.remarks = (*self.remarks, answer.error.message)
            return replace(answer, error=None)
        return answer

    async def run_backup_step(self, key: str, step_input: ClusterStepInput) -> StepAnswer:
        """Run the usual backup as an operation of its own. Wait for one that runs already, then take another."""
        place, started_at = "cluster", workflow.time()
        self.show_step(StepRecord(key, place, "running", started_at))
        failure = OperationError(Busy.kind, "another backup has not ended in time")
        for _ in range(OTHER_BACKUP_TRIES):
            try:
                result = await self.run_backup(step_input)
            except WorkflowAlreadyStartedError:
                await asyncio.sleep(OTHER_BACKUP.total_seconds())
                continue
            except (ActivityError, ChildWorkflowError) as error:
                failure = OperationError(Failed.kind, f"the backup failed: {format_error(error)}")
                break
            if result.outcome != "suspect":
                self.show_step(StepRecord(key, place, "done", started_at, workflow.time() - started_at))
                return StepAnswer(place, Receipt(started=started_at, duration_s=workflow.time() - started_at))
            failure = OperationError(Failed.kind, f"the backup does not count: {'; '.join(result.findings)}")
            break
        self.show_step(StepRecord(key, place, "failed", started_at, workflow.time() - started_at))
        return StepAnswer(place, error=failure)

    async def run_backup(self, step_input: ClusterStepInput) -> BackupResult:
        assert self.request.backup
        situation: ScheduleSituation = await workflow.execute_activity(
            "due.situation",
            self.request.cluster,
            result_type=ScheduleSituation,
            **timeouts.build_step_options(timeouts.SITUATION_S),
        )
        request = replace(
            narrow_backup(self.request.backup, step_input),
            operation=make_operation_id(BACKUP_WORKFLOW),
            is_required=True,
        )
        version = str(workflow.memo_value("version", ""))
        return await (
            await start_child_operation(
                BACKUP_WORKFLOW, request, BackupResult, situation.attributes, version, BOUND_CHILD
            )
        )

    def build_result(self, plan: Plan, outcome: str, started_at: float) -> OperationResult:
        member = self.request.options.member if isinstance(self.request.options, MemberOptions) else ""
        result = replace(super().build_result(plan, outcome, started_at), member=member)
        if outcome != self.runbook.success:
            return result
        return replace(result, findings=(*result.findings, *self.remarks, *plan.afterwards))
