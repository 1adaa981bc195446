"""Carry out any plan, and answer the people who steer it: approvals, steps, holds, the undo and a cancel.

The plan defines the steps, the point of no return and the undo; this module follows it.
"""

import asyncio
from collections.abc import Coroutine
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Any, ClassVar

from temporalio import workflow
from temporalio.exceptions import ActivityError, ApplicationError, FailureError, is_cancelled_exception

with workflow.unsafe.imports_passed_through():
    from quorate.common.converge import Receipt
    from quorate.common.errors import Busy, NotApproved
    from quorate.common.released_strings import APPROVED, CANCELLED, UNDO_PREFIX, encode_decision, encode_step_title
    from quorate.diagnosis.option_comparison import judge_other_ways, summarize_losses
    from quorate.engine.approval import (
        ApprovalCheck,
        ApprovalVerdict,
        EmergencyOverride,
        build_reason_option,
        format_expiry,
    )
    from quorate.engine.approved_plan import ApprovedPlan, Step
    from quorate.engine.operation import (
        AdoptedOperation,
        AwaitedApproval,
        GivenApproval,
        Hold,
        HoldResolution,
        OperationError,
        OperationProgress,
        StepRecord,
        describe_cancel,
        find_approval_defect,
        find_cancel_refusal,
        find_resolution_refusal,
    )
    from quorate.engine.plan import HoldChoice, Plan
    from quorate.engine.plan_differences import compare_plans
    from quorate.engine.step_input import ClusterStepInput, NodeStepInput
    from quorate.restore.adopt import format_undo_verb, list_step_files
    from quorate.runbooks.row import Outcome, Runbook
    from workflows import timeouts
    from workflows.cancellation import DecisionLog, is_abandoned

ADOPT_KEY, ADOPT_TITLE = "adopt", encode_step_title("Take over the claims on the nodes")
REFUSED_UNDO_REASON = "an undo that a node refuses is held"
RESTART_REASON = "a retry first starts what has stopped"
UNDO_CHOICES = (HoldChoice.RETRY, HoldChoice.ABORT)


@dataclass(frozen=True)
class StepAnswer:
    """The answer of one node or store to a step: a receipt or an error."""

    place: str
    receipt: Receipt | None = None
    error: OperationError | None = None


class PlanExecution:
    """The state of an operation. It is complete before `run`, because an Update may arrive in the very first task."""

    runbook: ClassVar[Runbook]

    def __init__(self, *, operation: str, cluster: str, actor: str, approval_s: float) -> None:
        self.operation, self.actor, self.approval_s = operation, actor, approval_s
        self.plan: Plan | None = None
        self.phase, self.title = "planning", encode_step_title("Inspect every node")
        self.turn = self.hold_count = 0
        self.hold: Hold | None = None
        self.awaited_approval: AwaitedApproval | None = None
        self.cancelled_by = ""
        self.cancellation = ""  # the first cancel in words, with its reason
        self.is_committed = self.is_rolled_back = self.has_waited = self.is_taken_over = False
        self.decisions: list[str] = []
        self.decision_log = DecisionLog(operation, cluster)
        self.approved_at: float | None = None
        self.error: OperationError | None = None
        self.hold_choice: asyncio.Future[HoldChoice] = asyncio.Future()
        self.steps: list[StepRecord] = []
        self.unplanned_titles: dict[str, str] = {}  # of steps after those of the plan, by key
        self.answers: dict[str, list[StepAnswer]] = {}
        self.early_errors: dict[str, list[OperationError]] = {}  # of steps that have run beside an earlier one
        self.restart_errors: list[OperationError] = []  # they count only if the retried step fails too
        self.notes: list[str] = []  # for those who follow the progress
        self.digested: tuple[ApprovedPlan | None, str] = None, ""

    def compute_digest(self, plan: Plan) -> str:
        """Compute it only once. Every query of the progress needs it, and a plan may have thousands of names."""
        if self.digested[0] is not plan.chosen:
            self.digested = plan.chosen, plan.chosen.digest()
        return self.digested[1]

    async def wait_for_approval(
        self, plan: Plan, confirmed_digest: str, shown_plan: ApprovedPlan | None, emergency: EmergencyOverride | None
    ) -> str:
        """Wait for enough approvals of this digest. Return an empty text, or why there is no approval."""
        digest, people = self.compute_digest(plan), plan.chosen.people
        if confirmed_digest and confirmed_digest != digest:
            difference = f"{confirmed_digest[:12]} was approved, now it is {digest[:12]}"
            message = f"the plan has changed since it was shown: {difference}"
            return "; ".join((message, *(compare_plans(shown_plan, plan.chosen) if shown_plan else ())))
        until = workflow.time() + self.approval_s
        unconfirmed = AwaitedApproval(digest, people, (), until, reason=plan.reason)
        if shown_plan and (refusal := await self.record_confirmation(unconfirmed)):
            return refusal
        self.decisions += [encode_decision(APPROVED, self.actor)] if confirmed_digest else []
        if emergency:
            await workflow.execute_activity("approvals.break_glass", emergency, **timeouts.build_record_options())
            self.decisions.append(str(emergency))
            people = 1
        awaiting = replace(
            unconfirmed,
            people=people,
            approved_by=(self.actor,) if confirmed_digest else (),
            approvers=plan.chosen.approvers,
            signers=plan.chosen.signers,
            requester=self.actor,
            loss=summarize_losses(plan),
            other_way=". ".join(judge_other_ways(plan) or ()),
        )
        self.show_awaited_approval(awaiting)
        try:
            await workflow.wait_condition(
                lambda: bool(self.cancelled_by) or len(self.list_approvers()) >= people,
                timeout=timedelta(seconds=self.approval_s),
                timeout_summary="approval",
            )
        except TimeoutError:
            names = ", ".join(self.list_approvers()) or "no person"
            return f"{people} approvals were required until {format_expiry(until)}; approved by: {names}"
        finally:
            if not is_abandoned():
                self.show_awaited_approval(None)
        if self.cancelled_by:
            return self.cancellation
        self.approved_at = workflow.time()
        return ""

    async def record_confirmation(self, awaiting: AwaitedApproval) -> str:
        """Record the requester's confirmation like any other approval."""
        approval = GivenApproval(awaiting.digest, self.actor, until=awaiting.until)
        return (await self.check_approval(approval, awaiting)).why_not

    def list_approvers(self) -> tuple[str, ...]:
        return self.awaited_approval.approved_by if self.awaited_approval else ()

    async def take_over(self, plan: Plan, adopted: AdoptedOperation) -> str:
        """Take over an operation, and hold for a person's choice.

        Raising every claim keeps other operations from continuing it.
        """
        step = plan.get_step(adopted.step)
        self.turn = adopted.turn
        self.is_committed = bool(plan.is_committed_before(step) or step.commits) and not adopted.undoing
        claim_verb = format_undo_verb(adopted.verb, started=not adopted.unstarted)
        errors = [*await self.raise_claims(plan, step, claim_verb), build_adopted_error(step, adopted)]
        choices = (
            UNDO_CHOICES if adopted.undoing else plan.list_hold_choices(step) or (*UNDO_CHOICES, HoldChoice.ROLLBACK)
        )
        choices = tuple(each for each in choices if each is not HoldChoice.SKIP)  # a failed retry offers it
        note = "" if adopted.undoing else plan.explain_no_rollback(step)
        self.phase = "undoing" if adopted.undoing else self.phase
        choice = await self.wait_for_choice(step, errors, choices, note)
        self.is_taken_over = False
        if choice is HoldChoice.RETRY and not adopted.undoing:
            await self.restart_processes(plan, step)
            return await self.run_steps(plan, plan.list_steps_from(step))
        self.error = errors[-1]
        return (
            Outcome.HELD
            if choice is HoldChoice.ABORT
            else await self.undo_steps(plan, plan.list_steps_through(step), kept=adopted.keeps_staged_data)
        )

    async def raise_claims(self, plan: Plan, step: Step, claim_verb: str) -> list[OperationError]:
        """Raise the claims. They keep the recorded step and verb, from which the next takeover would start."""
        self.title = ADOPT_TITLE
        claim = plan.chosen.steps[0]
        step_inputs = [
            replace(step_input, step=step.key, verb=claim_verb)
            for step_input in plan.build_step_inputs(claim, self.turn, self.actor)
        ]
        answers = await asyncio.gather(
            *(self.run_at_place(step_input, claim.verb, ADOPT_KEY, claim) for step_input in step_inputs)
        )
        return [answer.error for answer in answers if answer.error]

    async def run_steps(self, plan: Plan, steps: tuple[Step, ...]) -> str:
        """Run the steps and return the outcome. A failure is undone before the point of no return, else held."""
        self.phase = "running"
        for step in steps:
            if self.is_needless(step):
                self.show_step(StepRecord(step.key, step.member or "cluster", "skipped"))
                continue
            if self.cancelled_by and not self.is_committed:
                return await self.undo_steps(plan, plan.list_steps_through(step)[:-1])
            self.is_committed = self.is_committed or step.commits
            match await self.run_until_done(
                plan, step, step.verb, plan.list_hold_choices(step), plan.explain_no_rollback(step)
            ):
                case HoldChoice.ROLLBACK:
                    return await self.undo_steps(plan, plan.list_steps_through(step))
                case HoldChoice.ABORT:
                    return Outcome.HELD
                case HoldChoice.SKIP:
                    self.mark_skipped(step)
            plan = self.update_plan(plan, step)
        return self.runbook.success

    def list_receipts(self, key: str) -> list[Receipt]:
        """List the receipts of the last run of a step."""
        return [answer.receipt for answer in self.answers.get(key, ()) if answer.receipt]

    def is_needless(self, step: Step) -> bool:  # noqa: ARG002 - a runbook may look at the step
        """Tell whether the answers of earlier steps make this one superfluous."""
        return False

    def update_plan(self, plan: Plan, step: Step) -> Plan:  # noqa: ARG002 - a runbook may look at the step's answers
        """Update the plan for the next steps, if the runbook learns something on its way."""
        return plan

    async def undo_steps(self, plan: Plan, begun_steps: tuple[Step, ...], *, kept: bool = False) -> str:
        """Undo on every node, last step first. A node that did nothing has nothing to undo."""
        self.phase = "undoing"
        self.is_committed, self.is_rolled_back = False, self.is_committed or kept
        for step in plan.list_steps_to_undo(begun_steps, kept=kept):
            if await self.run_until_done(plan, step, step.undo, UNDO_CHOICES) is HoldChoice.ABORT:
                return Outcome.HELD
        return Outcome.UNDONE

    async def run_until_done(
        self, plan: Plan, step: Step, verb: str, choices: tuple[HoldChoice, ...], note: str = ""
    ) -> HoldChoice | None:
        """Retry until every node and store has done the step (None), or a person chooses otherwise."""
        while errors := await self.run_everywhere(plan, step, verb):
            errors, self.restart_errors = [*errors, *self.restart_errors], []
            self.error = self.error or errors[0]
            if not choices:
                self.error = errors[0]
                return HoldChoice.ROLLBACK
            if (choice := await self.wait_for_choice(step, errors, choices, note)) is not HoldChoice.RETRY:
                self.error = errors[0]
                return choice
            if verb == step.verb:
                await self.restart_processes(plan, step)
        self.restart_errors = []
        return None

    async def restart_processes(self, plan: Plan, step: Step) -> None:
        """Repeat the starts before a step, each in a turn of its own. The step may not need one that fails."""
        starts = plan.list_starts_before(step)
        if not (starts and workflow.patched(RESTART_REASON)):
            return
        await self.decision_log.write_decisions()
        for start in starts:
            self.turn += 1
            key = f"restart-{start.key}"
            self.title = self.unplanned_titles[key] = start.title
            tasks = plan.build_restart_inputs(start, step, self.turn, self.actor)
            answers = await asyncio.gather(*(self.run_at_place(each, start.verb, key, start) for each in tasks))
            self.restart_errors += [answer.error for answer in answers if answer.error]

    async def run_everywhere(self, plan: Plan, step: Step, verb: str) -> list[OperationError]:
        """Run a step, and those beside it. Their errors count when their own turn has come."""
        if verb == step.verb and step.key in self.early_errors:
            return self.early_errors.pop(step.key)
        beside = [each for each in plan.list_steps_beside(step) if verb == step.verb and not self.is_needless(each)]
        if not beside:
            return await self.run_at_all_places(plan, step, verb)
        *early, errors = await asyncio.gather(
            *(self.run_at_all_places(plan, each, each.verb) for each in (*beside, step))
        )
        self.early_errors = {each.key: found for each, found in zip(beside, early, strict=True)}
        return errors

    async def run_at_all_places(self, plan: Plan, step: Step, verb: str) -> list[OperationError]:
        """Wait for all nodes and stores before judging any, so that an undo never races a swap."""
        await self.decision_log.write_decisions()
        self.turn += 1
        self.title = step.title if verb == step.verb else UNDO_PREFIX + step.title
        key = step.key if verb == step.verb else f"undo-{step.key}"
        if verb == step.verb:
            step_inputs = plan.build_step_inputs(step, self.turn, self.actor)
            step_inputs = add_left_files(step_inputs, list_step_files(plan, step.key))
        else:
            step_inputs = tuple(
                replace(step_input, verb=format_undo_verb(verb, started=self.is_rolled_back))
                for step_input in plan.build_undo_inputs(step, self.turn, self.actor, kept=self.is_rolled_back)
            )
        answers = await asyncio.gather(
            *(self.run_at_place(step_input, verb, key, step) for step_input in step_inputs)
        )
        self.answers[key] = list(answers)
        return [answer.error for answer in answers if answer.error]

    async def run_at_place(
        self, step_input: NodeStepInput | ClusterStepInput, verb: str, key: str, step: Step
    ) -> StepAnswer:
        place = (
            step_input.share.node.name if isinstance(step_input, NodeStepInput) else step_input.member or "cluster"
        )
        started = workflow.time()
        self.show_step(StepRecord(key, place, "running", started))
        try:
            receipt = await workflow.execute_activity(
                verb,
                step_input,
                result_type=Receipt,
                summary=f"{key} {place}",
                **timeouts.build_step_options(max(step.patience_s, step_input.patience_s)),
            )
        except ActivityError as error:
            failure = build_operation_error(place, error)
            # A node of another operation needs no release. Any other undo that it refuses has not happened.
            is_foreign = verb != step.verb and failure.kind == Busy.kind
            is_foreign = is_foreign and (verb == "nodes.release" or not workflow.patched(REFUSED_UNDO_REASON))
            self.show_step(
                StepRecord(key, place, "done" if is_foreign else "failed", started, workflow.time() - started)
            )
            return StepAnswer(place, error=None if is_foreign else failure)
        self.show_step(StepRecord(key, place, "done", receipt.started or started, receipt.duration_s))
        return StepAnswer(place, receipt)

    async def wait_for_choice(
        self, step: Step, errors: list[OperationError], choices: tuple[HoldChoice, ...], note: str
    ) -> HoldChoice:
        """Wait for a person's choice without a time limit."""
        self.hold_count += 1
        reason = "; ".join(dict.fromkeys(error.message for error in errors))
        previous_phase, self.phase = self.phase, "held"
        self.hold_choice = asyncio.Future()
        self.show_hold(
            Hold(
                self.hold_count,
                step.key,
                reason,
                choices,
                workflow.time(),
                self.describe_data_locations(),
                self.list_hold_notes(self.describe_undo_cause() if previous_phase == "undoing" else note),
                is_undoing=previous_phase == "undoing",
            )
        )
        choice = await self.hold_choice
        self.phase = previous_phase
        return choice

    def describe_undo_cause(self) -> str:
        # Histories store a failure as one message, in which the output of a command follows the first line.
        cause = self.cancellation or (self.error.message.partition("\n")[0] if self.error else "")
        return f"the undo began after this: {cause}" if cause else ""

    def list_hold_notes(self, note: str) -> tuple[str, ...]:
        """Return the notes that a person needs for the choice."""
        return (note,) if note else ()

    def describe_data_locations(self) -> tuple[str, ...]:
        """Return where the data is now, if the runbook moves data."""
        return ()

    def show_hold(self, hold: Hold | None) -> None:
        """Write the hold to the memo, which can be read while no worker runs.

        This must be a command. Otherwise an Update in the same task as the last answers would be judged before them
        after a restart, and a valid resolution rejected.
        """
        self.hold = hold
        workflow.upsert_memo({"hold": hold})

    def show_awaited_approval(self, awaiting: AwaitedApproval | None) -> None:
        """Write the awaited approval to the memo. This is a command for the same reason as in `show_hold`."""
        self.awaited_approval = awaiting
        self.phase = "approval" if awaiting else self.phase
        workflow.upsert_memo({"awaiting": awaiting})

    def show_step(self, record: StepRecord) -> None:
        others = [each for each in self.steps if (each.id, each.host) != (record.id, record.host)]
        self.steps = [*others, record]
        workflow.set_current_details(f"**{self.title}** ({self.phase})")

    def mark_skipped(self, step: Step) -> None:
        self.steps = [
            replace(each, state="skipped") if (each.id, each.state) == (step.key, "failed") else each
            for each in self.steps
        ]

    @workflow.update
    def resolve(self, resolution: HoldResolution) -> None:
        assert self.hold is not None
        decision = encode_decision(resolution.choice, resolution.actor, login=resolution.login, step=self.hold.step)
        self.decisions.append(decision)
        place = ("--hold", str(self.hold.number), "--step", self.hold.step)
        self.decision_log.note_decision(resolution.choice, *place, actor=resolution.actor, login=resolution.login)
        self.show_hold(None)
        self.hold_choice.set_result(resolution.choice)

    @resolve.validator
    def validate_resolution(self, resolution: HoldResolution) -> None:
        raise_refusal(find_resolution_refusal(resolution, self.hold))

    @workflow.update
    async def approve(self, approval: GivenApproval) -> str:
        """Check and record an approval in an activity."""
        assert self.awaited_approval is not None
        verdict = await self.check_approval(approval, self.awaited_approval)
        raise_refusal(verdict.why_not, NotApproved.kind)
        # Another approval arrived during the check.
        if self.awaited_approval is None or verdict.name in self.awaited_approval.approved_by:
            raise_refusal("no approval of this person is awaited any more", NotApproved.kind)
        self.decisions.append(str(verdict))
        self.has_waited = bool(approval.until)
        self.show_awaited_approval(
            replace(self.awaited_approval, approved_by=(*self.awaited_approval.approved_by, verdict.name))
        )
        return str(verdict)

    @approve.validator
    def validate_approval(self, approval: GivenApproval) -> None:
        raise_refusal(find_approval_defect(approval, self.awaited_approval))

    async def check_approval(self, approval: GivenApproval, awaiting: AwaitedApproval) -> ApprovalVerdict:
        assert self.plan is not None
        check = ApprovalCheck(self.operation, self.plan.chosen.cluster, awaiting, approval, self.actor)
        try:
            verdict: ApprovalVerdict = await workflow.execute_activity(
                "approvals.check", check, result_type=ApprovalVerdict, **timeouts.build_step_options(timeouts.CHECK_S)
            )
        except ActivityError as error:
            return ApprovalVerdict(
                approval.actor, f"it could not be checked: {build_operation_error(check.cluster, error).message}"
            )
        return verdict

    @workflow.update
    def cancel(self, actor: str, login: str = "", reason: str = "") -> str:
        """Stop between steps, and only before the point of no return. Return what will happen."""
        self.record_cancel(actor, login, reason)
        return describe_cancel(self.phase, self.title)

    @cancel.validator
    def validate_cancel(self, actor: str, login: str = "", reason: str = "") -> None:  # noqa: ARG002 - a validator has the parameters of its Update
        raise_refusal(self.find_cancel_refusal())

    def find_cancel_refusal(self) -> str:
        return find_cancel_refusal(self.phase, committed=self.is_committed, taken_over=self.is_taken_over)

    def record_cancel(self, actor: str, login: str = "", reason: str = "") -> None:
        self.decision_log.note_decision("cancel", *build_reason_option(reason), actor=actor, login=login)
        self.decisions.append(encode_decision(CANCELLED, actor, login=login, reason=reason))
        self.cancellation = self.cancellation or self.decisions[-1]
        self.cancelled_by = self.cancelled_by or actor

    async def run_despite_cancel[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run `work` despite a cancel by Temporal.

        That cancel arrives once, in the main task. It is handled like the Update `cancel`, and interrupts no step.
        """
        task = asyncio.create_task(work)
        while not task.done():
            try:
                await asyncio.shield(task)
            except asyncio.CancelledError:
                if self.find_cancel_refusal():
                    self.decisions.append("a cancel by Temporal has no effect")
                else:
                    self.record_cancel("Temporal")
        return task.result()

    @workflow.query
    def progress(self) -> OperationProgress:
        steps = self.plan.chosen.steps if self.plan else ()
        adoption_titles = {ADOPT_KEY: ADOPT_TITLE} if any(each.id == ADOPT_KEY for each in self.steps) else {}
        return OperationProgress(
            operation=self.operation,
            phase=self.phase,
            title=self.title,
            steps=tuple(self.steps),
            titles={**adoption_titles, **{step.key: step.title for step in steps}, **self.unplanned_titles},
            hold=self.hold,
            awaiting=self.awaited_approval,
            digest=self.compute_digest(self.plan) if self.plan else "",
            cancel_refusal=self.find_cancel_refusal(),
            cancelled_by=self.cancelled_by,
            decisions=tuple(self.decisions),
            notes=tuple(self.notes),
        )


def add_left_files(
    step_inputs: tuple[NodeStepInput | ClusterStepInput, ...], files: tuple[tuple[str, str], ...]
) -> tuple[NodeStepInput | ClusterStepInput, ...]:
    """Add the files that a node keeps, so that a takeover is possible from the nodes alone."""
    return tuple(
        replace(step_input, leaves=files) if isinstance(step_input, NodeStepInput) else step_input
        for step_input in step_inputs
    )


def build_adopted_error(step: Step, adopted: AdoptedOperation) -> OperationError:
    position = "the undo of" if adopted.undoing else "step"
    return OperationError("adopted", f"adopted at {position} {step.key}; the reason why it had stopped is unknown")


def raise_refusal(reason: str, kind: str = "refused") -> None:
    if reason:
        raise ApplicationError(reason, type=kind, non_retryable=True)


def build_operation_error(place: str, error: FailureError) -> OperationError:
    """Build the error from the message of the innermost cause."""
    cause: BaseException = error
    while not isinstance(cause, ApplicationError) and cause.__cause__ is not None:
        cause = cause.__cause__
    if isinstance(cause, ApplicationError):
        details = [*cause.details, 10, ""]
        # Histories store only the message, the exit code and the advice. No field says whether it names the place.
        message = cause.message if cause.message.startswith(place) else f"{place}: {cause.message}"
        return OperationError(cause.type or "internal", message, str(details[1] or ""), int(details[0]))
    if is_cancelled_exception(error):
        return OperationError("cancelled", f"{place}: cancelled")
    return OperationError("timeout", f"{place}: {timeouts.describe_failure(cause)}")
