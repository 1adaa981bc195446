"""Replace a member while the others serve. It is planned, approved and carried out as a restore is."""

from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.engine.plan import Plan
    from quorate.restore.data_locations import describe_data_locations
    from quorate.runbooks.replace_member import RUNBOOK
    from workflows.restore import Restore


@workflow.defn(name=RUNBOOK.name)
class ReplaceMember(Restore):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    def result(self, plan: Plan, outcome: str, began: float) -> OperationResult:
        whole = super().result(plan, outcome, began)
        assert plan.chosen.replaced
        return replace(
            whole,
            member=plan.chosen.replaced.member,
            findings=(*whole.findings, *(plan.afterwards if outcome == self.runbook.success else ())),
        )

    def why_not_cancelled(self) -> str:
        if self.committed and self.phase != "done":
            return "the member was removed, so nothing is undone any more; the operation continues or is held"
        return super().why_not_cancelled()

    def where(self) -> tuple[str, ...]:
        """Return the data locations of the replaced member."""
        if self.plan is None or self.plan.chosen.replaced is None:
            return ()
        chosen = self.plan.chosen
        mine = tuple(each for each in chosen.shares if chosen.replaced and each.member == chosen.replaced.member)
        return describe_data_locations(
            replace(self.plan, chosen=replace(chosen, shares=mine)), (*self.walked, *self.steps)
        )
