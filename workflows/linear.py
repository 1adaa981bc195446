"""A runbook that changes no node: its steps run in order, and every outcome is recorded."""

from dataclasses import asdict, replace
from typing import Any, ClassVar

from temporalio import workflow
from temporalio.exceptions import ActivityError, ApplicationError
from temporalio.exceptions import TimeoutError as TemporalTimeoutError

with workflow.unsafe.imports_passed_through():
    from quorate.common.audit import canonical_json
    from quorate.engine.approved_plan import Step
    from quorate.engine.operation import OperationProgress, StepRecord
    from quorate.engine.operation_records import RecordFile
    from workflows import timeouts


TIMEOUT_PATCH = "a time-out is recorded"
STEP_ATTEMPTS = 5  # a failure leaves nothing to undo, and the next run is due soon


class LinearOperation:
    """Runs steps in order. `task` is the input of the next activity: request, step, turn, and earlier results."""

    steps: ClassVar[tuple[Step, ...]]
    task: Any

    def use_request(self, request: Any) -> None:
        """Replace the request by the one that the daemon has admitted."""
        self.task = replace(self.task, request=request)

    async def run_steps(self) -> Any:
        """Run all steps, each through `run_next_step`."""
        raise NotImplementedError

    async def run_and_seal(self) -> Any:
        """Seal the record of the outcome. After a failure, do that before the error is raised."""
        try:
            result = await self.run_steps()
        except (ActivityError, ApplicationError) as error:
            # The cause, without the wrapper that names the activity.
            cause = error if isinstance(error, ApplicationError) else error.cause
            if isinstance(cause, TemporalTimeoutError) and workflow.patched(TIMEOUT_PATCH):
                await self.seal_failure("timeout", f"step {self.task.step}: {timeouts.describe_failure(cause)}")
            if not isinstance(cause, ApplicationError):
                raise
            await self.seal_failure(cause.type, cause.message)
            raise cause from None
        await self.seal_record(asdict(result))
        return result

    def build_progress(self) -> OperationProgress:
        """Return the progress: one step at a time, on one node or store."""
        turn = max(1, self.task.turn)
        records = tuple(StepRecord(step.key, "cluster", "done") for step in self.steps[: turn - 1])
        step = self.steps[turn - 1]
        return OperationProgress(
            operation=self.task.request.operation,
            phase="running",
            title=step.title,
            steps=(*records, StepRecord(step.key, "cluster", "running")),
            titles={step.key: step.title for step in self.steps},
        )

    async def seal_failure(self, kind: str | None, message: str) -> None:
        error = {"kind": kind, "message": message}
        await self.seal_record({"operation": self.task.request.operation, "outcome": "failed", "error": error})

    async def seal_record(self, outcome: dict[str, Any]) -> None:
        request = self.task.request
        entry = RecordFile(request.operation, request.cluster, request.store, "outcome.json", canonical_json(outcome))
        await workflow.execute_activity("ledger.seal", entry, **timeouts.build_record_options(bulk=True))

    def skip_step(self) -> None:
        """Skip the next step, which has nothing to do."""
        self.task = replace(self.task, turn=self.task.turn + 1)

    async def run_next_step[T](self, result_type: type[T], attempts: int = STEP_ATTEMPTS) -> T:
        """Run the next step."""
        step = self.steps[self.task.turn]
        self.task = replace(self.task, step=step.key, turn=self.task.turn + 1)
        options: dict[str, Any] = timeouts.build_stream_options(step.patience_s)
        policy = replace(options.pop("retry_policy"), maximum_attempts=attempts)
        answer: T = await workflow.execute_activity(
            step.verb, self.task, result_type=result_type, retry_policy=policy, summary=step.title, **options
        )
        return answer
