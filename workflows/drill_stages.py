"""Parts of the stages of a drill: displayed steps, notes for the verdict, and operations that it starts."""

import asyncio
from dataclasses import replace
from typing import Any

from temporalio import workflow
from temporalio.common import RetryPolicy
from temporalio.exceptions import ActivityError, ChildWorkflowError, WorkflowAlreadyStartedError

with workflow.unsafe.imports_passed_through():
    from quorate.audit import canonical_json
    from quorate.backup.catalogue import LATEST
    from quorate.continuous.moment_choice import MomentChoice
    from quorate.drill.checks import (
        check_backup_outcome,
        check_backup_without_store,
        check_operation_outcome,
        list_manual_decisions,
    )
    from quorate.drill.targets import replace_store_endpoint
    from quorate.engine.operation import OperationProgress, OperationResult, StepRecord
    from quorate.engine.operation_lock import Lock
    from quorate.engine.operation_records import RecordFile
    from quorate.engine.options import LayOptions, ReplacementOptions, RestoreOptions
    from quorate.engine.recovery_times import Check
    from quorate.runbooks.backup import BACKUP_WORKFLOW, BackupResult
    from quorate.runbooks.drill import (
        DRILL_STEPS,
        LOOK_STEP_S,
        ApproveInput,
        DamageInput,
        DrillObservations,
        DrillRequest,
        DrillStepInput,
        FaultInput,
        MistakeInput,
        WatchInput,
    )
    from quorate.runbooks.prove import PROVE_WORKFLOW, ProveResult
    from quorate.scenario.fields import Stage
    from quorate.schedule.due_runs import ScheduleSituation
    from workflows import timeouts
    from workflows.cancellable_work import CancellableWork
    from workflows.child_operations import (
        BOUND_CHILD,
        ChildRequest,
        format_error,
        make_operation_id,
        start_child_operation,
    )
    from workflows.uncancellable import finish_despite_cancel

CHILD_ATTEMPTS = 3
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
        self.title = DRILL_STEPS[0].title
        self.bundle_snapshot = ""  # the backup from whose bundle hidden files are laid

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
            match stage.run:
                case "prove":
                    await self.run_proof(situation)
                case "backup":
                    await self.run_backup(number, stage, situation)
                case _:
                    await self.run_planned_operation(number, stage, victim, situation)
        except WorkflowAlreadyStartedError:
            self.add_observations(stopped=f"another {stage.run} runs at the moment")
        except (ActivityError, ChildWorkflowError) as error:
            self.add_observations(
                checks=(Check(f"stage {number}: {stage.run}", "it ends", format_error(error), passed=False),)
            )
        self.show_step(key, "cluster", stage.title, "done")

    async def start_child[T](
        self, kind: str, request: ChildRequest, result_type: type[T], situation: ScheduleSituation, slot: str = ""
    ) -> workflow.ChildWorkflowHandle[Any, T]:
        return await start_child_operation(
            kind, request, result_type, situation.attributes, self.request.version, BOUND_CHILD, slot
        )

    async def run_proof(self, situation: ScheduleSituation) -> None:
        assert self.request.prove
        request = replace(self.request.prove, operation=self.record_new_operation(PROVE_WORKFLOW))
        proof = await (await self.start_child(PROVE_WORKFLOW, request, ProveResult, situation))
        self.observations = replace(self.observations, proved=proof)
        self.add_observations(findings=proof.findings)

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
        if stage.run == "lay":  # the bundle of a newer backup would lack the hidden files
            request = replace(request, options=LayOptions(victim, self.bundle_snapshot))
        elif stage.run == "replace-member":
            request = replace(request, options=ReplacementOptions(victim, LATEST))
        elif stage.at and request.settings.backup.continuous:
            request = replace(request, options=RestoreOptions(moment=MomentChoice()))
        if stage.store == "second":
            assert self.request.second
            request = replace(request, store=self.request.second)
        child = await self.start_child(stage.run, request, OperationResult, situation, Lock.NODES)
        approval = (
            asyncio.create_task(self.approve_operation(request.operation))
            if self.approver and not is_confirmed
            else None
        )
        result = await child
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

    def show_step(self, key: str, place: str, title: str, state: str) -> None:
        previous = self.steps.get((key, place))
        now = workflow.time()
        started_at = previous.started if previous and previous.started and state != "running" else now
        duration_s = None if state == "running" else round(now - started_at, 3)
        self.titles[key] = title
        self.steps[key, place] = StepRecord(key, place, state, started_at, duration_s)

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
