"""Rotate certificates. It is planned, approved and carried out as a restore is, but restarts nothing."""

from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.engine.plan import Plan
    from quorate.runbooks.rotate_certificates import RUNBOOK
    from workflows.restore import Restore


@workflow.defn(name=RUNBOOK.name)
class RotateCertificates(Restore):
    runbook = RUNBOOK
    is_recovery = False

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    def result(self, plan: Plan, outcome: str, began: float) -> OperationResult:
        """Add Quorate's own certificates that could not be renewed, and what the plan leaves to a person."""
        whole = super().result(plan, outcome, began)
        receipts = [answer.receipt for answer in self.answers.get("own", ()) if answer.receipt]
        left = tuple(said for each in receipts if (said := each.facts.get("left")))
        findings = (*whole.findings, *left, *plan.afterwards)
        return replace(whole, findings=findings) if outcome == self.runbook.success else whole
