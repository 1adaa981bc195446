"""Replace a member while the others serve."""

from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.engine.plan import Plan
    from quorate.restore.replace_member import RUNBOOK
    from quorate.restore.undo import describe_data_locations
    from workflows.planned_operation import PlannedOperation


@workflow.defn(name=RUNBOOK.name)
class ReplaceMember(PlannedOperation):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    def build_result(self, plan: Plan, outcome: str, started_at: float) -> OperationResult:
        result = super().build_result(plan, outcome, started_at)
        assert plan.chosen.replaced
        return replace(
            result,
            member=plan.chosen.replaced.member,
            findings=(*result.findings, *(plan.afterwards if outcome == self.runbook.success else ())),
        )

    def find_cancel_refusal(self) -> str:
        if self.is_committed and self.phase != "done":
            return "the member was removed, so nothing is undone any more; the operation continues or is held"
        return super().find_cancel_refusal()

    def describe_data_locations(self) -> tuple[str, ...]:
        """Return the data locations of the replaced member."""
        if self.plan is None or self.plan.chosen.replaced is None:
            return ()
        chosen = self.plan.chosen
        node_plans = tuple(
            each for each in chosen.shares if chosen.replaced and each.member == chosen.replaced.member
        )
        return describe_data_locations(replace(self.plan, chosen=replace(chosen, shares=node_plans)), self.all_steps)
