"""The course of every runbook that changes nodes: plan, wait for approval, carry out, compare, seal the record."""

import asyncio
from dataclasses import replace
from typing import Any

from temporalio import workflow
from temporalio.common import RetryPolicy
from temporalio.exceptions import ActivityError

with workflow.unsafe.imports_passed_through():
    from quorate.cluster.comparison.observations import Look
    from quorate.cluster.comparison.regressions import Announcement, Comparison
    from quorate.common.advice import advise
    from quorate.common.errors import NotApproved
    from quorate.common.released_strings import ADOPTED, encode_decision, encode_step_title
    from quorate.engine.approval import EmergencyOverride
    from quorate.engine.approved_plan import NO_SNAPSHOT
    from quorate.engine.before_and_after import LOOK_S, SETTLE_S, LookInput, list_announcements
    from quorate.engine.operation import (
        AdoptedOperation,
        OperationError,
        OperationRequest,
        OperationResult,
        StepRecord,
        encode_request,
    )
    from quorate.engine.operation_records import RecordFile, encode_plan, encode_result
    from quorate.engine.plan import Plan
    from quorate.engine.plan_differences import find_void_reason
    from quorate.restore.adopt import list_finished_steps
    from quorate.restore.durations import describe_unsent_objects, measure_restore
    from quorate.runbooks.row import Outcome
    from workflows import timeouts
    from workflows.child_operations import format_error
    from workflows.plan_execution import PlanExecution, build_operation_error


WAITS_OF_A_SURVEY = 4  # one after another: login, inspection, members, details
RECORD_BESIDE_PATCH = "without a quorum, the plan is recorded beside the first steps"


class PlannedOperation(PlanExecution):
    """A subclass names its `runbook`, declares `run`, and overrides what its runbook adds to the result."""

    @workflow.init
    def __init__(self, request: OperationRequest) -> None:
        super().__init__(
            operation=request.operation,
            cluster=request.cluster,
            actor=request.actor,
            approval_s=request.settings.approval.expires,
        )
        self.request = request
        self.is_taken_over = bool(request.adopted)
        self.comparison = BeforeAndAfter()
        self.store_refusal = ""  # why the store has not taken the plan
        self.plan_record: asyncio.Task[None] | None = None

    def use_request(self, request: OperationRequest) -> None:
        """Replace the request by the one that the daemon has admitted."""
        self.request = request

    @workflow.query(name="plan")
    def get_plan(self) -> Plan | None:
        """Return the plan for a daemon that has taken over, and so lacks its record."""
        return self.plan

    @property
    def all_steps(self) -> tuple[StepRecord, ...]:
        """The steps so far, with those that had ended before an adoption."""
        return (*(list_finished_steps(self.request.adopted) if self.request.adopted else ()), *self.steps)

    async def run(self, request: OperationRequest) -> OperationResult:
        """Plan, wait for approval, carry out the plan, and seal the record."""
        return await self.run_despite_cancel(self.run_and_seal(request))

    async def run_and_seal(self, request: OperationRequest) -> OperationResult:
        result = await self.plan_and_carry_out(request)
        await self.wait_for_plan_record()
        self.phase = "done"
        await self.decision_log.write_decisions()
        if self.plan and result.outcome != Outcome.REFUSED:
            result = await self.add_comparison(self.plan, result)
        # Their audit records have to be covered by the seal.
        await workflow.wait_condition(workflow.all_handlers_finished)
        name = f"outcome-{request.adopted.turn}.json" if request.adopted else "outcome.json"
        await self.write_record("ledger.seal", name, encode_result(result))
        await workflow.wait_condition(workflow.all_handlers_finished)
        return result

    async def plan_and_carry_out(self, request: OperationRequest) -> OperationResult:
        if request.adopted:
            return await self.continue_adopted(request.adopted)
        try:
            self.plan = plan = await self.make_plan()
        except ActivityError as error:
            return self.build_refusal(build_operation_error(request.cluster, error))
        record = self.write_record("ledger.write", "plan.json", encode_plan(plan))
        is_approved = (request.confirmed or request.approved) and plan.chosen.people == 1  # else approvers read it
        is_urgent = not (self.runbook.waits_for_look or plan.had_quorum)
        if is_urgent and is_approved and workflow.patched(RECORD_BESIDE_PATCH):
            self.plan_record = asyncio.create_task(record)  # a distant or silent store does not prolong the outage
        else:
            await record
        if plan.refusals:
            message = "; ".join(f"{gate.id}: {gate.evidence}" for gate in plan.refusals)
            return self.build_refusal(OperationError("refused", message, exit_code=4))
        confirmation = (plan.chosen.digest(), plan.chosen) if request.confirmed else (request.approved, request.shown)
        if refusal := await self.wait_for_approval(plan, *confirmation, self.build_emergency_override(plan)):
            return self.build_refusal(build_not_approved(refusal))
        if self.has_waited and (failure := await self.plan_again(plan)):
            return self.build_refusal(failure)
        if plan.had_quorum and self.runbook.waits_for_look:
            await self.comparison.wait_for_look()
        started_at = workflow.time()
        outcome = await self.run_steps(self.plan, self.plan.chosen.steps)
        await self.wait_for_plan_record()
        return self.build_result(self.plan, outcome, started_at)

    async def wait_for_plan_record(self) -> None:
        if self.plan_record:
            await self.plan_record

    async def add_comparison(self, plan: Plan, result: OperationResult) -> OperationResult:
        """Add what is worse than before. After an undo nothing may be, whatever the plan has announced."""
        self.title = encode_step_title("Compare the cluster with its earlier state")
        announcements = () if result.outcome == Outcome.UNDONE else tuple(list_announcements(plan))
        comparison = await self.comparison.look_and_compare(announcements, settle=result.outcome != Outcome.HELD)
        worse = comparison.worse
        if result.outcome == Outcome.HELD:  # the nodes stay barred, so nothing is mended by hand
            worse = tuple(replace(each, next=str(advise("adopt", plan.chosen.cluster))) for each in worse)
        return replace(result, worse=worse, starting=comparison.starting, not_compared=comparison.not_compared)

    async def continue_adopted(self, adopted: AdoptedOperation) -> OperationResult:
        """Continue an operation whose plan was approved when it started."""
        self.plan = adopted.plan
        self.decisions.append(encode_decision(ADOPTED, self.actor, step=adopted.step))
        await self.write_record("ledger.write", "plan.json", encode_plan(adopted.plan))
        started_at = workflow.time()
        return self.build_result(adopted.plan, await self.take_over(adopted.plan, adopted), started_at)

    def get_planning_s(self) -> float:
        """Return the time limit of one attempt to make the plan."""
        return 60

    async def make_plan(self) -> Plan:
        look = LookInput(self.request.cluster, self.request.settings, for_operation=self.request.operation)
        self.comparison.start_look(look)
        options = timeouts.build_step_options(self.get_planning_s() + WAITS_OF_A_SURVEY * self.request.timeout_s)
        plan: Plan = await workflow.execute_activity(
            f"plan.{self.runbook.name}", self.request, result_type=Plan, **options
        )
        return plan

    async def plan_again(self, approved_plan: Plan) -> OperationError | None:
        """Survey the cluster again after a wait for approval, and refuse if the approved plan no longer fits."""
        self.phase, self.title = "planning", encode_step_title("Inspect every node again")
        try:
            new_plan = await self.make_plan()
        except ActivityError as error:
            return build_operation_error(self.request.cluster, error)
        if refusal := find_void_reason(approved_plan, new_plan) or self.cancellation:
            return build_not_approved(refusal)
        self.plan = new_plan
        await self.write_record("ledger.write", "plan-again.json", encode_plan(new_plan))
        return None

    def build_emergency_override(self, plan: Plan) -> EmergencyOverride | None:
        """Return the emergency override of the request, with its incident and reason."""
        request, digest = self.request, self.compute_digest(plan)
        if not request.incident:
            return None
        return EmergencyOverride(
            request.operation, request.cluster, digest, request.actor, request.incident, request.reason
        )

    def build_result(self, plan: Plan, outcome: str, started_at: float) -> OperationResult:
        """Build the result. Runbooks share steps, so what a step has measured is reported for each of them."""
        receipts = {key: self.list_receipts(key) for key in self.answers}
        measurements = measure_restore(receipts)
        cancel_error = OperationError("cancelled", self.cancellation, exit_code=9) if self.cancelled_by else None
        leads_on = plan.leaves_fault and outcome == self.runbook.success
        return OperationResult(
            operation=plan.operation,
            outcome=outcome,
            snapshot=plan.snapshot.id,
            revision=plan.snapshot.revision,
            served_revision=measurements.served_revision if outcome == self.runbook.success else None,
            outage_s=measurements.outage_s if plan.had_quorum else None,
            api_outage_s=measurements.api_outage_s,
            duration_s=round(workflow.time() - started_at, 3),
            steps=tuple(self.steps),
            error=None if outcome == self.runbook.success else self.error or cancel_error,
            next=str(advise("inspect", plan.chosen.cluster)) if leads_on else "",
            cluster_id=measurements.cluster_id,
            previous_cluster_id=plan.chosen.cluster_id or plan.chosen.snapshot.cluster_id,
            previous_id_from_snapshot=bool(plan.chosen.snapshot.cluster_id and not plan.chosen.cluster_id),
            findings=(*measurements.findings, *describe_unsent_objects(receipts, self.store_refusal)),
            hints=measurements.hints,
            decisions=tuple(self.decisions),
            differences=measurements.differences,
            compared_revision=measurements.compared_revision,
            undiffered=measurements.undiffered,
            where=self.describe_data_locations() if outcome == Outcome.HELD or self.is_rolled_back else (),
            approved_at=self.approved_at,
        )

    def build_refusal(self, error: OperationError) -> OperationResult:
        """Build the result. It names the snapshot of the plan, or else the one that was asked for."""
        snapshot = self.plan.snapshot if self.plan else NO_SNAPSHOT
        return OperationResult(
            operation=self.request.operation,
            outcome=Outcome.REFUSED,
            snapshot=snapshot.id or encode_request(self.request).snapshot,
            revision=snapshot.revision,
            error=error,
            decisions=tuple(self.decisions),
        )

    async def write_record(self, verb: str, name: str, text: str) -> None:
        """Record and seal. An operation whose record is not written has not ended."""
        entry = RecordFile(self.request.operation, self.request.cluster, self.request.store, name, text)
        self.store_refusal = await workflow.execute_activity(verb, entry, **timeouts.build_record_options()) or ""


def build_not_approved(refusal: str) -> OperationError:
    return OperationError(NotApproved.kind, refusal, exit_code=NotApproved.exit_code)


# The look before an operation that changes nodes, and the comparison at its end. Neither can fail the operation.

PATCH = "compare-before-and-after"
COMPARISON_ATTEMPTS = 3


class BeforeAndAfter:
    """The look runs beside the planning, so that it is over when the first step begins."""

    def __init__(self) -> None:
        self.task: LookInput | None = None
        self.first_look: workflow.ActivityHandle[Look] | None = None

    def start_look(self, task: LookInput) -> None:
        """Start a look, which replaces an earlier one. It is not repeated: a later attempt would see the changes."""
        if workflow.patched(PATCH):
            self.task = task
            self.first_look = workflow.start_activity("comparison.look", task, result_type=Look, **build_options(1))
            # No result is read after a refusal; asyncio would log the error of such a task.
            self.first_look.add_done_callback(lambda look: look.cancelled() or look.exception())

    async def wait_for_look(self) -> None:
        if first_look := self.first_look:
            await workflow.wait_condition(first_look.done)

    async def look_and_compare(self, announced: tuple[Announcement, ...], *, settle: bool) -> Comparison:
        """Look again and compare. With `settle`, what seems worse gets some time to recover."""
        if self.task is None or self.first_look is None:
            return Comparison(not_compared=("no look from before the operation is known",))
        try:
            task = replace(self.task, before=await self.first_look, announced=announced, settle_s=SETTLE_S * settle)
            comparison: Comparison = await workflow.execute_activity(
                "comparison.compare", task, result_type=Comparison, **build_options(COMPARISON_ATTEMPTS)
            )
        except ActivityError as error:
            return Comparison(not_compared=(f"the look at the cluster has failed: {format_error(error)}",))
        return comparison


def build_options(attempts: int) -> dict[str, Any]:
    return {
        **timeouts.build_step_options(2 * LOOK_S + SETTLE_S),
        "retry_policy": RetryPolicy(maximum_attempts=attempts),
    }
