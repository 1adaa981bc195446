"""Restore files that a node has lost."""

from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.common.released_strings import reword_step_title
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.engine.plan import Plan
    from quorate.engine.step_results import LaidFiles
    from quorate.restore.lay import RUNBOOK, advise_after_lay
    from quorate.runbooks.row import Outcome
    from workflows.planned_operation import PlannedOperation


@workflow.defn(name=RUNBOOK.name)
class Lay(PlannedOperation):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    def build_result(self, plan: Plan, outcome: str, started_at: float) -> OperationResult:
        result = super().build_result(plan, outcome, started_at)
        findings = (
            result.findings if outcome == Outcome.UNDONE else (*result.findings, *self.describe_differing_files())
        )
        member = plan.chosen.shares[0].member
        if outcome != self.runbook.success:
            return replace(result, member=member, findings=findings)
        return replace(
            result,
            member=member,
            findings=(*findings, *plan.changes, *plan.afterwards),
            next=str(advise_after_lay(plan)),
        )

    def list_hold_notes(self, note: str) -> tuple[str, ...]:
        """Add the files that differ from the bundle, because they may be why the control plane does not start."""
        return (*super().list_hold_notes(note), *self.describe_differing_files())

    def describe_differing_files(self) -> tuple[str, ...]:
        """Return files that exist and differ from the bundle. Earlier steps and versions do not report any."""
        receipts = self.list_receipts("lay")
        files = "; ".join(each.unlike for each in LaidFiles.read_each(receipts) if each.unlike)
        return (f"not changed, although it differs from the bundle: {files}",) if files else ()

    def find_cancel_refusal(self) -> str:
        if self.is_committed and self.phase != "done":
            return (
                f"the operation has reached the step {reword_step_title(self.title)!r}, so a cancel undoes nothing "
                "any more; the operation continues or is held"
            )
        return super().find_cancel_refusal()
