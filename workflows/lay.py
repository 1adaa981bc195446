"""Restore files that a node has lost. It is planned, approved and carried out as a restore is."""

from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.engine.plan import Plan
    from quorate.engine.runbook import Outcome
    from quorate.runbooks.lay import RUNBOOK, format_next_command
    from quorate.text.step_titles import reword_step_title
    from workflows.restore import Restore


@workflow.defn(name=RUNBOOK.name)
class Lay(Restore):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    def result(self, plan: Plan, outcome: str, began: float) -> OperationResult:
        whole = super().result(plan, outcome, began)
        findings = whole.findings if outcome == Outcome.UNDONE else (*whole.findings, *self.unlike())
        member = plan.chosen.shares[0].member
        if outcome != self.runbook.success:
            return replace(whole, member=member, findings=findings)
        return replace(whole, member=member, findings=(*findings, *plan.afterwards), next=format_next_command(plan))

    def noted(self, note: str) -> tuple[str, ...]:
        """Add the files that differ from the bundle, because they may be why the control plane does not start."""
        return (*super().noted(note), *self.unlike())

    def unlike(self) -> tuple[str, ...]:
        """Return files that exist and differ from the bundle. Earlier steps and versions do not report any."""
        receipts = [answer.receipt for answer in self.answers.get("lay", ()) if answer.receipt]
        found = "; ".join(said for each in receipts if (said := each.facts.get("unlike")))
        return (f"not changed, although it differs from the bundle: {found}",) if found else ()

    def why_not_cancelled(self) -> str:
        if self.committed and self.phase != "done":
            return (
                f"the operation has reached the step {reword_step_title(self.title)!r}, so a cancel undoes nothing "
                "any more; the operation continues or is held"
            )
        return super().why_not_cancelled()
