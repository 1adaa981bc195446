"""Parts of the stages of a drill: displayed steps, notes for the verdict, and operations that it starts."""

import asyncio
from dataclasses import replace
from typing import Any

from temporalio import workflow
from temporalio.common import RetryPolicy
from temporalio.exceptions import (
    ActivityError,
    ChildWorkflowError,
    WorkflowAlreadyStartedError,
    is_cancelled_exception,
)

with workflow.unsafe.imports_passed_through():
    from quorate.admission.scheduled_runs import ScheduleSituation
    from quorate.backup.catalogue import LATEST
    from quorate.backup_runbooks.backup import BACKUP_WORKFLOW, BackupResult
    from quorate.common.audit import canonical_json
    from quorate.continuous.moment_choice import MomentChoice
    from quorate.drill.own_checks import PASSES, OwnChecks, name_check
    from quorate.drill.prove import PROVE_WORKFLOW, ProveResult
    from quorate.drill.runbook import (
        DRILL_STEPS,
        LOOK_STEP_S,
        OWN_CHECKS_TITLE,
        ApproveInput,
        DamageInput,
        DrillObservations,
        DrillPeriod,
        DrillRequest,
        DrillStepInput,
        FaultInput,
        MistakeInput,
        WatchInput,
    )
    from quorate.drill.scenario import Stage
    from quorate.drill.targets import replace_store_endpoint
    from quorate.drill.verdict import (
        check_backup_outcome,
        check_backup_without_store,
        check_moment_served,
        check_operation_outcome,
        list_manual_decisions,
    )
    from quorate.engine.operation import OperationProgress, OperationResult, StepRecord
    from quorate.engine.operation_records import RecordFile
    from quorate.engine.options import LayOptions, ReplacementOptions, RestoreOptions
    from quorate.engine.recovery_times import Check
    from quorate.inventory.drill_policy import NO_DRILLS
    from quorate.runbooks.row import Lock
    from workflows import timeouts
    from workflows.cancellation import CancellableWork, finish_despite_cancel, is_abandoned
    from workflows.child_operations import (
        BOUND_CHILD,
        ChildRequest,
        format_error,
        make_operation_id,
        start_child_operation,
    )

CHILD_ATTEMPTS = 3
RECOVERY_GOES_ON_REASON = "the time limit of a drill does not cancel a recovery that has begun"
CONFIRMATION_REASON = "the request of a restore contains the approval of the drill"


class DrillStages(CancellableWork):
    """The state of a drill. It is complete before `run`, because an Update may arrive in the very first task."""

    def __init__(self, request: DrillRequest) -> None:
        super().__init__(request.operation, request.cluster)
        self.request = request
        self.turn = 0
        self.observations = DrillObservations(began=0.0)
        self.steps: dict[tuple[str, str], StepRecord] = {}
        self.titles: dict[str, str] = {}
        self.short_titles: dict[str, str] = {}  # without the title of the stage, by the whole title
        self.title = DRILL_STEPS[0].title
        self.is_recovering = False  # an operation that changes nodes has been started, and has not ended
        self.bundle_snapshot = ""  # the backup from whose bundle hidden files are laid

    @property
    def own_checks(self) -> OwnChecks:
        return OwnChecks(self.request.scenario, self.request.settings)

    def use_request(self, request: DrillRequest) -> None:
        """Replace the request by the one that the daemon has admitted."""
        self.request = request

    async def run_operation(self, number: int, stage: Stage, victim: str = "") -> None:
        """Run the usual workflow as an operation of its own, which is cancelled together with the drill."""
        key = f"run-{number}"
        self.show_step(key, "cluster", stage.title, "running")
        try:
            situation: ScheduleSituation = await workflow.execute_activity(
                "due.situation",
                self.request.cluster,
                result_type=ScheduleSituation,
                **timeouts.build_step_options(LOOK_STEP_S),
            )
            if stage.abilities.proves_backup:
                await self.run_proof(number, stage, situation)
            elif stage.abilities.stores_backup:
                await self.run_backup(number, stage, situation)
            else:
                await self.run_planned_operation(number, stage, victim, situation)
        except WorkflowAlreadyStartedError:
            self.add_observations(stopped=f"another {stage.run} runs at the moment")
        except (ActivityError, ChildWorkflowError) as error:
            self.add_observations(
                checks=(Check(f"stage {number}: {stage.run}", "it ends", format_error(error), passed=False),)
            )
        self.show_step(key, "cluster", stage.title, "done")

    async def start_child[T](
        self, kind: str, request: ChildRequest, result_type: type[T], situation: ScheduleSituation
    ) -> workflow.ChildWorkflowHandle[Any, T]:
        return await start_child_operation(
            kind, request, result_type, situation.attributes, self.request.version, BOUND_CHILD
        )

    async def run_proof(self, number: int, stage: Stage, situation: ScheduleSituation) -> None:
        assert self.request.prove
        request = replace(
            self.request.prove,
            operation=self.record_new_operation(PROVE_WORKFLOW),
            wants_newest_moment=bool(stage.at and self.request.settings.backup.continuous),
            checks=self.own_checks.list_in_sandbox(stage),
        )
        proof = await (await self.start_child(PROVE_WORKFLOW, request, ProveResult, situation))
        self.add_proof(number, proof)
        self.add_observations(findings=tuple(each for each in proof.findings if each != proof.moment_problem))

    def add_proof(self, number: int, proof: ProveResult | None) -> None:
        self.observations = replace(self.observations, proved=proof)
        checks = (*check_moment_served(proof), *proof.checks) if proof else ()
        self.add_observations(
            checks=tuple(replace(each, id=name_check(each.id, f"stage {number}")) for each in checks)
        )

    async def run_own_checks(self, names: tuple[str, ...], when: str, patience_s: float) -> tuple[Check, ...]:
        """Try checks of the inventory until they pass, or until the time is over. An error fails them."""
        if not names:
            return ()
        task = DrillStepInput(self.request, "check", self.take_turn(), patience_s, when, names)
        defined = (self.request.settings.drills or NO_DRILLS).checks
        limit_s = patience_s + LOOK_STEP_S + 2 * sum(defined[each].timeout for each in names)
        title = f"{OWN_CHECKS_TITLE}: {when or 'at the end'}"
        try:
            return await self.run_step(f"check {when}", title, "drill.check", task, tuple[Check, ...], limit_s)
        except ActivityError as error:
            if is_cancelled_exception(error):
                return ()
            return tuple(Check(name_check(each, when), PASSES, format_error(error), passed=False) for each in names)

    async def has_recovery_begun(self) -> bool:
        """Ask the drill's operation whether it is approved. Without an answer, it may be."""
        if not (self.is_recovering and workflow.patched(RECOVERY_GOES_ON_REASON)):
            return False
        workflow_id = timeouts.get_server_names().workflow(self.request.cluster, Lock.NODES)
        try:
            options = timeouts.build_step_options(LOOK_STEP_S)
            return bool(await workflow.execute_activity("drill.has_begun", workflow_id, **options))
        except ActivityError:
            return True

    async def run_backup(self, number: int, stage: Stage, situation: ScheduleSituation) -> None:
        """Take a backup. While the first store is unavailable, it has to reach a copy, or else to fail."""
        assert self.request.backup
        request = replace(self.request.backup, operation=self.record_new_operation(BACKUP_WORKFLOW))
        if stage.store != "away":
            result = await (await self.start_child(BACKUP_WORKFLOW, request, BackupResult, situation))
            self.add_observations(checks=(check_backup_outcome(f"stage {number}", result),))
            return
        child = await self.start_child(
            BACKUP_WORKFLOW, replace(request, store=replace_store_endpoint(request.store)), BackupResult, situation
        )
        try:
            result = await child
            is_stored, outcome = True, "; ".join((result.outcome, *result.findings))
        except ChildWorkflowError as error:
            is_stored, outcome = False, format_error(error)
        check = check_backup_without_store(
            f"stage {number}", outcome, is_stored=is_stored, has_copies=bool(request.copies)
        )
        self.add_observations(checks=(check,))

    async def run_planned_operation(
        self, number: int, stage: Stage, victim: str, situation: ScheduleSituation
    ) -> None:
        """Run an operation that changes nodes. It is planned, approved and carried out as in an incident."""
        assert self.request.restore
        assert stage.run
        is_confirmed = (
            bool(self.request.confirmed)
            and not self.request.scenario.absent
            and workflow.patched(CONFIRMATION_REASON)
        )
        request = replace(
            self.request.restore, operation=self.record_new_operation(stage.run), confirmed=is_confirmed
        )
        if stage.abilities.restores_files:  # the bundle of a newer backup would lack the hidden files
            request = replace(request, options=LayOptions(victim, self.bundle_snapshot))
        elif stage.abilities.replaces_member:
            request = replace(request, options=ReplacementOptions(victim, LATEST))
        elif stage.at and request.settings.backup.continuous:
            request = replace(request, options=RestoreOptions(moment=MomentChoice()))
        if stage.store == "second":
            assert self.request.second
            request = replace(request, store=self.request.second)
        child = await self.start_child(stage.run, request, OperationResult, situation)
        approval = (
            asyncio.create_task(self.approve_operation(request.operation))
            if self.approver and not is_confirmed
            else None
        )
        self.is_recovering = True
        try:
            result = await child
        finally:
            if not is_abandoned():
                self.is_recovering = False
        if approval:
            await approval
        self.observations = replace(
            self.observations, restored=result, approved=result.approved_at or self.observations.approved
        )
        self.add_observations(
            checks=(check_operation_outcome(f"stage {number}", result),),
            findings=(*result.list_faults(), *list_manual_decisions(result)),
        )

    @property
    def approver(self) -> str:
        """Return the person who approved in advance. An absent one is asked too, to test that this does not count."""
        return self.request.actor if self.request.scenario.absent else self.request.confirmed

    async def approve_operation(self, operation: str) -> None:
        """Approve the operation in advance. If that is impossible, it waits for a person, as in an incident."""
        task = ApproveInput(
            timeouts.get_server_names().workflow(self.request.cluster, Lock.NODES), operation, self.approver
        )
        options = timeouts.build_step_options(self.request.scenario.limits.duration)
        is_absent = bool(self.request.scenario.absent)
        try:
            verdict: str = await workflow.execute_activity("drill.approve", task, result_type=str, **options)
        except ActivityError as error:
            if is_absent:
                self.add_observations(
                    checks=(Check("absent", f"{self.approver} cannot approve it", format_error(error), passed=True),)
                )
            else:
                self.add_observations(findings=(f"{self.approver}'s approval did not count: {format_error(error)}",))
            return
        if verdict:
            self.observations = replace(self.observations, approved=workflow.time())
        if is_absent:
            self.add_observations(
                checks=(Check("absent", f"{self.approver} cannot approve it", verdict or "-", passed=False),)
            )

    def record_new_operation(self, kind: str) -> str:
        operation = make_operation_id(kind)
        self.observations = replace(self.observations, operations=(*self.observations.operations, operation))
        return operation

    async def run_step[T](
        self,
        key: str,
        title: str,
        verb: str,
        task: DrillStepInput | FaultInput | WatchInput | MistakeInput | DamageInput,
        result_type: type[T],
        patience_s: float,
        *,
        attempts: int = CHILD_ATTEMPTS,
        place: str = "cluster",
        bulk: bool = False,
    ) -> T:
        self.title = title
        self.show_step(key, place, title, "running")
        options: dict[str, Any] = (timeouts.build_stream_options if bulk else timeouts.build_step_options)(patience_s)
        policy: RetryPolicy = replace(options.pop("retry_policy"), maximum_attempts=attempts)
        try:
            answer: T = await workflow.execute_activity(
                verb, task, result_type=result_type, retry_policy=policy, summary=title, **options
            )
        except ActivityError:
            self.show_step(key, place, title, "failed")
            raise
        self.show_step(key, place, title, "done")
        return answer

    def add_step_title(self, stage: Stage, short_title: str) -> str:
        """Return the whole title of a step of this stage, and keep the short one for the chart."""
        title = f"{stage.title}: {short_title}"
        self.short_titles[title] = short_title
        return title

    def show_step(self, key: str, place: str, title: str, state: str) -> None:
        previous = self.steps.get((key, place))
        now = workflow.time()
        started_at = previous.started if previous and previous.started and state != "running" else now
        duration_s = None if state == "running" else round(now - started_at, 3)
        self.titles[key] = title
        self.steps[key, place] = StepRecord(key, place, state, started_at, duration_s)

    def list_periods(self) -> tuple[DrillPeriod, ...]:
        """List the steps in the order of their starts. A step on several nodes is one period."""
        by_key = dict[str, list[StepRecord]]()
        for (key, _), step in self.steps.items():
            by_key.setdefault(key, []).append(step)
        by_key.pop("look", None)  # every stage repeats it, and it changes nothing
        titles = dict(self.titles)
        for number in range(1, len(self.request.scenario.stages) + 1):  # a chart has room only for a short title
            own = (key for key in by_key if key.endswith(f"-{number}"))
            titles |= {key: f"Stage {number}: {self.short_titles.get(titles[key], titles[key])}" for key in own}
        periods = (
            DrillPeriod(
                titles[key],
                min(each.started or 0.0 for each in steps),
                max((each.started or 0.0) + (each.duration_s or 0.0) for each in steps),
                "done" if all(each.state == "done" for each in steps) else "failed",
            )
            for key, steps in by_key.items()
        )
        return tuple(sorted(periods, key=lambda each: each.since))

    def take_turn(self) -> int:
        self.turn += 1
        return self.turn

    def add_observations(
        self, checks: tuple[Check, ...] = (), stopped: str = "", findings: tuple[str, ...] = ()
    ) -> None:
        observations = self.observations
        self.observations = replace(
            observations,
            checks=(*observations.checks, *checks),
            stopped=observations.stopped or stopped,
            findings=(*observations.findings, *findings),
        )

    async def seal_record(self, outcome: dict[str, Any]) -> None:
        await self.decision_log.write_decisions()
        request = self.request
        entry = RecordFile(request.operation, request.cluster, request.store, "outcome.json", canonical_json(outcome))
        await finish_despite_cancel(
            workflow.execute_activity("ledger.seal", entry, **timeouts.build_record_options())
        )

    @workflow.query
    def progress(self) -> OperationProgress:
        return OperationProgress(
            operation=self.request.operation,
            phase="running",
            cancelled_by=self.cancelled_by,
            title=self.title,
            steps=tuple(self.steps.values()),
            titles=dict(self.titles),
        )
