"""What surrounds every activity: its heartbeats, its time limit, its count, and the conversion of its errors."""

import asyncio
import threading
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from temporalio import activity
from temporalio.exceptions import ApplicationError, CancelledError, FailureError
from temporalio.worker import (
    ActivityInboundInterceptor,
    ActivityOutboundInterceptor,
    ExecuteActivityInput,
    Interceptor,
)

from activities.attempt import CURRENT_ATTEMPT, Attempt, get_attempt
from activities.links import MeasuredLinks
from quorate.common.errors import QuorateError, Unreachable
from quorate.common.link import STEP_ROUND_TRIPS
from quorate.engine.step_budget import compute_step_budget_s

# Measure how long a step has been tried.
# Temporal's own timeout for all attempts continues while no daemon runs. Here only the time counts in which this
# process worked on the step, and one pause for each attempt of an earlier daemon.

PAUSE_S = 5.0  # longest pause between two attempts while a daemon runs
FORGET_AFTER_S = 3600.0  # Temporal does not announce that a failed or cancelled attempt was the last one
LATE_RESULT_S = 60.0  # if Temporal has not accepted a result, the next attempt begins within this time


@dataclass(slots=True)
class ActivityTime:
    """The time of all attempts at one activity, and the start and end of the last one."""

    attempt: int
    spent_s: float = 0.0
    started_at: float = 0.0
    ended_at: float | None = None
    kept_s: float = FORGET_AFTER_S  # after the end
    furthest_bytes: dict[str, int] = field(default_factory=dict)  # by transfer

    def is_abandoned(self, now: float) -> bool:
        return self.ended_at is not None and now - self.ended_at > self.kept_s


@dataclass(slots=True)
class AttemptTimes:
    """The time spent on each unfinished activity, by its run and id."""

    read_clock: Callable[[], float] = time.monotonic
    by_activity: dict[str, ActivityTime] = field(default_factory=dict)
    lock: threading.Lock = field(default_factory=threading.Lock)

    def begin_attempt(self, key: str, attempt: int, attempt_timeout_s: float) -> float:
        """Note the start of an attempt, and return the time spent before.

        An attempt without an end counts at most `attempt_timeout_s`.
        """
        with self.lock:
            now = self.read_clock()
            self.by_activity = {
                name: entry for name, entry in self.by_activity.items() if not entry.is_abandoned(now)
            }
            if entry := self.by_activity.get(key):
                elapsed_s = now - (entry.started_at if entry.ended_at is None else entry.ended_at)
                entry.spent_s += min(elapsed_s, attempt_timeout_s if entry.ended_at is None else PAUSE_S)
                entry.attempt, entry.started_at, entry.ended_at = attempt, now, None
            else:
                entry = self.by_activity[key] = ActivityTime(attempt, (attempt - 1) * PAUSE_S, started_at=now)
            return entry.spent_s

    def end_attempt(self, key: str, attempt: int, *, advancing_s: float = 0.0, is_final: bool = False) -> float:
        """Note the end of an attempt, and return the time spent. An attempt that was replaced adds nothing.

        A final result does not reset the time, because Temporal may have given up this attempt already. The time in
        which a transfer got further is not spent.
        """
        with self.lock:
            now = self.read_clock()
            entry = self.by_activity.setdefault(key, ActivityTime(attempt, started_at=now))
            if entry.attempt == attempt:
                entry.spent_s += now - entry.started_at - advancing_s
                entry.ended_at, entry.kept_s = now, LATE_RESULT_S if is_final else FORGET_AFTER_S
            return entry.spent_s


# Convert errors to Temporal's, with everything that a person needs to know. Only this interceptor does that.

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


# Send the heartbeats of every activity, whatever its code does.
# A heartbeat says that the daemon lives, so a step on a distant node is not taken for dead. A step that hangs ends
# with the time limit of its attempt.

HEARTBEAT_INTERVAL_S = 1.0


class HeartbeatInterceptor(Interceptor):
    """Comes last, so that it knows the attempt, and other interceptors add their details to each heartbeat."""

    def intercept_activity(self, next: ActivityInboundInterceptor) -> ActivityInboundInterceptor:  # noqa: A002
        return HeartbeatInbound(next)


class HeartbeatInbound(ActivityInboundInterceptor):
    """Handles one attempt of one activity."""

    def init(self, outbound: ActivityOutboundInterceptor) -> None:
        self.repeater = HeartbeatRepeater(outbound)
        super().init(self.repeater)

    async def execute_activity(self, input: ExecuteActivityInput) -> Any:  # noqa: A002
        self.repeater.details = activity.info().heartbeat_details  # those of the attempt before
        repetition = asyncio.create_task(self.repeater.repeat_heartbeat())
        try:
            return await super().execute_activity(input)
        finally:
            repetition.cancel()


class HeartbeatRepeater(ActivityOutboundInterceptor):
    """Repeats the last details with the newest report. A later attempt continues from them, and they show a stall."""

    details: Sequence[Any] = ()

    def heartbeat(self, *details: Any) -> None:
        self.details = details
        super().heartbeat(*details)

    async def repeat_heartbeat(self) -> None:
        attempt = get_attempt()
        while True:
            await asyncio.sleep(HEARTBEAT_INTERVAL_S)
            if text := attempt.transfer_text or attempt.text:
                self.details = (text, *self.details[1:])
            super().heartbeat(*self.details)


# End an attempt that hangs, and stop its threads after that or after a cancel.
# An attempt hangs if it has moved no bytes for its time. Temporal's own limit would also end a large transfer.

CHECK_S = 0.5


class AttemptTimeoutError(Exception):
    """The attempt has used its time. Its thread is not waited for."""


async def run_attempt[T](attempt: Attempt, limit_s: float, work: Callable[[], Awaitable[T]]) -> T:
    """Run the work until it has spent `limit_s` without moving bytes."""
    began, timeout = attempt.read_clock(), asyncio.timeout(None)

    async def watch_attempt() -> None:
        while attempt.read_clock() - began - attempt.moving_s < limit_s:
            await asyncio.sleep(CHECK_S)
            if activity.is_cancelled():  # also if the server has given the attempt up
                attempt.build_stop_error = CancelledError
        attempt.build_stop_error = CancelledError
        timeout.reschedule(0)

    CURRENT_ATTEMPT.set(attempt)
    watch = asyncio.create_task(watch_attempt())
    try:
        async with timeout:
            return await work()
    except TimeoutError:
        if not timeout.expired():
            raise
        report = attempt.transfer_text or attempt.text
        detail = f"; its last report: {report}" if report else ""
        raise AttemptTimeoutError(f"the step did not end within {limit_s:.0f} s{detail}") from None
    finally:
        watch.cancel()


# Count the activities of a worker that run, so that others can wait for them.

STEP_GAP_S = 2.0  # from the end of one step to the beginning of the next, on a busy machine


@dataclass
class StepCounter(Interceptor):
    """The interceptor that counts the running activities of one worker."""

    read_clock: Callable[[], float] = time.monotonic
    running_steps: int = 0
    last_ended_at: float = float("-inf")
    lock: threading.Lock = field(default_factory=threading.Lock)

    def intercept_activity(self, next: ActivityInboundInterceptor) -> ActivityInboundInterceptor:  # noqa: A002
        return CountedActivity(next, self)

    def is_busy(self) -> bool:
        """Tell whether a step runs. The moment between two steps of an operation counts too."""
        with self.lock:
            return self.running_steps > 0 or self.read_clock() - self.last_ended_at < STEP_GAP_S

    def begin_step(self) -> None:
        with self.lock:
            self.running_steps += 1

    def end_step(self) -> None:
        with self.lock:
            self.running_steps -= 1
            self.last_ended_at = self.read_clock()


class CountedActivity(ActivityInboundInterceptor):
    def __init__(self, next: ActivityInboundInterceptor, counter: StepCounter) -> None:  # noqa: A002
        super().__init__(next)
        self.counter = counter

    async def execute_activity(self, input: ExecuteActivityInput) -> Any:  # noqa: A002
        self.counter.begin_step()
        try:
            return await super().execute_activity(input)
        finally:
            self.counter.end_step()
