"""Give objects or keys a former version. The step reads the versions itself, so no value is in a payload."""

from dataclasses import fields, replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.approved_plan import Step
    from quorate.engine.operation import OperationError, OperationRequest, OperationResult
    from quorate.engine.plan import Plan
    from quorate.engine.step_input import ClusterStepInput, NodeStepInput
    from quorate.undelete.revert import RUNBOOK, WRITE_STEP, RevertStepInput, add_reverted_items
    from workflows import timeouts
    from workflows.plan_execution import StepAnswer
    from workflows.planned_operation import PlannedOperation


@workflow.defn(name=RUNBOOK.name)
class Revert(PlannedOperation):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    async def make_plan(self) -> Plan:
        """Plan without a look at the nodes."""
        self.title = "Check the request"
        options = timeouts.build_step_options(self.get_planning_s())
        plan: Plan = await workflow.execute_activity("plan.revert", self.request, result_type=Plan, **options)
        return plan

    async def add_comparison(self, plan: Plan, result: OperationResult) -> OperationResult:  # noqa: ARG002
        """Compare nothing: no node is changed, and the pods of a rollout would count as lost."""
        return result

    async def run_at_place(
        self, step_input: NodeStepInput | ClusterStepInput, verb: str, key: str, step: Step
    ) -> StepAnswer:
        values = {each.name: getattr(step_input, each.name) for each in fields(step_input)}
        return await super().run_at_place(
            RevertStepInput(**values, request=replace(self.request, shown=None)), verb, key, step
        )

    def build_result(self, plan: Plan, outcome: str, started_at: float) -> OperationResult:
        return add_reverted_items(super().build_result(plan, outcome, started_at), self.list_receipts(WRITE_STEP.key))

    def build_refusal(self, error: OperationError) -> OperationResult:
        return add_reverted_items(super().build_refusal(error), ())
