"""Prove a backup by restoring it in the sandbox."""

import asyncio
from dataclasses import replace
from datetime import timedelta
from typing import Any, TypeVar

from temporalio import workflow
from temporalio.exceptions import ActivityError, ApplicationError

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import OperationProgress, StepRecord
    from quorate.errors import Busy, Corrupt, Failed, Refusal
    from quorate.runbooks.prove import (
        CLEAR_ACTIVITY,
        PROVE_STEPS,
        RUNBOOK,
        SANDBOX_BUSY_S,
        SANDBOX_POLL_S,
        ApiServerResult,
        BackupComparison,
        ProofBackup,
        ProveRequest,
        ProveResult,
        ProveStepInput,
        RestoredBackup,
        build_not_due_result,
        describe_sandbox_leftover,
    )
    from workflows import timeouts
    from workflows.child_operations import format_error
    from workflows.linear import STEP_ATTEMPTS, LinearOperation
    from workflows.uncancellable import finish_despite_cancel

T = TypeVar("T")
NO_LIMIT = 0  # no limit except for the step's own time
STEPS_BY_KEY = {step.key: step for step in PROVE_STEPS}


@workflow.defn(name=RUNBOOK.name)
class Prove(LinearOperation):
    steps = PROVE_STEPS

    @workflow.init
    def __init__(self, request: ProveRequest) -> None:
        self.task: ProveStepInput = ProveStepInput(request, PROVE_STEPS[0].key, 0)
        self.done: list[str] = []
        self.held = False
        self.work: asyncio.Task[str] | None = None
        self.cancelled_by = ""

    @workflow.run
    async def run(self, _: ProveRequest) -> ProveResult:
        """Restore a backup in the sandbox. After any outcome the sandbox is emptied and the record sealed."""
        result: ProveResult = await self.recorded()
        return result

    async def outcome(self) -> ProveResult:
        began = workflow.time()
        chosen = await self.step("choose", ProofBackup)
        self.task = replace(self.task, chosen=chosen)
        if not chosen.snapshot:
            return build_not_due_result(self.task)
        self.work = asyncio.create_task(self.tried())
        try:
            differs = await self.work
        except (ActivityError, asyncio.CancelledError) as error:
            left = await finish_despite_cancel(self.removed())
            raise self.ended(error, left) from error
        left = await finish_despite_cancel(self.removed())
        self.task = replace(self.task, differs=differs, left=left, duration_s=workflow.time() - began)
        return await self.step("mark", ProveResult)

    def ended(self, error: BaseException, left: str) -> ApplicationError:
        """Build the error, which also names what is left in the sandbox. The backup gets no mark."""
        failed = error.cause if isinstance(error, ActivityError) else None
        if isinstance(failed, ApplicationError):
            told, type_, details = failed.message, failed.type, failed.details
        else:
            told, type_, details = f"cancelled by {self.cancelled_by or 'Temporal'}", Failed.kind, ()
        return ApplicationError("; ".join(filter(None, (told, left))), *details, type=type_, non_retryable=True)

    async def tried(self) -> str:
        await self.claimed()
        differs = await self.twice()
        if not differs and self.task.request.api_server:
            await self.served()
        return differs

    async def claimed(self) -> None:
        """Claim the sandbox, and wait while another operation has it."""
        deadline = workflow.time() + SANDBOX_BUSY_S
        while not self.held:
            try:
                await self.step("claim", type(None))
                self.held = True
                self.go_on()
            except ActivityError as error:
                if get_cause_kind(error) != Busy.kind or workflow.time() > deadline:
                    raise
                await workflow.sleep(timedelta(seconds=SANDBOX_POLL_S))

    async def twice(self) -> str:
        """Return why the backup differs from its manifest.

        Try twice, because the network may have damaged the first copy.
        """
        if not await self.once():
            return ""
        await self.forward("remove", type(None), CLEAR_ACTIVITY)
        self.task = replace(self.task, notes=(), facts={})
        return await self.once()

    async def once(self) -> str:
        try:
            restored = await self.forward("restore", RestoredBackup)
            self.task = replace(self.task, restored=restored)
            for key in ("read", "start"):
                compared = await self.forward(key, BackupComparison)
                if compared.differs:
                    return compared.differs
                notes = (*self.task.notes, *([compared.note] if compared.note else []))
                self.task = replace(self.task, notes=notes, facts={**self.task.facts, **compared.facts})
        except ActivityError as error:
            if get_cause_kind(error) != Corrupt.kind:
                raise
            return format_error(error)
        return ""

    async def served(self) -> None:
        """Start an API server on the data. Its errors are findings, because the backup has already been compared."""
        for key in ("serve", "ask"):
            try:
                api_result = await self.forward(key, ApiServerResult)
            except ActivityError as error:
                api_result = ApiServerResult(wrong=format_error(error))
                self.go_on()
            notes, facts = (*self.task.notes, *api_result.notes), {**self.task.facts, **api_result.facts}
            self.task = replace(self.task, notes=notes, facts=facts, unserved=api_result.wrong)
            if api_result.wrong:
                return

    async def removed(self) -> str:
        """Empty the sandbox. Return what is left and the command that removes it, or an empty text."""
        try:
            await self.step("remove", type(None), attempts=NO_LIMIT if self.held else STEP_ATTEMPTS)
        except ActivityError as error:
            return describe_sandbox_leftover(self.task.request, format_error(error)) if self.held else ""
        return ""

    async def forward(self, key: str, result: type[T], verb: str = "") -> T:
        """Run a step, and stop after it if the operation was cancelled meanwhile."""
        answer = await self.step(key, result, verb)
        self.go_on()
        return answer

    def go_on(self) -> None:
        if self.cancelled_by or workflow.cancellation_reason() is not None:
            raise asyncio.CancelledError

    async def step(self, key: str, result: type[T], verb: str = "", attempts: int = STEP_ATTEMPTS) -> T:
        """Run one step, with a higher turn each time, because a step may be repeated."""
        step = STEPS_BY_KEY[key]
        self.task = replace(self.task, step=key, turn=self.task.turn + 1)
        options: dict[str, Any] = timeouts.build_stream_options(step.patience_s)
        policy = replace(options.pop("retry_policy"), maximum_attempts=attempts)
        answer: T = await workflow.execute_activity(
            verb or step.verb, self.task, result_type=result, retry_policy=policy, summary=step.title, **options
        )
        self.done = [*(each for each in self.done if each != key), key]
        self.task = replace(self.task, times={**self.task.times, key: workflow.time()})
        return answer

    @workflow.update
    def cancel(self, by: str) -> str:
        """Stop. The sandbox is emptied as after any other outcome."""
        assert self.work, "the validator has checked it"
        self.cancelled_by = by
        self.work.cancel()
        return "everything is removed from the sandbox"

    @cancel.validator
    def may_be_cancelled(self, by: str) -> None:  # noqa: ARG002 - whoever it is
        if self.work is None or self.work.done():
            raise ApplicationError(
                "there is nothing to remove from the sandbox: the proof is starting or about to end",
                type=Refusal.kind,
            )

    @workflow.query
    def progress(self) -> OperationProgress:
        step = STEPS_BY_KEY[self.task.step]
        done = tuple(StepRecord(key, "cluster", "done") for key in self.done if key != step.key)
        return OperationProgress(
            operation=self.task.request.operation,
            phase="running",
            title=step.title,
            steps=(*done, StepRecord(step.key, "cluster", "running")),
            titles={each.key: each.title for each in PROVE_STEPS},
        )


def get_cause_kind(error: ActivityError) -> str:
    return (error.cause.type or "") if isinstance(error.cause, ApplicationError) else ""
