"""Restore a cluster, from a snapshot or from the present data of one member."""

from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.advice import advise
    from quorate.engine.approved_plan import Step
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.engine.plan import Plan
    from quorate.restore.data_locations import describe_data_locations
    from quorate.runbooks.restore import RUNBOOK
    from quorate.runbooks.restore_from_member import decode_snapshot_ref
    from workflows.planned_operation import PlannedOperation


@workflow.defn(name=RUNBOOK.name)
class Restore(PlannedOperation):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    def update_plan(self, plan: Plan, step: Step) -> Plan:
        """Once a member's data was taken, continue with that snapshot."""
        if step.key == "take":
            (receipt,) = self.list_receipts("take")
            plan = self.plan = replace(plan, taken=decode_snapshot_ref(receipt.facts))
        return plan

    def build_result(self, plan: Plan, outcome: str, started_at: float) -> OperationResult:
        """Add what is left to do. After a restore from a member's data, that includes a new backup."""
        result = super().build_result(plan, outcome, started_at)
        if outcome != self.runbook.success:
            return result
        advice = str(advise("backup", plan.chosen.cluster)) if plan.taken else ""
        return replace(result, findings=(*result.findings, *plan.afterwards), next=advice)

    def describe_data_locations(self) -> tuple[str, ...]:
        return describe_data_locations(self.plan, self.all_steps) if self.plan and self.plan.moves_data else ()
