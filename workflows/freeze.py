"""Freeze a cluster. It moves no data."""

from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.common.advice import advise
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.engine.plan import Plan
    from quorate.restore.freeze import RUNBOOK
    from workflows.planned_operation import PlannedOperation


@workflow.defn(name=RUNBOOK.name)
class Freeze(PlannedOperation):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    def build_result(self, plan: Plan, outcome: str, started_at: float) -> OperationResult:
        """Return the result without findings about stopped services, because that is the purpose of a freeze."""
        result = super().build_result(plan, outcome, started_at)
        if outcome != self.runbook.success:
            return result
        # `inspect` ranks the ways to recover. A plan takes the newest backup, although a member may hold more.
        return replace(result, findings=(), next=str(advise("inspect", plan.chosen.cluster)))
