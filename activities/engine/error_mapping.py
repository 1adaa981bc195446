"""Convert errors to Temporal's, with everything that a person needs to know. No other module does that."""

import asyncio
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from temporalio import activity
from temporalio.exceptions import ApplicationError, FailureError
from temporalio.worker import ActivityInboundInterceptor, ExecuteActivityInput, Interceptor

from activities.attempt import Attempt
from activities.engine.attempt_limit import AttemptTimeoutError, run_attempt
from activities.engine.attempt_times import PAUSE_S, AttemptTimes
from activities.links import MeasuredLinks
from quorate.engine.step_budget import compute_step_budget_s
from quorate.errors import QuorateError, Unreachable
from quorate.link import STEP_ROUND_TRIPS

ATTEMPTS_MAX = 3  # for an error that is not Unreachable


@dataclass
class ErrorInterceptor(Interceptor):
    """The interceptor of one worker. It remembers how long every step has been tried."""

    attempt_times: AttemptTimes = field(default_factory=AttemptTimes)
    links: MeasuredLinks = field(default_factory=MeasuredLinks)

    def intercept_activity(self, next: ActivityInboundInterceptor) -> ActivityInboundInterceptor:  # noqa: A002
        return ErrorMapper(next, self.attempt_times, self.links)


class ErrorMapper(ActivityInboundInterceptor):
    """Handles one attempt of one activity."""

    def __init__(self, next: ActivityInboundInterceptor, attempt_times: AttemptTimes, links: MeasuredLinks) -> None:  # noqa: A002
        super().__init__(next)
        self.attempt_times, self.links = attempt_times, links

    async def execute_activity(self, input: ExecuteActivityInput) -> Any:  # noqa: A002
        info = activity.info()
        key = f"{info.workflow_run_id} {info.activity_id}"
        budget_s = self.links.extend_wait(compute_step_budget_s(info.schedule_to_close_timeout), 2 * STEP_ROUND_TRIPS)
        limit_s = self.links.extend_wait(compute_step_budget_s(info.start_to_close_timeout), STEP_ROUND_TRIPS)
        spent_s = self.attempt_times.begin_attempt(key, info.attempt, limit_s)
        attempt = Attempt(self.attempt_times.by_activity[key].furthest_bytes)

        def end_attempt(*, is_final: bool = False) -> float:
            return self.attempt_times.end_attempt(
                key, info.attempt, advancing_s=attempt.advancing_s, is_final=is_final
            )

        if spent_s >= budget_s:
            end_attempt(is_final=True)
            raise build_timeout(f"it did not end in {info.attempt - 1} attempts and {spent_s:.0f} s", is_final=True)
        try:
            result = await run_attempt(attempt, limit_s, partial(super().execute_activity, input))
        except FailureError, asyncio.CancelledError:  # Temporal's own errors, such as a cancel
            end_attempt()
            raise
        except AttemptTimeoutError as error:
            raise build_timeout(str(error), is_final=end_attempt() + PAUSE_S >= budget_s) from None
        except Exception as error:
            kind = error.kind if isinstance(error, QuorateError) else QuorateError.kind
            activity.logger.warning("%s: %s", kind, error, exc_info=not isinstance(error, QuorateError))
            # If the pause would use the rest of the time, this error is the last one, so that it gives the reason.
            raise to_application_error(error, info.attempt, timed_out=end_attempt() + PAUSE_S >= budget_s) from error
        end_attempt(is_final=True)
        return result


def build_timeout(message: str, *, is_final: bool) -> ApplicationError:
    return ApplicationError(message, 10, "", type="timeout", non_retryable=is_final)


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
