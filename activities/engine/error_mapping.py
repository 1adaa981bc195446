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

ATTEMPTS_MAX = 3  # for an error that is not Unreachable


@dataclass
class ErrorInterceptor(Interceptor):
    """The interceptor of one worker. It remembers how long every step has been tried."""

    attempt_times: AttemptTimes = field(default_factory=AttemptTimes)

    def intercept_activity(self, next: ActivityInboundInterceptor) -> ActivityInboundInterceptor:  # noqa: A002
        return ErrorMapper(next, self.attempt_times)


class ErrorMapper(ActivityInboundInterceptor):
    """Handles one attempt of one activity."""

    def __init__(self, next: ActivityInboundInterceptor, attempt_times: AttemptTimes) -> None:  # noqa: A002
        super().__init__(next)
        self.attempt_times = attempt_times

    async def execute_activity(self, input: ExecuteActivityInput) -> Any:  # noqa: A002
        info = activity.info()
        key = f"{info.workflow_run_id} {info.activity_id}"
        budget_s = compute_step_budget_s(info.schedule_to_close_timeout)
        attempt_timeout_s = info.start_to_close_timeout.total_seconds() if info.start_to_close_timeout else budget_s
        if (spent_s := self.attempt_times.begin_attempt(key, info.attempt, attempt_timeout_s)) >= budget_s:
            self.attempt_times.end_attempt(key, info.attempt, is_final=True)
            raise ApplicationError(
                f"it did not end within {spent_s:.0f} s", 10, "", type="timeout", non_retryable=True
            )
        try:
            result = await super().execute_activity(input)
        except (FailureError, asyncio.CancelledError):  # Temporal's own errors, such as a cancel
            self.attempt_times.end_attempt(key, info.attempt)
            raise
        except Exception as error:
            kind = error.kind if isinstance(error, QuorateError) else QuorateError.kind
            activity.logger.warning("%s: %s", kind, error, exc_info=not isinstance(error, QuorateError))
            timed_out = self.attempt_times.end_attempt(key, info.attempt) >= budget_s
            raise to_application_error(error, info.attempt, timed_out=timed_out) from error
        self.attempt_times.end_attempt(key, info.attempt, is_final=True)
        return result


def to_application_error(error: Exception, attempt: int, *, timed_out: bool = False) -> ApplicationError:
    """Convert the error: its type is our kind, its details are the exit code and the next command.

    A step is retried until its time is over if a node or store does not answer. An error in an answer, or an
    unexpected one, is final after the third attempt.
    """
    if not isinstance(error, QuorateError):
        message = f"{type(error).__name__}: {error}"
        return ApplicationError(
            message, 1, "", type=QuorateError.kind, non_retryable=timed_out or attempt >= ATTEMPTS_MAX
        )
    is_last_attempt = timed_out or (attempt >= ATTEMPTS_MAX and not isinstance(error, Unreachable))
    is_final = is_last_attempt or not error.retryable
    return ApplicationError(str(error), error.exit_code, str(error.advice), type=error.kind, non_retryable=is_final)
