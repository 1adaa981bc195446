"""Create deleted objects again. Its steps read them from the backup themselves, so no object is in a payload."""

from dataclasses import fields, replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.common.advice import advise
    from quorate.engine.approval import EmergencyOverride
    from quorate.engine.approved_plan import ApprovedPlan, Step
    from quorate.engine.operation import OperationError, OperationRequest, OperationResult
    from quorate.engine.plan import Plan
    from quorate.engine.step_input import ClusterStepInput, NodeStepInput
    from quorate.engine.undeletion import UndeletedObjects
    from quorate.undelete.runbook import (
        COMPARE_STEP,
        CREATE_STEP,
        PAUSE_STEP,
        READING_S,
        RUNBOOK,
        WRITE_STEP,
        UndeleteStepInput,
        add_undeleted_objects,
        get_choice,
    )
    from workflows import timeouts
    from workflows.plan_execution import StepAnswer
    from workflows.planned_operation import PlannedOperation


@workflow.defn(name=RUNBOOK.name)
class Undelete(PlannedOperation):
    runbook = RUNBOOK
    approval_wait_s = 0.0

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    async def make_plan(self) -> Plan:
        """Plan with the time that reading a backup needs."""
        self.title = "Read the objects from the backup"
        options = timeouts.build_step_options(READING_S)
        plan: Plan = await workflow.execute_activity("plan.undelete", self.request, result_type=Plan, **options)
        return plan

    async def wait_for_approval(
        self, plan: Plan, confirmed_digest: str, shown_plan: ApprovedPlan | None, emergency: EmergencyOverride | None
    ) -> str:
        asked_at = workflow.time()
        refusal = await super().wait_for_approval(plan, confirmed_digest, shown_plan, emergency)
        self.approval_wait_s = workflow.time() - asked_at if self.has_waited else 0.0
        return refusal

    async def add_comparison(self, plan: Plan, result: OperationResult) -> OperationResult:  # noqa: ARG002
        """Compare nothing: the steps compare the objects, and the pods of the deletion would count as lost."""
        return result

    async def run_at_place(
        self, step_input: NodeStepInput | ClusterStepInput, verb: str, key: str, step: Step
    ) -> StepAnswer:
        assert self.plan
        assert self.plan.chosen.undeletion
        task = UndeleteStepInput(
            **{each.name: getattr(step_input, each.name) for each in fields(step_input)},
            request=replace(self.request, shown=None),
            undeletion=self.plan.chosen.undeletion,
            is_repeated=self.hold_count > 0,
            paused_at=sum(each.started + each.duration_s for each in self.list_receipts(PAUSE_STEP.key)),
        )
        return await super().run_at_place(task, verb, key, step)

    def build_result(self, plan: Plan, outcome: str, started_at: float) -> OperationResult:  # noqa: ARG002
        """Count the time of both plans too, which is most of an undelete. The wait for an approval is left out."""
        asked_at = workflow.info().workflow_start_time.timestamp() - get_choice(self.request).planning_s
        result = super().build_result(plan, outcome, asked_at + self.approval_wait_s)
        receipts = [each for step in (CREATE_STEP, WRITE_STEP, COMPARE_STEP) for each in self.list_receipts(step.key)]
        return add_undeleted_objects(result, plan, receipts)

    def build_refusal(self, error: OperationError) -> OperationResult:
        result = super().build_refusal(replace(error, next=error.next or str(advise("page", RUNBOOK.name))))
        return (
            add_undeleted_objects(result, self.plan, ())
            if self.plan
            else replace(result, undeleted=UndeletedObjects())
        )
