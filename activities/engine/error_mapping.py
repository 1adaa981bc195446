"""Convert errors to Temporal's, with everything that a person needs to know. No other module does that."""

import asyncio
from dataclasses import dataclass, field
from typing import Any

from temporalio import activity
from temporalio.exceptions import ApplicationError, FailureError
from temporalio.worker import ActivityInboundInterceptor, ExecuteActivityInput, Interceptor

from activities.engine.attempt_times import AttemptTimes
from quorate.engine.step_budget import compute_step_budget_s
from quorate.errors import QuorateError, Unreachable

BELIEVED_ATTEMPTS = 3


@dataclass
class ErrorInterceptor(Interceptor):
    """The interceptor of one worker. It remembers how long every step has been tried."""

    budgets: AttemptTimes = field(default_factory=AttemptTimes)

    def intercept_activity(self, next: ActivityInboundInterceptor) -> ActivityInboundInterceptor:  # noqa: A002
        return ErrorMapper(next, self.budgets)


class ErrorMapper(ActivityInboundInterceptor):
    def __init__(self, next: ActivityInboundInterceptor, budgets: AttemptTimes) -> None:  # noqa: A002
        super().__init__(next)
        self.budgets = budgets

    async def execute_activity(self, input: ExecuteActivityInput) -> Any:  # noqa: A002
        info = activity.info()
        key, most_s = (
            f"{info.workflow_run_id} {info.activity_id}",
            compute_step_budget_s(info.schedule_to_close_timeout),
        )
        attempt_s = info.start_to_close_timeout.total_seconds() if info.start_to_close_timeout else most_s
        if (spent_s := self.budgets.begin(key, info.attempt, attempt_s)) >= most_s:
            self.budgets.close(key)
            raise ApplicationError(
                f"it did not end within {spent_s:.0f} s", 10, "", type="timeout", non_retryable=True
            )
        try:
            answer = await super().execute_activity(input)
        except (FailureError, asyncio.CancelledError):  # Temporal's own errors, such as a cancel
            self.budgets.fail(key, info.attempt)
            raise
        except Exception as error:
            kind = error.kind if isinstance(error, QuorateError) else QuorateError.kind
            activity.logger.warning("%s: %s", kind, error, exc_info=not isinstance(error, QuorateError))
            failure = to_application_error(
                error, info.attempt, timed_out=self.budgets.fail(key, info.attempt) >= most_s
            )
            if failure.non_retryable:
                self.budgets.close(key)
            raise failure from error
        self.budgets.close(key)
        return answer


def to_application_error(error: Exception, attempt: int, *, timed_out: bool = False) -> ApplicationError:
    """Convert the error: its type is our kind, its details are the exit code and the next command.

    A step is retried until its time is over if a node or store does not answer. An error in an answer, or an
    unexpected one, is final after the third attempt.
    """
    if not isinstance(error, QuorateError):
        said = f"{type(error).__name__}: {error}"
        return ApplicationError(
            said, 1, "", type=QuorateError.kind, non_retryable=timed_out or attempt >= BELIEVED_ATTEMPTS
        )
    believed = timed_out or (attempt >= BELIEVED_ATTEMPTS and not isinstance(error, Unreachable))
    final = believed or not error.retryable
    return ApplicationError(str(error), error.exit_code, error.next, type=error.kind, non_retryable=final)
