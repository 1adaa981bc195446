"""The usual timeouts and retries of activities. `plan_query.py` and `active_daemon.py` have their own.

A step on a node can be repeated at any time, so the step of a killed worker is retried until its time is used up.
DidNotConverge and refusals are not retried. `activities/engine/interceptors.py` measures the time where the step
runs, because Temporal's own timeout would continue while no daemon runs, and would end a large transfer.
"""

from datetime import timedelta
from typing import Any

from temporalio import workflow
from temporalio.common import RetryPolicy
from temporalio.exceptions import (
    ActivityError,
    ApplicationError,
    CancelledError,
    ChildWorkflowError,
    TerminatedError,
    TimeoutType,
)
from temporalio.exceptions import TimeoutError as TemporalTimeoutError
from temporalio.workflow import ActivityCancellationType

from quorate.engine.step_budget import UNATTENDED_TIME
from quorate.engine.temporal_names import ServerNames

HEARTBEAT = timedelta(seconds=5)  # the daemon sends one every second for each activity
PLACE_HEARTBEAT = timedelta(minutes=1)  # a shorter one would let a busy machine lose its place to another backup
CHECK_S = 10.0  # to verify a signature and record the result
SITUATION_S = 10.0  # for the activity `due.situation`, before the backup of an operation
GRACE = timedelta(seconds=30)  # until a worker that was killed late in a step is back


def describe_timeout(kind: TimeoutType | None, last_error: str = "") -> str:
    """Say why the server has ended an attempt. `last_error` is that of the attempt before it."""
    if kind is TimeoutType.HEARTBEAT:
        reason = "the step reported no progress in time: the daemon is busy, cannot reach Temporal, or has stopped"
    elif kind is TimeoutType.SCHEDULE_TO_START:
        reason = "no daemon began the step in time"
    else:
        reason = "the step did not end in time"
    return f"{reason}; before that: {last_error}" if last_error else reason


def describe_failure(error: BaseException | None) -> str:
    """Return the message of a step's failure, in Quorate's words if the server has caused it."""
    if isinstance(error, ActivityError | ChildWorkflowError):  # their messages are only about Temporal's own terms
        return describe_failure(error.cause) if error.cause else "a step failed"
    if isinstance(error, CancelledError):
        return "it was cancelled"
    if isinstance(error, TerminatedError):
        return f"somebody terminated it on the Temporal server: {error.message}"
    if isinstance(error, TemporalTimeoutError):
        return describe_timeout(error.type, error.cause.message if isinstance(error.cause, ApplicationError) else "")
    return getattr(error, "message", str(error))


def get_server_names() -> ServerNames:
    """Return the names of the inventory that this workflow belongs to."""
    return ServerNames.of(workflow.info().workflow_id)


def build_step_options(patience_s: float) -> dict[str, Any]:
    """Build the options of a step that changes nodes. It is retried until its time is used up."""
    return {
        "task_queue": get_server_names().steps_queue,
        "schedule_to_close_timeout": UNATTENDED_TIME + timedelta(seconds=2 * patience_s) + GRACE,
        "start_to_close_timeout": UNATTENDED_TIME + timedelta(seconds=patience_s) + GRACE,
        "heartbeat_timeout": HEARTBEAT,
        "retry_policy": RetryPolicy(
            initial_interval=timedelta(milliseconds=500),
            maximum_interval=timedelta(seconds=5),
            non_retryable_error_types=["PayloadsTooLarge"],
        ),
        "cancellation_type": ActivityCancellationType.WAIT_CANCELLATION_COMPLETED,
    }


def build_record_options(*, bulk: bool = False) -> dict[str, Any]:
    """Build the options for writing the operation's record, which is retried without an end."""
    options = (build_stream_options if bulk else build_step_options)(60)
    del options["schedule_to_close_timeout"]
    return options


def build_stream_options(patience_s: float) -> dict[str, Any]:
    """Build the options of a step that moves whole backups. Scheduled ones have a queue of their own."""
    names = get_server_names()
    is_scheduled = workflow.info().task_queue == names.scheduled_queue
    return {
        **build_step_options(patience_s),
        "task_queue": names.scheduled_queue if is_scheduled else names.streams_queue,
    }


def build_place_options() -> dict[str, Any]:
    """Build the options for a place among the scheduled backups. It is awaited and held without a limit."""
    return {
        **build_step_options(0),
        "task_queue": get_server_names().places_queue,
        "schedule_to_close_timeout": None,
        "start_to_close_timeout": UNATTENDED_TIME,
        "heartbeat_timeout": PLACE_HEARTBEAT,
        "cancellation_type": ActivityCancellationType.TRY_CANCEL,
    }
