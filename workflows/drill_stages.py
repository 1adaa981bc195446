"""Parts of the stages of a drill: displayed steps, notes for the verdict, and operations that it starts."""

import asyncio
from dataclasses import replace
from typing import Any, TypeVar

from temporalio import workflow
from temporalio.common import RetryPolicy
from temporalio.exceptions import ActivityError, ChildWorkflowError, WorkflowAlreadyStartedError

with workflow.unsafe.imports_passed_through():
    from quorate.audit import canonical_json
    from quorate.backup.catalogue import LATEST
    from quorate.drill.checks import (
        check_backup_failure,
        check_backup_outcome,
        check_operation_outcome,
        list_manual_decisions,
    )
    from quorate.drill.targets import replace_store_endpoint
    from quorate.engine.operation import OperationProgress, OperationResult, StepRecord
    from quorate.engine.operation_records import RecordFile
    from quorate.engine.options import LayOptions, ReplacementOptions
    from quorate.engine.recovery_times import Check
    from quorate.engine.runbook import Lock
    from quorate.runbooks.backup import BACKUP_WORKFLOW as BACKUP
    from quorate.runbooks.backup import BackupResult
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
    from quorate.runbooks.prove import PROVE_WORKFLOW as PROVE
    from quorate.runbooks.prove import ProveResult
    from quorate.scenario.fields import Stage
    from quorate.schedule.due_runs import ScheduleSituation as Server
    from workflows import timeouts
    from workflows.child_operations import (
        BOUND_CHILD,
        ChildRequest,
        format_error,
        new_operation_id,
        start_child_operation,
    )
    from workflows.uncancellable import finish_despite_cancel

T = TypeVar("T")
CHILD_ATTEMPTS = 3
CONFIRMATION_REASON = "the request of a restore contains the approval of the drill"


class DrillStages:
    """The state of a drill. It is complete before `run`, because an Update may arrive in the very first task."""

    def begin(self, request: DrillRequest) -> None:
        self.request = request
        self.turn = 0
        self.seen = DrillObservations(began=0.0)
        self.steps: dict[tuple[str, str], StepRecord] = {}
        self.titles: dict[str, str] = {}
        self.title = DRILL_STEPS[0].title
        self.work: asyncio.Task[None] | None = None
        self.cancelled_by = self.bundled = ""

    def use_request(self, request: DrillRequest) -> None:
        """Replace the request by the one that the daemon has admitted."""
        self.request = request

    async def carried_out(self, number: int, stage: Stage, victim: str = "") -> None:
        """Run the usual workflow as an operation of its own, which is cancelled together with the drill."""
        key = f"run-{number}"
        self.show(key, "cluster", stage.title, "running")
        try:
            server: Server = await workflow.execute_activity(
                "due.situation", self.request.cluster, result_type=Server, **timeouts.build_step_options(LOOK_STEP_S)
            )
            match stage.run:
                case "prove":
                    await self.prove(server)
                case "backup":
                    await self.backup(number, stage, server)
                case _:
                    await self.change(number, stage, victim, server)
        except WorkflowAlreadyStartedError:
            self.note(stopped=f"another {stage.run} runs at the moment")
        except (ActivityError, ChildWorkflowError) as error:
            self.note(checks=(Check(f"stage {number}: {stage.run}", "it ends", format_error(error), passed=False),))
        self.show(key, "cluster", stage.title, "done")

    async def child(
        self, kind_: str, asked: ChildRequest, answer: type[T], server: Server, slot: str = ""
    ) -> "workflow.ChildWorkflowHandle[Any, T]":
        return await start_child_operation(
            kind_, asked, answer, server.attributes, self.request.version, BOUND_CHILD, slot
        )

    async def prove(self, server: Server) -> None:
        assert self.request.prove
        asked = replace(self.request.prove, operation=self.begins(PROVE))
        proof = await (await self.child(PROVE, asked, ProveResult, server))
        self.seen = replace(self.seen, proved=proof)
        self.note(findings=proof.findings)

    async def backup(self, number: int, stage: Stage, server: Server) -> None:
        """Take a backup, which has to fail while the store is unavailable."""
        assert self.request.backup
        asked = replace(self.request.backup, operation=self.begins(BACKUP))
        if stage.store != "away":
            ended = await (await self.child(BACKUP, asked, BackupResult, server))
            self.note(checks=(check_backup_outcome(f"stage {number}", ended),))
            return
        child = await self.child(
            BACKUP, replace(asked, store=replace_store_endpoint(asked.store)), BackupResult, server
        )
        try:
            told = (await child).outcome
        except ChildWorkflowError as error:
            told = format_error(error)
        self.note(checks=(check_backup_failure(f"stage {number}", told),))

    async def change(self, number: int, stage: Stage, victim: str, server: Server) -> None:
        """Run an operation that changes nodes. It is planned, approved and carried out as in an incident."""
        assert self.request.restore
        assert stage.run
        confirmed = (
            bool(self.request.confirmed)
            and not self.request.scenario.absent
            and workflow.patched(CONFIRMATION_REASON)
        )
        asked = replace(self.request.restore, operation=self.begins(stage.run), confirmed=confirmed)
        if stage.run == "lay":  # the bundle of a newer backup would lack the hidden files
            asked = replace(asked, options=LayOptions(victim, self.bundled))
        elif stage.run == "replace-member":
            asked = replace(asked, options=ReplacementOptions(victim, LATEST))
        if stage.store == "second":
            assert self.request.second
            asked = replace(asked, store=self.request.second)
        child = await self.child(stage.run, asked, OperationResult, server, Lock.NODES)
        approving = asyncio.create_task(self.approve(asked.operation)) if self.approver and not confirmed else None
        ended = await child
        if approving:
            await approving
        self.seen = replace(self.seen, restored=ended, approved=ended.approved_at or self.seen.approved)
        self.note(
            checks=(check_operation_outcome(f"stage {number}", ended),),
            findings=(*(each.message for each in ended.worse), *ended.findings, *list_manual_decisions(ended)),
        )

    @property
    def approver(self) -> str:
        """Return the person who approved in advance. An absent one is asked too, to test that this does not count."""
        return self.request.actor if self.request.scenario.absent else self.request.confirmed

    async def approve(self, operation: str) -> None:
        """Approve the operation in advance. If that is impossible, it waits for a person, as in an incident."""
        task = ApproveInput(
            timeouts.get_server_names().workflow(self.request.cluster, Lock.NODES), operation, self.approver
        )
        options = timeouts.build_step_options(self.request.scenario.limits.duration)
        absent = bool(self.request.scenario.absent)
        try:
            given: str = await workflow.execute_activity("drill.approve", task, result_type=str, **options)
        except ActivityError as error:
            if absent:
                self.note(
                    checks=(Check("absent", f"{self.approver} cannot approve it", format_error(error), passed=True),)
                )
            else:
                self.note(findings=(f"{self.approver}'s approval did not count: {format_error(error)}",))
            return
        if given:
            self.seen = replace(self.seen, approved=workflow.time())
        if absent:
            self.note(checks=(Check("absent", f"{self.approver} cannot approve it", given or "-", passed=False),))

    def begins(self, kind_: str) -> str:
        operation = new_operation_id(kind_)
        self.seen = replace(self.seen, operations=(*self.seen.operations, operation))
        return operation

    async def step(
        self,
        key: str,
        title: str,
        verb: str,
        task: DrillStepInput | FaultInput | WatchInput | MistakeInput | DamageInput,
        kind_: type[T],
        patience_s: float,
        *,
        attempts: int = CHILD_ATTEMPTS,
        place: str = "cluster",
        bulk: bool = False,
    ) -> T:
        self.title = title
        self.show(key, place, title, "running")
        options: dict[str, Any] = (timeouts.build_stream_options if bulk else timeouts.build_step_options)(patience_s)
        policy: RetryPolicy = replace(options.pop("retry_policy"), maximum_attempts=attempts)
        try:
            answer: T = await workflow.execute_activity(
                verb, task, result_type=kind_, retry_policy=policy, summary=title, **options
            )
        except ActivityError:
            self.show(key, place, title, "failed")
            raise
        self.show(key, place, title, "done")
        return answer

    def show(self, key: str, place: str, title: str, state: str) -> None:
        before = self.steps.get((key, place))
        now = workflow.time()
        began = before.started if before and before.started and state != "running" else now
        took = None if state == "running" else round(now - began, 3)
        self.titles[key] = title
        self.steps[key, place] = StepRecord(key, place, state, began, took)

    def next(self) -> int:
        self.turn += 1
        return self.turn

    def note(self, checks: tuple[Check, ...] = (), stopped: str = "", findings: tuple[str, ...] = ()) -> None:
        seen = self.seen
        self.seen = replace(
            seen,
            checks=(*seen.checks, *checks),
            stopped=seen.stopped or stopped,
            findings=(*seen.findings, *findings),
        )

    async def seal(self, outcome: dict[str, Any]) -> None:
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
            title=self.title,
            steps=tuple(self.steps.values()),
            titles=dict(self.titles),
        )
