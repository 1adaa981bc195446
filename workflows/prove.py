"""Prove a backup by restoring it in the sandbox."""

import asyncio
from dataclasses import replace
from datetime import timedelta
from typing import Any

from temporalio import workflow
from temporalio.exceptions import ActivityError, ApplicationError

with workflow.unsafe.imports_passed_through():
    from quorate.common.errors import Busy, Corrupt, Failed
    from quorate.continuous.changes import Moment
    from quorate.drill.own_checks import PASSES
    from quorate.drill.prove import (
        CHECK_STEP,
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
        describe_moment_problem,
        describe_sandbox_leftover,
    )
    from quorate.drill.sandbox.api_server import COUNTED_KINDS
    from quorate.engine.operation import OperationProgress, StepRecord
    from quorate.engine.recovery_times import Check
    from workflows import timeouts
    from workflows.cancellation import CancellableWork, finish_despite_cancel
    from workflows.child_operations import format_error
    from workflows.linear import STEP_ATTEMPTS, LinearOperation

NO_LIMIT = 0  # no limit except for the step's own time
STEPS_BY_KEY = {step.key: step for step in (*PROVE_STEPS, CHECK_STEP)}


@workflow.defn(name=RUNBOOK.name)
class Prove(LinearOperation, CancellableWork):
    runbook = RUNBOOK
    idle_message = "there is nothing to remove from the sandbox: the proof is starting or about to end"
    steps = PROVE_STEPS

    @workflow.init
    def __init__(self, request: ProveRequest) -> None:
        super().__init__(request.operation, request.cluster)
        self.task: ProveStepInput = ProveStepInput(request, PROVE_STEPS[0].key, 0)
        self.finished_steps: list[str] = []
        self.has_claim = False

    @workflow.run
    async def run(self, _: ProveRequest) -> ProveResult:
        """Restore a backup in the sandbox. After any outcome the sandbox is emptied and the record sealed."""
        result: ProveResult = await self.run_and_seal()
        return result

    async def run_steps(self) -> ProveResult:
        started_at = workflow.time()
        backup = await self.run_step("choose", ProofBackup)
        self.task = self.task.with_backup(backup)
        if not backup.snapshot:
            return build_not_due_result(self.task)
        self.work = asyncio.create_task(self.try_backup())
        try:
            difference = await self.work
        except (ActivityError, asyncio.CancelledError) as error:
            leftovers = await finish_despite_cancel(self.empty_sandbox())
            raise self.build_failure(error, leftovers) from error
        leftovers = await finish_despite_cancel(self.empty_sandbox())
        self.task = replace(self.task, differs=difference, left=leftovers, duration_s=workflow.time() - started_at)
        return await self.run_step("mark", ProveResult)

    async def seal_record(self, outcome: dict[str, Any]) -> None:
        await self.decision_log.write_decisions(bulk=True)
        await super().seal_record(outcome)

    def build_failure(self, error: BaseException, leftovers: str) -> ApplicationError:
        """Build the error, which also names what is left in the sandbox. The backup gets no mark."""
        cause = error.cause if isinstance(error, ActivityError) else None
        if isinstance(cause, ApplicationError):
            message, kind, details = cause.message, cause.type, cause.details
        else:
            message, kind, details = self.cancellation, Failed.kind, ()
        return ApplicationError(
            "; ".join(filter(None, (message, leftovers))), *details, type=kind, non_retryable=True
        )

    async def try_backup(self) -> str:
        self.task = replace(self.task, request=replace(self.task.request, moment=None))
        await self.claim_sandbox()
        difference = await self.compare_up_to_twice()
        if not difference and self.task.request.api_server:
            await self.try_api_server()
        if self.task.chosen.note:
            self.task = replace(self.task, moment_problem=self.task.chosen.note)
        if difference:
            return difference
        if (moment := self.task.chosen.moment) and self.is_served_already(moment):
            self.task = replace(self.task, served_moment=moment)
        elif moment:
            await self.try_moment(moment)
        if self.task.request.checks and not (self.task.unserved or self.task.moment_problem):
            await self.run_own_checks()
        return ""

    def is_served_already(self, moment: Moment) -> bool:
        """Tell whether the change log has no write after the backup that was just restored."""
        served = (self.task.chosen.snapshot, self.task.facts.get("revision"))
        return self.task.request.wants_newest_moment and served == (moment.backup, str(moment.revision))

    async def run_own_checks(self) -> None:
        """An error fails the checks, and says nothing about the backup."""
        try:
            checks = await self.run_cancellable_step(CHECK_STEP.key, tuple[Check, ...])
        except ActivityError as error:
            self.raise_if_cancelled()
            checks = tuple(
                Check(each, PASSES, format_error(error), passed=False) for each in self.task.request.checks
            )
        self.task = replace(self.task, checks=checks)

    async def try_moment(self, moment: Moment) -> None:
        """Restore a moment too. Its errors are findings, so that a damaged log never quarantines a sound backup."""
        proved = self.task
        self.task = replace(
            proved, facts={name: each for name, each in proved.facts.items() if name not in COUNTED_KINDS}
        )
        try:
            problem = await self.restore_moment(moment)
        except ActivityError as error:
            problem = format_error(error)
            self.raise_if_cancelled()
        counts = {f"moment_{kind}": self.task.facts[kind] for kind in COUNTED_KINDS if kind in self.task.facts}
        # A drill times the restore of the moment, which begins when the backup is removed from the sandbox.
        times = {**self.task.times, "choose": proved.times["choose"], "moment": self.task.times.get("remove", 0.0)}
        self.task = replace(proved, turn=self.task.turn)
        if problem:
            self.task = replace(self.task, moment_problem=describe_moment_problem(moment, problem))
        else:
            facts = {**proved.facts, **counts, "moment": str(moment.revision)}
            times = times if proved.request.wants_newest_moment else proved.times
            self.task = replace(self.task, facts=facts, times=times, served_moment=moment)

    async def restore_moment(self, moment: Moment) -> str:
        """Start etcd on the moment, and an API server if one has served the backup. Return what is wrong."""
        await self.run_cancellable_step("remove", type(None), CLEAR_ACTIVITY)
        self.task = replace(self.task, request=replace(self.task.request, snapshot=moment.backup, moment=moment))
        backup = await self.run_cancellable_step("choose", ProofBackup)
        self.task = replace(self.task, chosen=backup)
        restored = await self.run_cancellable_step("restore", RestoredBackup)
        self.task = replace(self.task, restored=restored)
        difference = (await self.run_cancellable_step("start", BackupComparison)).differs
        if difference or self.task.unserved != "":
            return difference
        await self.try_api_server()
        return self.task.unserved or ""

    async def claim_sandbox(self) -> None:
        """Claim the sandbox, and wait while another operation has it."""
        deadline = workflow.time() + SANDBOX_BUSY_S
        while not self.has_claim:
            try:
                await self.run_step("claim", type(None))
                self.has_claim = True
                self.raise_if_cancelled()
            except ActivityError as error:
                if get_cause_kind(error) != Busy.kind or workflow.time() > deadline:
                    raise
                await workflow.sleep(timedelta(seconds=SANDBOX_POLL_S))

    async def compare_up_to_twice(self) -> str:
        """Return why the backup differs from its manifest.

        Try twice, because the network may have damaged the first copy.
        """
        if not await self.restore_and_compare():
            return ""
        await self.run_cancellable_step("remove", type(None), CLEAR_ACTIVITY)
        self.task = replace(self.task, notes=(), facts={})
        return await self.restore_and_compare()

    async def restore_and_compare(self) -> str:
        try:
            restored_backup = await self.run_cancellable_step("restore", RestoredBackup)
            self.task = replace(self.task, restored=restored_backup)
            for key in ("read", "start"):
                comparison = await self.run_cancellable_step(key, BackupComparison)
                if comparison.differs:
                    return comparison.differs
                notes = (*self.task.notes, *([comparison.note] if comparison.note else []))
                self.task = replace(self.task, notes=notes, facts={**self.task.facts, **comparison.facts})
        except ActivityError as error:
            if get_cause_kind(error) != Corrupt.kind:
                raise
            return format_error(error)
        return ""

    async def try_api_server(self) -> None:
        """Start an API server on the data. Its errors are findings, because the backup has already been compared."""
        for key in ("serve", "ask"):
            try:
                api_result = await self.run_cancellable_step(key, ApiServerResult)
            except ActivityError as error:
                api_result = ApiServerResult(wrong=format_error(error))
                self.raise_if_cancelled()
            notes, facts = (*self.task.notes, *api_result.notes), {**self.task.facts, **api_result.facts}
            self.task = replace(self.task, notes=notes, facts=facts, unserved=api_result.wrong)
            if api_result.wrong:
                return

    async def empty_sandbox(self) -> str:
        """Empty the sandbox. Return what is left and the command that removes it, or an empty text."""
        try:
            await self.run_step("remove", type(None), attempts=NO_LIMIT if self.has_claim else STEP_ATTEMPTS)
        except ActivityError as error:
            return describe_sandbox_leftover(self.task.request, format_error(error)) if self.has_claim else ""
        return ""

    async def run_cancellable_step[T](self, key: str, result_type: type[T], verb: str = "") -> T:
        """Run a step, and stop after it if the operation was cancelled meanwhile."""
        answer = await self.run_step(key, result_type, verb)
        self.raise_if_cancelled()
        return answer

    def raise_if_cancelled(self) -> None:
        if self.cancelled_by or workflow.cancellation_reason() is not None:
            raise asyncio.CancelledError

    async def run_step[T](self, key: str, result_type: type[T], verb: str = "", attempts: int = STEP_ATTEMPTS) -> T:
        """Run one step, with a higher turn each time, because a step may be repeated."""
        step = STEPS_BY_KEY[key]
        self.task = replace(self.task, step=key, turn=self.task.turn + 1)
        options: dict[str, Any] = timeouts.build_stream_options(step.patience_s)
        policy = replace(options.pop("retry_policy"), maximum_attempts=attempts)
        answer: T = await workflow.execute_activity(
            verb or step.verb, self.task, result_type=result_type, retry_policy=policy, summary=step.title, **options
        )
        self.finished_steps = [*(each for each in self.finished_steps if each != key), key]
        self.task = replace(self.task, times={**self.task.times, key: workflow.time()})
        return answer

    @workflow.query
    def progress(self) -> OperationProgress:
        step = STEPS_BY_KEY[self.task.step]
        steps = (*PROVE_STEPS, CHECK_STEP) if self.task.request.checks else PROVE_STEPS
        records = tuple(StepRecord(key, "cluster", "done") for key in self.finished_steps if key != step.key)
        return OperationProgress(
            operation=self.task.request.operation,
            phase="running",
            cancelled_by=self.cancelled_by,
            title=step.title,
            steps=(*records, StepRecord(step.key, "cluster", "running")),
            titles={each.key: each.title for each in steps},
        )


def get_cause_kind(error: ActivityError) -> str:
    return (error.cause.type or "") if isinstance(error.cause, ApplicationError) else ""
