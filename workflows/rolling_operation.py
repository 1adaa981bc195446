"""Work on one member after another. It is planned, approved and carried out as a restore is, and takes backups."""

import asyncio
from dataclasses import replace
from datetime import timedelta

from temporalio import workflow
from temporalio.exceptions import ActivityError, ChildWorkflowError, WorkflowAlreadyStartedError

with workflow.unsafe.imports_passed_through():
    from quorate.converge import Receipt
    from quorate.engine.approved_plan import Step
    from quorate.engine.operation import OperationError, OperationResult, StepRecord
    from quorate.engine.options import MemberOptions
    from quorate.engine.plan import Plan
    from quorate.engine.step_input import ClusterStepInput, NodeStepInput
    from quorate.errors import Busy, Failed
    from quorate.runbooks.backup import BACKUP_WORKFLOW, BackupResult
    from quorate.runbooks.rolling_plan import BACKUP_STEP, LAST_BACKUP_STEP, narrow_backup
    from quorate.schedule.due_runs import ScheduleSituation
    from workflows import timeouts
    from workflows.child_operations import BOUND_CHILD, format_error, new_operation_id, start_child_operation
    from workflows.planned_operation import StepAnswer
    from workflows.restore import Restore

SITUATION_S = 10.0
OTHER_BACKUP = timedelta(seconds=10)  # until it is tried again beside a backup that runs already
OTHER_BACKUP_TRIES = 60


class RollingOperation(Restore):
    is_recovery = False
    remarks: tuple[str, ...] = ()  # findings that do not make the operation fail

    def is_needless(self, step: Step) -> bool:
        recent = step.key == BACKUP_STEP.key and bool(self.plan and self.plan.recent_backup)
        return step.verb == BACKUP_STEP.verb and (recent or self.request.backup is None)

    def skipped(self, step: Step) -> None:
        super().skipped(step)
        self.remarks = (*self.remarks, f"step {step.key} was skipped")

    def why_not_cancelled(self) -> str:
        if self.committed and self.phase != "done" and not self.taken_over:
            return "it is past its point of no return, so nothing is undone any more; it continues or is held"
        return super().why_not_cancelled()

    async def at_place(self, task: NodeStepInput | ClusterStepInput, verb: str, key: str, step: Step) -> StepAnswer:
        if verb != BACKUP_STEP.verb:
            return await super().at_place(task, verb, key, step)
        assert isinstance(task, ClusterStepInput)
        answer = await self.back_up(key, task)
        if answer.trouble and key == LAST_BACKUP_STEP.key:  # no reason to undo a change that was verified
            self.remarks = (*self.remarks, answer.trouble.message)
            return replace(answer, trouble=None)
        return answer

    async def back_up(self, key: str, task: ClusterStepInput) -> StepAnswer:
        """Run the usual backup as an operation of its own. Wait for one that runs already, then take another."""
        place, began = "cluster", workflow.time()
        self.show_step(StepRecord(key, place, "running", began))
        trouble = OperationError(Busy.kind, "another backup has not ended in time")
        for _ in range(OTHER_BACKUP_TRIES):
            try:
                ended = await self.run_backup(task)
            except WorkflowAlreadyStartedError:
                await asyncio.sleep(OTHER_BACKUP.total_seconds())
                continue
            except (ActivityError, ChildWorkflowError) as error:
                trouble = OperationError(Failed.kind, f"the backup failed: {format_error(error)}")
                break
            if ended.outcome != "suspect":
                self.show_step(StepRecord(key, place, "done", began, workflow.time() - began))
                return StepAnswer(place, Receipt(started=began, duration_s=workflow.time() - began))
            trouble = OperationError(Failed.kind, f"the backup does not count: {'; '.join(ended.findings)}")
            break
        self.show_step(StepRecord(key, place, "failed", began, workflow.time() - began))
        return StepAnswer(place, trouble=trouble)

    async def run_backup(self, task: ClusterStepInput) -> BackupResult:
        assert self.request.backup
        now: ScheduleSituation = await workflow.execute_activity(
            "due.situation",
            self.request.cluster,
            result_type=ScheduleSituation,
            **timeouts.build_step_options(SITUATION_S),
        )
        request = replace(narrow_backup(self.request.backup, task), operation=new_operation_id(BACKUP_WORKFLOW))
        version = str(workflow.memo_value("version", ""))
        return await (
            await start_child_operation(BACKUP_WORKFLOW, request, BackupResult, now.attributes, version, BOUND_CHILD)
        )

    def result(self, plan: Plan, outcome: str, began: float) -> OperationResult:
        member = self.request.options.member if isinstance(self.request.options, MemberOptions) else ""
        whole = replace(super().result(plan, outcome, began), member=member)
        if outcome != self.runbook.success:
            return whole
        return replace(whole, findings=(*whole.findings, *self.remarks, *plan.afterwards))
