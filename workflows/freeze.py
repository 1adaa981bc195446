"""Freeze a cluster. It is planned, approved and carried out as a restore is, but moves no data."""

from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.engine.plan import Plan
    from quorate.runbooks.freeze import RUNBOOK
    from workflows.restore import Restore


@workflow.defn(name=RUNBOOK.name)
class Freeze(Restore):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    def result(self, plan: Plan, outcome: str, began: float) -> OperationResult:
        """Return the result without findings about stopped services, because that is the purpose of a freeze."""
        whole = super().result(plan, outcome, began)
        if outcome != self.runbook.success:
            return whole
        # `inspect` ranks the ways to recover. A plan takes the newest backup, although a member may hold more.
        return replace(whole, findings=(), next=f"quorate inspect {plan.chosen.cluster}")
