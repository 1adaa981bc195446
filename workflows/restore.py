"""Restore a cluster, from a snapshot, from a moment of the change log, or from the present data of one member."""

from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.advice import advise
    from quorate.engine.approved_plan import Step
    from quorate.engine.operation import OperationError, OperationRequest, OperationResult
    from quorate.engine.options import RestoreOptions
    from quorate.engine.plan import Plan
    from quorate.engine.runbook import Outcome
    from quorate.restore.data_locations import describe_data_locations
    from quorate.restore.moments import DISCARD_FOLD_STEP, FOLD_STEP
    from quorate.runbooks.restore import RUNBOOK
    from quorate.runbooks.restore_from_member import decode_snapshot_ref
    from workflows.planned_operation import PlannedOperation


@workflow.defn(name=RUNBOOK.name)
class Restore(PlannedOperation):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    def get_planning_s(self) -> float:
        """The plan of a moment reads the change log since the backup, as the fold does."""
        options = self.request.options
        has_moment = isinstance(options, RestoreOptions) and options.moment
        return FOLD_STEP.patience_s if has_moment else super().get_planning_s()

    async def plan_again(self, approved_plan: Plan) -> OperationError | None:
        """Look for the approved moment again, because `latest` may be another one after the wait."""
        if (source := approved_plan.chosen.moment) and isinstance(self.request.options, RestoreOptions):
            self.request = replace(self.request, options=self.request.options.pin_moment(source.moment))
        return await super().plan_again(approved_plan)

    def update_plan(self, plan: Plan, step: Step) -> Plan:
        """Once a member's data was taken, or a moment was folded, continue with that snapshot."""
        if step.key in {"take", FOLD_STEP.key}:
            (receipt,) = self.list_receipts(step.key)
            plan = self.plan = replace(plan, taken=decode_snapshot_ref(receipt.facts))
        return plan

    def build_result(self, plan: Plan, outcome: str, started_at: float) -> OperationResult:
        """Add what is left to do. After a restore from a member's data, that includes a new backup."""
        result = super().build_result(plan, outcome, started_at)
        if plan.chosen.moment:
            receipts = (*self.list_receipts(DISCARD_FOLD_STEP.key), *self.list_receipts(f"undo-{FOLD_STEP.key}"))
            leftovers = (each.facts["left"] for each in receipts if "left" in each.facts)
            findings = tuple(dict.fromkeys((*result.findings, *leftovers)))
            result = replace(result, moment=plan.chosen.moment.moment, findings=findings)
        if plan.chosen.shares[0].site and outcome == Outcome.UNDONE and result.error and not result.error.next:
            revision = ("--revision", str(result.moment.revision)) if result.moment else ()
            again = advise("plan restore", plan.chosen.cluster, "--snapshot", result.snapshot, *revision)
            return replace(result, error=replace(result.error, next=str(again)))
        if outcome != self.runbook.success:
            return result
        advice = str(advise("backup", plan.chosen.cluster)) if plan.taken and plan.chosen.source else ""
        if site := plan.chosen.shares[0].site:
            advice = str(advise("thaw" if site.stopped_controllers else "backup", plan.chosen.cluster))
        return replace(result, findings=(*result.findings, *plan.afterwards), next=advice)

    def describe_data_locations(self) -> tuple[str, ...]:
        """Describe none for blank machines whose undo keeps no data."""
        plan = self.plan
        if not (plan and plan.moves_data) or (plan.chosen.shares[0].site and not plan.get_step("stage").keeps):
            return ()
        return describe_data_locations(plan, self.all_steps)
