"""Rotate certificates. It restarts nothing."""

from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.engine.plan import Plan
    from quorate.engine.step_results import Leftover
    from quorate.rolling.rotate_certificates import RUNBOOK
    from workflows.planned_operation import PlannedOperation


@workflow.defn(name=RUNBOOK.name)
class RotateCertificates(PlannedOperation):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    def build_result(self, plan: Plan, outcome: str, started_at: float) -> OperationResult:
        """Add Quorate's own certificates that could not be renewed, and what the plan leaves to a person."""
        result = super().build_result(plan, outcome, started_at)
        receipts = self.list_receipts("own")
        leftovers = tuple(each.left for each in Leftover.read_each(receipts) if each.left)
        findings = (*result.findings, *leftovers, *plan.afterwards)
        return replace(result, findings=findings) if outcome == self.runbook.success else result
