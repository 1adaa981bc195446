"""Restore a cluster, from a snapshot, from a moment of the change log, or from the present data of one member."""

import asyncio
from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.common.advice import advise, decode_advice
    from quorate.common.errors import Corrupt, NotApproved, Refusal
    from quorate.engine.approved_plan import Step
    from quorate.engine.operation import OperationError, OperationRequest, OperationResult
    from quorate.engine.options import RestoreOptions
    from quorate.engine.plan import HoldChoice, Plan
    from quorate.engine.step_results import ClientWrites, Delivery, KeyListing, Leftover, TakenSnapshot
    from quorate.restore.durations import SENDING_STEPS, close_loss_account, measure_client_outage
    from quorate.restore.join_recovery import describe_left_out, describe_uncompared_keys
    from quorate.restore.key_listing_step import keep_approved_listing
    from quorate.restore.moments import DISCARD_FOLD_STEP, FOLD_STEP
    from quorate.restore.runbook import RUNBOOK, UPLOAD_STEP
    from quorate.restore.undo import describe_data_locations, describe_silenced_members
    from quorate.runbooks.row import Outcome
    from workflows.first_member import FirstMemberOperation
    from workflows.plan_execution import UNDO_CHOICES

COUNT_WRITES = "nodes.count_writes"
WRITE_CHECK_REASON = "a rollback first looks for the writes of clients"


@workflow.defn(name=RUNBOOK.name)
class Restore(FirstMemberOperation):
    runbook = RUNBOOK
    has_client_writes = False  # a rollback has found some in the restored data

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    def get_planning_s(self) -> float:
        """The plan of a moment reads the change log since the backup, as the fold does."""
        options = self.request.options
        has_moment = isinstance(options, RestoreOptions) and options.moment
        return FOLD_STEP.patience_s if has_moment else super().get_planning_s()

    async def make_plan(self) -> Plan:
        plan = await super().make_plan()
        return keep_approved_listing(self.plan, plan) if self.plan else plan

    async def plan_again(self, approved_plan: Plan) -> OperationError | None:
        """Look for the approved moment again, because `latest` may be another one after the wait. Keep its way."""
        self.request = replace(self.request, shown=approved_plan.chosen)
        if (source := approved_plan.chosen.moment) and isinstance(self.request.options, RestoreOptions):
            self.request = replace(self.request, options=self.request.options.pin_moment(source.moment))
        return await super().plan_again(approved_plan)

    async def run_steps(self, plan: Plan, steps: tuple[Step, ...]) -> str:
        """Upload a member's snapshot that waits in the state directory, unless that would delay the next restore."""
        outcome = await super().run_steps(plan, steps)
        is_waiting = Delivery.read(self.list_receipts("take")).local_copy and UPLOAD_STEP.key not in self.answers
        if outcome == self.runbook.success and is_waiting:
            self.unplanned_titles[UPLOAD_STEP.key] = UPLOAD_STEP.title
            await self.run_everywhere(self.plan or plan, UPLOAD_STEP, UPLOAD_STEP.verb)
        return outcome

    async def undo_steps(self, plan: Plan, begun_steps: tuple[Step, ...], *, kept: bool = False) -> str:
        """Roll back only if no client has written.

        The first look spares a cluster that clients use. Only the look after the stop sees the last write.
        """
        start = next((step for step in begun_steps if step.commits), None)
        if start is None or not workflow.patched(WRITE_CHECK_REASON):
            return await super().undo_steps(plan, begun_steps, kept=kept)
        self.phase, self.is_rolled_back, earlier_steps = "undoing", True, self.steps
        for number, verb in enumerate((COUNT_WRITES, start.undo, COUNT_WRITES)):
            if await self.run_until_done(plan, start, verb, UNDO_CHOICES) is HoldChoice.ABORT:
                return Outcome.HELD
            counts = ClientWrites.read_each(self.list_receipts(f"undo-{start.key}"))
            if writes := max((each.writes for each in counts), default=0):
                self.steps = earlier_steps
                return await self.refuse_rollback(plan, start, writes, is_stopped=number > 0)
        return await super().undo_steps(plan, begun_steps, kept=True)

    async def refuse_rollback(self, plan: Plan, start: Step, writes: int, *, is_stopped: bool) -> str:
        """Hold again. A retry begins with the start, which also loads the firewall rule again."""
        self.phase, self.is_committed, self.is_rolled_back, self.has_client_writes = "running", True, False, True
        effect = "etcd is stopped until `retry`" if is_stopped else "nothing was undone"
        message = (
            "the rollback is refused, because it would discard writes: the restored data has at least "
            f"{writes} that Quorate has not made; {effect}"
        )
        self.error = OperationError(Refusal.kind, message)
        if await self.wait_for_choice(start, [self.error], UNDO_CHOICES, "") is HoldChoice.ABORT:
            return Outcome.HELD
        return await self.run_steps(plan, plan.list_steps_from(start))

    async def wait_for_choice(
        self, step: Step, errors: list[OperationError], choices: tuple[HoldChoice, ...], note: str
    ) -> HoldChoice:
        if self.has_client_writes and self.plan:
            choices = tuple(each for each in choices if each is not HoldChoice.ROLLBACK)
            note = self.plan.describe_way_back()
        return await super().wait_for_choice(step, errors, choices, note)

    async def run_everywhere(self, plan: Plan, step: Step, verb: str) -> list[OperationError]:
        """Begin `list` beside the sending of the snapshot, as the histories of open operations of 0.5.0 have it."""
        if step.key == "list" and any(
            each.unlisted is None for each in KeyListing.read_each(self.list_receipts("list"))
        ):
            return []
        listing = next((each for each in plan.chosen.steps if each.key == "list"), None)
        is_sending = step.key in SENDING_STEPS and verb == step.verb and "list" not in self.answers
        if not (listing and is_sending and plan.estimate and plan.estimate.link.is_distant) or plan.had_quorum:
            return await super().run_everywhere(plan, step, verb)
        _, errors = await asyncio.gather(
            super().run_everywhere(plan, listing, listing.verb), super().run_everywhere(plan, step, verb)
        )
        return errors

    def update_plan(self, plan: Plan, step: Step) -> Plan:
        """Pass on what later steps need: the snapshot that was taken or folded, and the revision of the key list."""
        if step.key in {"take", FOLD_STEP.key}:
            plan = self.plan = replace(plan, taken=TakenSnapshot.read(self.list_receipts(step.key)).snapshot)
        elif step.key == "list":
            plan = self.plan = replace(
                plan, listed_revision=KeyListing.read(self.list_receipts(step.key)).listed_at or 0
            )
        return super().update_plan(plan, step)

    def build_result(self, plan: Plan, outcome: str, started_at: float) -> OperationResult:
        """Add what is left to do. After a restore from a member's data, that includes a new backup."""
        plan = self.plan or plan
        result = super().build_result(plan, outcome, started_at)
        if outcome == Outcome.UNDONE:
            result = replace(result, findings=(*result.findings, *describe_silenced_members(plan, self.steps)))
        objectives = self.request.settings.objectives
        result = replace(result, objectives=(objectives.rto, objectives.rpo) if objectives else (None, None))
        result = replace(result, environment=self.request.settings.environment)
        if plan.chosen.moment:
            receipts = (*self.list_receipts(DISCARD_FOLD_STEP.key), *self.list_receipts(f"undo-{FOLD_STEP.key}"))
            leftovers = (each.left for each in Leftover.read_each(receipts) if each.left)
            findings = tuple(dict.fromkeys((*result.findings, *leftovers)))
            result = replace(result, moment=plan.chosen.moment.moment, findings=findings)
        copies, error = self.request.settings.backup.copies, result.error
        if copies and outcome == Outcome.UNDONE and error and error.kind == Corrupt.kind and not plan.chosen.source:
            return replace(result, error=replace(error, next=advise_copy(plan, copies, error.next)))
        if plan.chosen.shares[0].site and outcome == Outcome.UNDONE and result.error and not result.error.next:
            return replace(result, error=replace(result.error, next=advise_planning_again(plan)))
        if outcome != self.runbook.success:
            return result
        needs_backup = plan.taken and (plan.chosen.source or plan.chosen.file) and not self.has_backup()
        advice = str(advise("backup", plan.chosen.cluster)) if needs_backup else ""
        if plan.chosen.without:
            advice = str(advise("inspect", plan.chosen.cluster, comment="shows the way back to the former size"))
        if site := plan.chosen.shares[0].site:
            advice = str(advise("thaw" if site.stopped_controllers else "backup", plan.chosen.cluster))
        if plan.left_out:
            advice = str(advise("replace-member", plan.chosen.cluster, plan.left_out[0]))
        by_step = {key: self.list_receipts(key) for key in self.answers}
        hints = tuple(describe_uncompared_keys(plan))
        return replace(
            result,
            findings=(*result.findings, *hints, *self.remarks, *describe_left_out(plan, by_step), *plan.afterwards),
            hints=(*result.hints, *hints),
            left_out=plan.left_out,
            served_until=plan.served_until,
            unserved_since=plan.loss.ended_before if plan.loss else 0.0,
            next=advice,
            loss=None if plan.snapshot.is_time_guessed else close_loss_account(plan, by_step),
            client_outage_s=measure_client_outage(by_step) if plan.had_quorum else None,
        )

    def build_refusal(self, error: OperationError) -> OperationResult:
        if self.plan and error.kind == NotApproved.kind:
            error = replace(error, next=advise_planning_again(self.plan))
        return super().build_refusal(error)

    def list_hold_notes(self, note: str) -> tuple[str, ...]:
        """Add that started members look dead from outside, which would make a rollback seem right."""
        started = [each.host for each in self.steps if (each.id, each.state) == ("start", "done")]
        node_plans = self.plan.list_step_nodes(self.plan.get_step("start")) if self.plan and started else ()
        has_firewall = all(node_plan.clients.firewall for node_plan in node_plans)
        is_over = self.has_client_writes or any(each.id in {"admit", "undo-start"} for each in self.steps)
        if not started or not has_firewall or is_over:
            return super().list_hold_notes(note)
        names = ", ".join(sorted(started))
        closed = f"the restored etcd has started on {names}, where Quorate has loaded a firewall rule against clients"
        return (*super().list_hold_notes(note), closed)

    def describe_data_locations(self) -> tuple[str, ...]:
        """Describe none for blank machines whose undo keeps no data."""
        plan = self.plan
        if not (plan and plan.moves_data) or (plan.chosen.shares[0].site and not plan.get_step("stage").keeps):
            return ()
        return describe_data_locations(plan, self.all_steps)


def advise_copy(plan: Plan, copies: tuple[str, ...], otherwise: str) -> str:
    """Advise the same restore from a copy. The data of a snapshot is known to be damaged only after it was sent."""
    others = "".join(f", or use --store {each}" for each in copies[1:])
    advice = advise("restore", plan.chosen.cluster, *list_plan_options(plan), "--store", copies[0])
    then = decode_advice(otherwise) if otherwise else advise("snapshots ls", plan.chosen.cluster)
    return str(advice.with_comment(f"reads only this copy{others}; if no copy is sound", then))


def advise_planning_again(plan: Plan) -> str:
    return str(advise("plan restore", plan.chosen.cluster, *list_plan_options(plan)))


def list_plan_options(plan: Plan) -> tuple[str, ...]:
    options = [word for name in plan.chosen.without for word in ("--without", name)]
    if site := plan.chosen.shares[0].site:
        options += ("--endpoint", "=".join(site.endpoint)) if site.endpoint else ()
    elif plan.chosen.bundle:
        options.append("--with-old-token")
    return (*plan.list_source_options(), *options)
