"""The workflow of a restore of one member first: its joins can be skipped, and a backup runs beside them."""

import asyncio
from contextlib import suppress
from dataclasses import replace

from temporalio import workflow
from temporalio.exceptions import ActivityError, WorkflowAlreadyStartedError

with workflow.unsafe.imports_passed_through():
    from quorate.admission.scheduled_runs import FOLLOWER_ACTOR, SERVING_MEMO, ScheduleSituation
    from quorate.backup_runbooks.backup import BACKUP_WORKFLOW, BackupResult
    from quorate.cluster.comparison.regressions import Announcement
    from quorate.common.advice import advise
    from quorate.common.errors import Corrupt, Refusal
    from quorate.engine.approved_plan import Step
    from quorate.engine.operation import AdoptedOperation, OperationError, OperationResult, StepRecord
    from quorate.engine.operation_records import encode_result
    from quorate.engine.plan import HoldChoice, Plan
    from quorate.engine.record_layout import ADMISSION_FILE
    from quorate.engine.step_results import ApiVerification, MemberChange, SourceAnswer, TakenSnapshot
    from quorate.restore import join_recovery
    from quorate.restore.first_member import AdvancedLogs, advise_next_source, compute_new_id, mark_running_members
    from quorate.restore.join_recovery import (
        ADDRESS_STEP,
        build_address_input,
        describe_api_service,
        describe_virtual_address,
    )
    from quorate.runbooks.row import Outcome
    from workflows import timeouts
    from workflows.child_operations import INDEPENDENT_CHILD, make_operation_id, start_child_operation
    from workflows.planned_operation import PlannedOperation


API_STEPS = frozenset({"start-api", "ready"})  # the first write of Kubernetes waits for them, so no backup runs yet


class FirstMemberOperation(PlannedOperation):
    """An operation that may start one member first. Any other plan runs as in `PlannedOperation`."""

    protection: asyncio.Task[None] | None = None
    address_look: asyncio.Task[None] | None = None
    backup: workflow.ChildWorkflowHandle[object, BackupResult] | None = None
    remarks: tuple[str, ...] = ()  # findings about skipped steps

    async def run_steps(self, plan: Plan, steps: tuple[Step, ...]) -> str:
        outcome = await super().run_steps(plan, steps)
        if self.protection:
            await self.protection
        return outcome

    async def take_over(self, plan: Plan, adopted: AdoptedOperation) -> str:
        """Let backups run beside an adopted operation too, whose first hold comes before any step."""
        if plan.chosen.first_member and not adopted.undoing and plan.is_admitted_before(plan.get_step(adopted.step)):
            self.start_protection(plan)
        outcome = await super().take_over(plan, adopted)
        if self.protection:
            await self.protection
        return outcome

    async def run_everywhere(self, plan: Plan, step: Step, verb: str) -> list[OperationError]:
        """Fail the step `logs` if a quorum has come back since the plan."""
        errors = await super().run_everywhere(plan, step, verb)
        if errors or verb != "members.read_logs" or not (advanced := self.get_advanced_logs()):
            return errors
        self.steps = [replace(each, state="failed") if each.id == step.key else each for each in self.steps]
        message = (
            f"a quorum has come back since the plan, and may have confirmed writes: {'; '.join(advanced.values())}"
        )
        return [OperationError(Refusal.kind, message, str(advise("inspect", plan.chosen.cluster)), Refusal.exit_code)]

    async def undo_steps(self, plan: Plan, begun_steps: tuple[Step, ...], *, kept: bool = False) -> str:
        advanced = self.get_advanced_logs()
        return await super().undo_steps(
            mark_running_members(plan, advanced) if advanced else plan, begun_steps, kept=kept
        )

    def get_advanced_logs(self) -> dict[str, str]:
        return AdvancedLogs.read(self.list_receipts("logs")).items or {}

    def build_result(self, plan: Plan, outcome: str, started_at: float) -> OperationResult:
        """After damage, advise the next source. After an abort, name the members that were left out before."""
        result = replace(super().build_result(plan, outcome, started_at), left_out=plan.left_out)
        error, has_own_data = result.error, plan.chosen.first_member and plan.chosen.source
        if has_own_data and outcome == Outcome.UNDONE and error and error.kind == Corrupt.kind:
            return replace(result, error=replace(error, next=advise_next_source(plan)))
        return result

    async def add_comparison(self, plan: Plan, result: OperationResult) -> OperationResult:
        """Expect skipped nodes to be stopped. After an abort, only a diagnosis tells what repairs what is worse."""
        plan = plan.with_announcements(Announcement(node=name) for name in plan.left_out)
        result = await super().add_comparison(plan, result)
        if not (self.protection and result.outcome == Outcome.HELD and result.error):
            return result
        return replace(
            result, worse=tuple(replace(each, next=result.error.next or each.next) for each in result.worse)
        )

    def is_needless(self, step: Step) -> bool:
        assert self.plan
        is_api_check = step.verb.startswith("kubernetes.") and bool(self.plan.chosen.first_member)
        return step.member in self.plan.left_out or (is_api_check and not self.plan.list_api_urls(step))

    def update_plan(self, plan: Plan, step: Step) -> Plan:
        """Pass on the member's last answer, what was staged, and who was left out."""
        if not (plan.chosen.first_member and self.plan):
            return plan
        plan, receipts = self.plan, self.list_receipts(step.key)
        if step.key == "ask":
            self.plan = replace(plan, last_answer=SourceAnswer.read(receipts).answer or plan.last_answer)
        elif step.key == "stage" and plan.chosen.source:
            self.plan = replace(plan, taken=TakenSnapshot.read(receipts).snapshot)
        elif step.admits:
            self.notes.append(join_recovery.describe_service(plan, workflow.time()))
        elif step.key == "ready" and (written_at := ApiVerification.read(receipts).first_write):
            self.notes.append(describe_api_service(written_at))
        return self.plan

    async def run_until_done(
        self, plan: Plan, step: Step, verb: str, choices: tuple[HoldChoice, ...], note: str = ""
    ) -> HoldChoice | None:
        """Run a step until it is done. After `admit`, `retry` first starts the voters, and `skip` fences a node."""
        if not (plan.chosen.first_member and verb == step.verb and plan.is_admitted_before(step)):
            return await super().run_until_done(plan, step, verb, choices, note)
        if step.key not in API_STEPS:
            self.start_protection(plan)
        is_retried = bool(self.request.adopted and self.request.adopted.step == step.key)
        errors, outage = await self.attempt_step(plan, step, starts_voters=is_retried)
        notes = self.notes  # they say that the cluster serves
        while errors:
            self.error = errors[0]
            self.start_protection(plan)
            offered = join_recovery.list_choices_without_quorum(is_retried=is_retried) if outage else choices
            self.notes = [] if outage else notes
            choice = await self.wait_for_choice(step, errors, offered, note)
            is_retried = choice is HoldChoice.RETRY
            if is_retried:
                errors, outage = await self.attempt_step(plan, step, starts_voters=True)
            elif choice is HoldChoice.ABORT:
                await self.run_unplanned(join_recovery.build_join_stop(plan, step, self.next_ticket()))
                advice = advise("status", "--name", plan.chosen.cluster, comment="names the way to go on")
                self.error = replace(self.error, next=str(advice))
                return choice
            elif errors := await self.skip_step(plan, step):
                outage = await self.check_quorum(plan, step)
            else:
                return choice
        self.notes = notes
        return None

    async def attempt_step(
        self, plan: Plan, step: Step, *, starts_voters: bool
    ) -> tuple[list[OperationError], list[OperationError]]:
        """Run a step. Return why it has failed, and then also why the cluster does not serve."""
        unstarted = list[OperationError]()
        if starts_voters:
            unstarted = await self.run_unplanned(join_recovery.list_voter_starts(plan, step, self.next_ticket()))
            if unstarted and (outage := await self.check_quorum(plan, step)):
                return [*unstarted, *outage], outage
        if not (errors := await self.run_everywhere(plan, step, step.verb)):
            return [], []
        outage = await self.check_quorum(plan, step)
        return [*outage, *errors, *unstarted], outage  # without a quorum, the step's own error is only an effect

    async def check_quorum(self, plan: Plan, step: Step) -> list[OperationError]:
        """Return why the voters do not serve. This only looks, so it does not stay among the steps."""
        check = join_recovery.build_quorum_check(plan, step, self.next_ticket())
        errors = await self.run_unplanned(check)
        self.steps = [each for each in self.steps if each.id != check.key]
        del self.unplanned_titles[check.key]
        return errors

    async def skip_step(self, plan: Plan, step: Step) -> list[OperationError]:
        """Leave out the node of a join, unless its member votes by now. Return why its learner is still listed."""
        if plan.is_joining(step):
            removal = join_recovery.build_learner_removal(plan, step, self.next_ticket())
            if errors := await self.run_unplanned(removal):
                return errors
            if not MemberChange.read(self.list_receipts(removal.key)).member_id:
                self.plan = plan = replace(plan, left_out=(*plan.left_out, step.member))
                errors = await self.run_unplanned(join_recovery.build_skip_note(plan, step, self.next_ticket()))
                errors += await self.run_unplanned(join_recovery.build_fence(plan, step, self.next_ticket()))
                errors += await self.run_unplanned(join_recovery.build_block(plan, step, self.next_ticket()))
                errors += await self.run_unplanned(join_recovery.build_unlisting(plan, step, self.next_ticket()))
                self.remarks += tuple(f"while {step.member} was left out: {each.message}" for each in errors)
                return []
        self.remarks += (f"step {step.key} was skipped",)
        return []

    def next_ticket(self) -> tuple[int, str]:
        self.turn += 1
        return self.turn, self.actor

    async def run_unplanned(self, work: join_recovery.UnplannedStep) -> list[OperationError]:
        if not work.inputs:
            return []
        await self.decision_log.write_decisions()
        self.title = self.unplanned_titles[work.key] = work.step.title
        self.answers[work.key] = answers = await asyncio.gather(
            *(self.run_at_place(each, work.step.verb, work.key, work.step) for each in work.inputs)
        )
        return [answer.error for answer in answers if answer.error]

    def start_protection(self, plan: Plan) -> None:
        if not (self.address_look or self.request.adopted):
            self.address_look = asyncio.create_task(note_virtual_address(plan, self.turn, self.actor, self.notes))
        self.protection = self.protection or asyncio.create_task(self.protect_cluster(plan))

    async def protect_cluster(self, plan: Plan) -> None:
        """Record the new cluster id, let backups run beside this operation, and start the first one.

        The record comes first: without it, a backup would take the new cluster for an impostor.
        """
        await self.write_record("ledger.write", ADMISSION_FILE, encode_result(build_admission(plan)))
        workflow.upsert_memo({SERVING_MEMO: True})
        if self.request.backup is None:
            return
        request = replace(self.request.backup, operation=make_operation_id(BACKUP_WORKFLOW), actor=FOLLOWER_ACTOR)
        try:
            situation: ScheduleSituation = await workflow.execute_activity(
                "due.situation",
                request.cluster,
                result_type=ScheduleSituation,
                **timeouts.build_step_options(timeouts.SITUATION_S),
            )
            version = str(workflow.memo_value("version", ""))
            self.backup = await start_child_operation(
                BACKUP_WORKFLOW, request, BackupResult, situation.attributes, version, INDEPENDENT_CHILD
            )
        except ActivityError, WorkflowAlreadyStartedError:
            return  # the result then advises a backup
        self.backup.add_done_callback(lambda backup: backup.cancelled() or backup.exception())

    def has_backup(self) -> bool:
        """Tell whether the backup of the new cluster has ended, and counts."""
        backup = self.backup
        is_over = backup and backup.done() and not backup.cancelled() and not backup.exception()
        return bool(backup and is_over and backup.result().outcome in {"verified", "degraded"})


def build_admission(plan: Plan) -> OperationResult:
    """Build a result that only links the two cluster ids."""
    return OperationResult(
        plan.operation,
        Outcome.HELD,
        plan.snapshot.id,
        plan.snapshot.revision,
        served_revision=plan.snapshot.revision + plan.chosen.bump,
        steps=(StepRecord("admit", "cluster", "done", workflow.time()),),
        cluster_id=compute_new_id(plan),
        previous_cluster_id=plan.chosen.cluster_id or plan.chosen.snapshot.cluster_id,
    )


# Look for the virtual address beside the steps of a restore. No step waits for the answer.


async def note_virtual_address(plan: Plan, turn: int, actor: str, notes: list[str]) -> None:
    """Add a note if the address is on a node that waits for its join."""
    if (task := build_address_input(plan, turn, actor)) is None:
        return
    options = timeouts.build_step_options(ADDRESS_STEP.patience_s)
    with suppress(ActivityError):
        found = await workflow.execute_activity(ADDRESS_STEP.verb, task, result_type=dict[str, str], **options)
        notes.extend(describe_virtual_address(address, member) for member, address in found.items())
