"""Carry out any plan. The plan defines the steps, the point of no return and the undo; this module follows it."""

import asyncio
from collections.abc import Coroutine
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Any, ClassVar, TypeVar

from temporalio import workflow
from temporalio.exceptions import ActivityError, ApplicationError, FailureError, is_cancelled_exception

with workflow.unsafe.imports_passed_through():
    from quorate.converge import Receipt
    from quorate.engine.approval import ApprovalCheck, ApprovalVerdict, EmergencyOverride, format_expiry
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
    from quorate.engine.runbook import Outcome, Runbook
    from quorate.engine.step_input import ClusterStepInput, NodeStepInput
    from quorate.errors import Busy, NotApproved
    from quorate.runbooks.adopt import format_undo_verb, list_step_files
    from workflows import timeouts

ADOPT_KEY, ADOPT_TITLE = "adopt", "Take over the claims"
UNDO_CHOICES = (HoldChoice.RETRY, HoldChoice.ABORT)
T = TypeVar("T")


@dataclass(frozen=True)
class StepAnswer:
    """The answer of one node or store to a step: a receipt or an error."""

    place: str
    receipt: Receipt | None = None
    trouble: OperationError | None = None


class PlannedOperation:
    """The state of an operation. It is complete before `run`, because an Update may arrive in the very first task."""

    runbook: ClassVar[Runbook]

    def begin(self, operation: str, actor: str) -> None:
        self.operation, self.actor = operation, actor
        self.plan: Plan | None = None
        self.phase, self.title = "planning", "Look at every node"
        self.turn = self.holds = 0
        self.hold: Hold | None = None
        self.awaiting: AwaitedApproval | None = None
        self.cancelled = ""
        self.committed = self.rolled_back = self.waited = self.taken_over = False
        self.decisions: list[str] = []
        self.approved_at: float | None = None
        self.trouble: OperationError | None = None
        self.chosen: asyncio.Future[HoldChoice] = asyncio.Future()
        self.steps: list[StepRecord] = []
        self.answers: dict[str, list[StepAnswer]] = {}

    async def approved(
        self, plan: Plan, already: str, shown: ApprovedPlan | None, glass: EmergencyOverride | None
    ) -> str:
        """Wait for enough approvals of this digest. Return an empty text, or why there is no approval."""
        digest, people = plan.chosen.digest(), plan.chosen.people
        if already and already != digest:
            said = f"the plan has changed since it was shown: {already[:12]} was approved, now it is {digest[:12]}"
            return "; ".join((said, *(compare_plans(shown, plan.chosen) if shown else ())))
        until = workflow.time() + self.approval_s
        if shown and (why_not := await self.confirmed(AwaitedApproval(digest, people, (), until))):
            return why_not
        self.decisions += [f"approved by {self.actor}"] if already else []
        if glass:
            await workflow.execute_activity("approvals.break_glass", glass, **timeouts.build_record_options())
            self.decisions.append(str(glass))
            people = 1
        given = (self.actor,) if already else ()
        awaiting = AwaitedApproval(
            digest, people, given, until, plan.chosen.approvers, plan.chosen.signers, plan.reason
        )
        self.await_approval(awaiting)
        try:
            await workflow.wait_condition(
                lambda: bool(self.cancelled) or len(self.given()) >= people,
                timeout=timedelta(seconds=self.approval_s),
                timeout_summary="approval",
            )
        except TimeoutError:
            said = ", ".join(self.given()) or "no person"
            return f"{people} approvals were required until {format_expiry(until)}; approved by: {said}"
        finally:
            if workflow.in_workflow():  # not when Python closes a coroutine that the worker has evicted
                self.await_approval(None)
        if self.cancelled:
            return f"cancelled by {self.cancelled}"
        self.approved_at = workflow.time()
        return ""

    async def confirmed(self, awaiting: AwaitedApproval) -> str:
        """Record the requester's confirmation like any other approval."""
        return (await self.check(GivenApproval(awaiting.digest, self.actor, until=awaiting.until), awaiting)).why_not

    approval_s = 1800.0

    def given(self) -> tuple[str, ...]:
        return self.awaiting.approved_by if self.awaiting else ()

    async def carry_out(self, plan: Plan) -> str:
        """Take every step; undo before the point of no return, hold after it."""
        return await self.take(plan, plan.chosen.steps)

    async def take_over(self, plan: Plan, adopted: AdoptedOperation) -> str:
        """Take over an operation, and hold for a person's choice.

        Raising every claim keeps other operations from continuing it.
        """
        step = plan.at(adopted.step)
        self.turn = adopted.turn
        self.committed = bool(plan.committed(step) or step.commits) and not adopted.undoing
        says = format_undo_verb(adopted.verb, started=not adopted.unstarted)
        troubles = [*await self.seize(plan, step, says), build_adopted_error(step, adopted)]
        choices = UNDO_CHOICES if adopted.undoing else plan.choices(step) or (*UNDO_CHOICES, HoldChoice.ROLLBACK)
        note = "" if adopted.undoing else plan.no_rollback(step)
        choice = await self.held(step, troubles, choices, note)
        self.taken_over = False
        if choice is HoldChoice.RETRY and not adopted.undoing:
            return await self.take(plan, plan.rest(step))
        self.trouble = troubles[-1]
        return (
            Outcome.HELD if choice is HoldChoice.ABORT else await self.undo(plan, plan.begun(step), kept=adopted.kept)
        )

    async def seize(self, plan: Plan, step: Step, says: str) -> list[OperationError]:
        """Raise the claims. They keep the recorded step and verb, from which the next takeover would start."""
        self.title = ADOPT_TITLE
        claim = plan.chosen.steps[0]
        tasks = [replace(task, step=step.key, verb=says) for task in plan.tasks(claim, self.turn, self.actor)]
        answers = await asyncio.gather(*(self.at_place(task, claim.verb, ADOPT_KEY, claim) for task in tasks))
        return [answer.trouble for answer in answers if answer.trouble]

    async def take(self, plan: Plan, steps: tuple[Step, ...]) -> str:
        self.phase = "running"
        for step in steps:
            if self.is_needless(step):
                self.show_step(StepRecord(step.key, step.member or "cluster", "skipped"))
                continue
            if self.cancelled and not self.committed:
                return await self.undo(plan, plan.begun(step)[:-1])
            self.committed = self.committed or step.commits
            match await self.settle(plan, step, step.verb, plan.choices(step), plan.no_rollback(step)):
                case HoldChoice.ROLLBACK:
                    return await self.undo(plan, plan.begun(step))
                case HoldChoice.ABORT:
                    return Outcome.HELD
                case HoldChoice.SKIP:
                    self.skipped(step)
            plan = self.learnt(plan, step)
        return self.runbook.success

    def is_needless(self, step: Step) -> bool:  # noqa: ARG002 - a runbook may look at the step
        """Tell whether the answers of earlier steps make this one superfluous."""
        return False

    def learnt(self, plan: Plan, step: Step) -> Plan:  # noqa: ARG002 - a runbook may look at the step's answers
        """Update the plan for the next steps, if the runbook learns something on its way."""
        return plan

    async def undo(self, plan: Plan, begun: tuple[Step, ...], *, kept: bool = False) -> str:
        """Undo on every node, last step first. A node that did nothing has nothing to undo."""
        self.phase = "undoing"
        self.committed, self.rolled_back = False, self.committed or kept
        for step in plan.undoing(begun, kept=kept):
            if await self.settle(plan, step, step.undo, UNDO_CHOICES) is HoldChoice.ABORT:
                return Outcome.HELD
        return Outcome.UNDONE

    async def settle(
        self, plan: Plan, step: Step, verb: str, choices: tuple[HoldChoice, ...], note: str = ""
    ) -> HoldChoice | None:
        """Retry until every node and store has done the step (None), or a person chooses otherwise."""
        while troubles := await self.everywhere(plan, step, verb):
            self.trouble = self.trouble or troubles[0]
            if not choices:
                self.trouble = troubles[0]
                return HoldChoice.ROLLBACK
            if (choice := await self.held(step, troubles, choices, note)) is not HoldChoice.RETRY:
                self.trouble = troubles[0]
                return choice
        return None

    async def everywhere(self, plan: Plan, step: Step, verb: str) -> list[OperationError]:
        """Wait for all nodes and stores before judging any, so that an undo never races a swap."""
        self.turn += 1
        self.title = step.title if verb == step.verb else f"Undo: {step.title}"
        key = step.key if verb == step.verb else f"undo-{step.key}"
        tasks = plan.tasks(step, self.turn, self.actor)
        if verb == step.verb:
            tasks = add_left_files(tasks, list_step_files(plan, step.key))
        else:
            tasks = tuple(replace(task, verb=format_undo_verb(verb, started=self.rolled_back)) for task in tasks)
        answers = await asyncio.gather(*(self.at_place(task, verb, key, step) for task in tasks))
        self.answers[key] = list(answers)
        return [answer.trouble for answer in answers if answer.trouble]

    async def at_place(self, task: NodeStepInput | ClusterStepInput, verb: str, key: str, step: Step) -> StepAnswer:
        place = task.share.node.name if isinstance(task, NodeStepInput) else task.member or "cluster"
        started = workflow.time()
        self.show_step(StepRecord(key, place, "running", started))
        try:
            receipt = await workflow.execute_activity(
                verb,
                task,
                result_type=Receipt,
                summary=f"{key} {place}",
                **timeouts.build_step_options(step.patience_s),
            )
        except ActivityError as error:
            trouble = build_operation_error(place, error)
            # The node belongs to another operation: there is nothing to undo.
            foreign = verb != step.verb and trouble.kind == Busy.kind
            self.show_step(
                StepRecord(key, place, "done" if foreign else "failed", started, workflow.time() - started)
            )
            return StepAnswer(place, trouble=None if foreign else trouble)
        self.show_step(StepRecord(key, place, "done", receipt.started or started, receipt.duration_s))
        return StepAnswer(place, receipt)

    async def held(
        self, step: Step, troubles: list[OperationError], choices: tuple[HoldChoice, ...], note: str
    ) -> HoldChoice:
        """Wait for a person's choice without a time limit."""
        self.holds += 1
        reason = "; ".join(dict.fromkeys(trouble.message for trouble in troubles))
        before, self.phase = self.phase, "held"
        self.chosen = asyncio.Future()
        self.show(Hold(self.holds, step.key, reason, choices, workflow.time(), self.where(), self.noted(note)))
        choice = await self.chosen
        self.phase = before
        return choice

    def noted(self, note: str) -> tuple[str, ...]:
        """Return the notes that a person needs for the choice."""
        return (note,) if note else ()

    def where(self) -> tuple[str, ...]:
        """Return where the data is now, if the runbook moves data."""
        return ()

    def show(self, hold: Hold | None) -> None:
        """Write the hold to the memo, which can be read while no worker runs.

        This must be a command. Otherwise an Update in the same task as the last answers would be judged before them
        after a restart, and a valid resolution rejected.
        """
        self.hold = hold
        workflow.upsert_memo({"hold": hold})

    def await_approval(self, awaiting: AwaitedApproval | None) -> None:
        """Write the awaited approval to the memo. This is a command for the same reason as in `show`."""
        self.awaiting = awaiting
        self.phase = "approval" if awaiting else self.phase
        workflow.upsert_memo({"awaiting": awaiting})

    def show_step(self, done: StepRecord) -> None:
        others = [each for each in self.steps if (each.id, each.host) != (done.id, done.host)]
        self.steps = [*others, done]
        workflow.set_current_details(f"**{self.title}** ({self.phase})")

    def skipped(self, step: Step) -> None:
        self.steps = [
            replace(d, state="skipped") if (d.id, d.state) == (step.key, "failed") else d for d in self.steps
        ]

    @workflow.update
    def resolve(self, resolution: HoldResolution) -> None:
        assert self.hold is not None
        self.decisions.append(f"{resolution.choice} at step {self.hold.step} by {resolution.actor}")
        self.show(None)
        self.chosen.set_result(resolution.choice)

    @resolve.validator
    def may_resolve(self, resolution: HoldResolution) -> None:
        raise_refusal(find_resolution_refusal(resolution, self.hold))

    @workflow.update
    async def approve(self, approval: GivenApproval) -> str:
        """Check and record an approval in an activity."""
        assert self.awaiting is not None
        verdict = await self.check(approval, self.awaiting)
        raise_refusal(verdict.why_not, NotApproved.kind)
        # Another approval arrived during the check.
        if self.awaiting is None or verdict.name in self.awaiting.approved_by:
            raise_refusal("no approval of this person is awaited any more", NotApproved.kind)
        self.decisions.append(str(verdict))
        self.waited = bool(approval.until)
        self.await_approval(replace(self.awaiting, approved_by=(*self.awaiting.approved_by, verdict.name)))
        return str(verdict)

    @approve.validator
    def may_approve(self, approval: GivenApproval) -> None:
        raise_refusal(find_approval_defect(approval, self.awaiting))

    async def check(self, approval: GivenApproval, awaiting: AwaitedApproval) -> ApprovalVerdict:
        assert self.plan is not None
        case = ApprovalCheck(self.operation, self.plan.chosen.cluster, awaiting, approval, self.actor)
        try:
            verdict: ApprovalVerdict = await workflow.execute_activity(
                "approvals.check", case, result_type=ApprovalVerdict, **timeouts.build_step_options(timeouts.CHECK_S)
            )
        except ActivityError as error:
            return ApprovalVerdict(
                approval.actor, f"it could not be checked: {build_operation_error(case.cluster, error).message}"
            )
        return verdict

    @workflow.update
    def cancel(self, actor: str) -> str:
        """Stop between steps, and only before the point of no return. Return what will happen."""
        self.call_off(actor)
        return describe_cancel(self.phase, self.title)

    @cancel.validator
    def may_cancel(self, actor: str) -> None:  # noqa: ARG002 - it is asked with what the Update is given
        raise_refusal(self.why_not_cancelled())

    def why_not_cancelled(self) -> str:
        return find_cancel_refusal(self.phase, committed=self.committed, taken_over=self.taken_over)

    def call_off(self, actor: str) -> None:
        self.decisions.append(f"cancelled by {actor}")
        self.cancelled = self.cancelled or actor

    async def uncancelled(self, work: Coroutine[Any, Any, T]) -> T:
        """Run `work` despite a cancel by Temporal.

        That cancel arrives once, in the main task. It is handled like the Update `cancel`, and interrupts no step.
        """
        task = asyncio.create_task(work)
        while not task.done():
            try:
                await asyncio.shield(task)
            except asyncio.CancelledError:
                if self.why_not_cancelled():
                    self.decisions.append("a cancel by Temporal has no effect")
                else:
                    self.call_off("Temporal")
        return task.result()

    @workflow.query
    def progress(self) -> OperationProgress:
        steps = self.plan.chosen.steps if self.plan else ()
        taking = {ADOPT_KEY: ADOPT_TITLE} if any(each.id == ADOPT_KEY for each in self.steps) else {}
        return OperationProgress(
            operation=self.operation,
            phase=self.phase,
            title=self.title,
            steps=tuple(self.steps),
            titles={**taking, **{step.key: step.title for step in steps}},
            hold=self.hold,
            awaiting=self.awaiting,
            digest=self.plan.chosen.digest() if self.plan else "",
        )


def add_left_files(
    tasks: tuple[NodeStepInput | ClusterStepInput, ...], files: tuple[tuple[str, str], ...]
) -> tuple[NodeStepInput | ClusterStepInput, ...]:
    """Add the files that a node keeps, so that a takeover is possible from the nodes alone."""
    return tuple(replace(task, leaves=files) if isinstance(task, NodeStepInput) else task for task in tasks)


def build_adopted_error(step: Step, adopted: AdoptedOperation) -> OperationError:
    doing = "the undo of" if adopted.undoing else "step"
    return OperationError("adopted", f"adopted at {doing} {step.key}; the reason why it had stopped is unknown")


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
        message = cause.message if cause.message.startswith(place) else f"{place}: {cause.message}"
        return OperationError(cause.type or "internal", message, str(details[1] or ""), int(details[0]))
    if is_cancelled_exception(error):
        return OperationError("cancelled", f"{place}: cancelled")
    return OperationError("timeout", f"{place}: {timeouts.describe_failure(cause)}")
