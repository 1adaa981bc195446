"""Restore a cluster, from a snapshot or from the present data of one member."""

from dataclasses import replace
from typing import ClassVar

from temporalio import workflow
from temporalio.exceptions import ActivityError

with workflow.unsafe.imports_passed_through():
    from quorate.engine.approval import EmergencyOverride
    from quorate.engine.approved_plan import Step
    from quorate.engine.before_and_after import LookInput, list_announcements
    from quorate.engine.operation import (
        AdoptedOperation,
        OperationError,
        OperationRequest,
        OperationResult,
        encode_request,
    )
    from quorate.engine.operation_records import RecordFile, encode_plan, encode_result
    from quorate.engine.plan import Plan
    from quorate.engine.plan_differences import find_void_reason
    from quorate.engine.runbook import Outcome
    from quorate.errors import NotApproved
    from quorate.restore.data_locations import describe_data_locations
    from quorate.restore.outage import measure_restore
    from quorate.runbooks.adopt import list_finished_steps
    from quorate.runbooks.restore import RUNBOOK
    from quorate.runbooks.restore_from_member import decode_snapshot_ref
    from workflows import timeouts
    from workflows.before_and_after import BeforeAndAfter
    from workflows.planned_operation import PlannedOperation, build_operation_error

WAITS_OF_A_SURVEY = 4  # one after another: login, inspection, members, details


@workflow.defn(name=RUNBOOK.name)
class Restore(PlannedOperation):
    runbook = RUNBOOK
    is_recovery: ClassVar[bool] = True  # its steps do not wait for the look at what works before them

    @workflow.init
    def __init__(self, request: OperationRequest) -> None:
        self.request = request
        self.walked = list_finished_steps(request.adopted) if request.adopted else ()
        self.begin(request.operation, request.actor)
        self.taken_over = bool(request.adopted)
        self.approval_s = request.settings.approval.expires
        self.comparison = BeforeAndAfter()

    def use_request(self, request: OperationRequest) -> None:
        """Replace the request by the one that the daemon has admitted."""
        self.request = request
        self.walked = list_finished_steps(request.adopted) if request.adopted else ()

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        """Plan, wait for approval, carry out the plan, and seal the record."""
        return await self.uncancelled(self.recorded(request))

    async def recorded(self, request: OperationRequest) -> OperationResult:
        result = await self.outcome(request)
        self.phase = "done"
        if self.plan and result.outcome != Outcome.REFUSED:
            result = await self.add_comparison(self.plan, result)
        # Their audit records have to be covered by the seal.
        await workflow.wait_condition(workflow.all_handlers_finished)
        name = f"outcome-{request.adopted.turn}.json" if request.adopted else "outcome.json"
        await self.call("ledger.seal", name, encode_result(result))
        await workflow.wait_condition(workflow.all_handlers_finished)
        return result

    async def outcome(self, request: OperationRequest) -> OperationResult:
        if request.adopted:
            return await self.adopted(request.adopted)
        try:
            self.plan = plan = await self.planned()
        except ActivityError as error:
            return self.refused("", 0, build_operation_error(request.cluster, error))
        await self.call("ledger.write", "plan.json", encode_plan(plan))
        snapshot = plan.chosen.snapshot
        if plan.refusals:
            said = "; ".join(f"{gate.id}: {gate.evidence}" for gate in plan.refusals)
            return self.refused(snapshot.id, snapshot.revision, OperationError("refused", said, exit_code=4))
        seen = (plan.chosen.digest(), plan.chosen) if request.confirmed else (request.approved, request.shown)
        if why_not := await self.approved(plan, *seen, self.glass(plan)):
            return self.refused(snapshot.id, snapshot.revision, build_not_approved(why_not))
        if self.waited and (trouble := await self.look_again(plan)):
            return self.refused(snapshot.id, snapshot.revision, trouble)
        if plan.had_quorum and not self.is_recovery:
            await self.comparison.wait_for_look()
        began = workflow.time()
        outcome = await self.carry_out(self.plan)
        return self.result(self.plan, outcome, began)

    async def add_comparison(self, plan: Plan, result: OperationResult) -> OperationResult:
        """Add what is worse than before. After an undo nothing may be, whatever the plan has announced."""
        self.title = "Compare with the state before"
        announced = () if result.outcome == Outcome.UNDONE else tuple(list_announcements(plan))
        found = await self.comparison.compare(announced, settle=result.outcome != Outcome.HELD)
        worse = found.worse
        if result.outcome == Outcome.HELD:  # the nodes stay barred, so nothing is mended by hand
            worse = tuple(replace(each, next=f"quorate adopt {plan.chosen.cluster}") for each in worse)
        return replace(result, worse=worse, starting=found.starting, not_compared=found.not_compared)

    async def adopted(self, adopted: AdoptedOperation) -> OperationResult:
        """Continue an operation whose plan was approved when it started."""
        self.plan = adopted.plan
        self.decisions.append(f"adopted at step {adopted.step} by {self.actor}")
        await self.call("ledger.write", "plan.json", encode_plan(adopted.plan))
        began = workflow.time()
        return self.result(adopted.plan, await self.take_over(adopted.plan, adopted), began)

    async def planned(self) -> Plan:
        self.comparison.start_look(LookInput(self.request.cluster, self.request.settings))
        options = timeouts.build_step_options(60 + WAITS_OF_A_SURVEY * self.request.timeout_s)
        plan: Plan = await workflow.execute_activity(
            f"plan.{self.runbook.name}", self.request, result_type=Plan, **options
        )
        return plan

    async def look_again(self, approved: Plan) -> OperationError | None:
        """Survey the cluster again after a wait for approval, and refuse if the approved plan no longer fits."""
        self.phase, self.title = "planning", "Look at every node again"
        try:
            now = await self.planned()
        except ActivityError as error:
            return build_operation_error(self.request.cluster, error)
        if why_not := find_void_reason(approved, now) or (f"cancelled by {self.cancelled}" if self.cancelled else ""):
            return build_not_approved(why_not)
        self.plan = now
        await self.call("ledger.write", "plan-again.json", encode_plan(now))
        return None

    def glass(self, plan: Plan) -> EmergencyOverride | None:
        """Return the emergency override of the request, with its incident and reason."""
        asked = self.request
        digest = plan.chosen.digest()
        broken = EmergencyOverride(asked.operation, asked.cluster, digest, asked.actor, asked.incident, asked.reason)
        return broken if asked.incident else None

    def learnt(self, plan: Plan, step: Step) -> Plan:
        """Once a member's data was taken, continue with that snapshot."""
        if step.key == "take":
            (answer,) = self.answers["take"]
            assert answer.receipt
            plan = self.plan = replace(plan, taken=decode_snapshot_ref(answer.receipt.facts))
        return plan

    def result(self, plan: Plan, outcome: str, began: float) -> OperationResult:
        receipts = {key: [a.receipt for a in answers if a.receipt] for key, answers in self.answers.items()}
        times = measure_restore(receipts)
        cancelled = (
            OperationError("cancelled", f"cancelled by {self.cancelled}", exit_code=9) if self.cancelled else None
        )
        return OperationResult(
            operation=plan.operation,
            outcome=outcome,
            snapshot=plan.snapshot.id,
            revision=plan.snapshot.revision,
            served_revision=times.served_revision if outcome == self.runbook.success else None,
            outage_s=times.outage_s if plan.had_quorum else None,
            api_outage_s=times.api_outage_s,
            duration_s=round(workflow.time() - began, 3),
            steps=tuple(self.steps),
            error=None if outcome == self.runbook.success else self.trouble or cancelled,
            cluster_id=times.cluster_id,
            previous_cluster_id=plan.chosen.cluster_id or plan.chosen.snapshot.cluster_id,
            previous_id_from_snapshot=bool(plan.chosen.snapshot.cluster_id and not plan.chosen.cluster_id),
            next=f"quorate backup {plan.chosen.cluster}" if plan.taken and outcome == Outcome.RESTORED else "",
            findings=(*times.findings, *(plan.afterwards if outcome == Outcome.RESTORED else ())),
            decisions=tuple(self.decisions),
            differences=times.differences,
            undiffered=times.undiffered,
            where=self.where() if outcome == Outcome.HELD or self.rolled_back else (),
            approved_at=self.approved_at,
        )

    def where(self) -> tuple[str, ...]:
        if self.plan is None or not self.plan.moves_data:
            return ()
        return describe_data_locations(self.plan, (*self.walked, *self.steps))

    def refused(self, snapshot: str, revision: int, trouble: OperationError) -> OperationResult:
        return OperationResult(
            operation=self.request.operation,
            outcome=Outcome.REFUSED,
            snapshot=snapshot or encode_request(self.request).snapshot,
            revision=revision,
            error=trouble,
            decisions=tuple(self.decisions),
        )

    async def call(self, verb: str, name: str, text: str) -> None:
        """Record and seal. An operation whose record is not written has not ended."""
        entry = RecordFile(self.request.operation, self.request.cluster, self.request.store, name, text)
        await workflow.execute_activity(verb, entry, **timeouts.build_record_options())


def build_not_approved(why_not: str) -> OperationError:
    return OperationError(NotApproved.kind, why_not, exit_code=NotApproved.exit_code)
