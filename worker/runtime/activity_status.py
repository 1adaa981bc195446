"""Read the state of running activities from the server: last heartbeat, attempt, error and next attempt."""

from typing import TYPE_CHECKING

from temporalio.api.failure.v1 import Failure
from temporalio.api.workflow.v1 import PendingActivityInfo
from temporalio.client import WorkflowExecutionDescription
from temporalio.contrib.pydantic import pydantic_data_converter
from temporalio.exceptions import TimeoutType

from worker.runtime.operation_status import ActivityStatus
from workflows.timeouts import describe_timeout

if TYPE_CHECKING:
    from quorate.engine.operation import OperationProgress


async def read_activities(
    description: WorkflowExecutionDescription, progress: OperationProgress | None
) -> tuple[ActivityStatus, ...]:
    """Return pending activities in the order in which they were scheduled, which is that of the running steps."""
    pending = sorted(description.raw_description.pending_activities, key=lambda each: int(each.activity_id or 0))
    pending = [each for each in pending if each.activity_type.name != "comparison.look"]  # it runs beside the steps
    running_hosts = [step.host for step in (progress.steps if progress else ()) if step.state == "running"]
    places = running_hosts if len(running_hosts) == len(pending) else [each.activity_type.name for each in pending]
    return tuple([await read_activity(place, each) for place, each in zip(places, pending, strict=True)])


async def read_activity(place: str, pending: PendingActivityInfo) -> ActivityStatus:
    failure, awaits_retry = unwrap_failure(pending.last_failure), pending.HasField("next_attempt_schedule_time")
    is_running = pending.HasField("last_started_time") and not awaits_retry
    has_heartbeat = pending.HasField("last_heartbeat_time")
    details = await pydantic_data_converter.decode(pending.heartbeat_details.payloads)
    return ActivityStatus(
        place=place,
        text=str(details[0]) if details else "",
        attempt=pending.attempt,
        heartbeat_at=pending.last_heartbeat_time.seconds if has_heartbeat else None,
        failure=describe_last_failure(failure),
        error_kind=failure.application_failure_info.type,
        next_attempt_at=pending.next_attempt_schedule_time.seconds if awaits_retry else None,
        started_at=pending.last_started_time.seconds if is_running else None,
    )


def unwrap_failure(failure: Failure) -> Failure:
    """Return the step's own failure. The server shortens a large one, and wraps it in a message about its size."""
    is_wrapper = failure.HasField("server_failure_info") and failure.HasField("cause")
    return failure.cause if is_wrapper else failure


def describe_last_failure(failure: Failure) -> str:
    """Return why the last attempt failed, in Quorate's words; "" if none has failed."""
    if not failure.HasField("timeout_failure_info"):
        return failure.message
    timeout_type, cause = failure.timeout_failure_info.timeout_type, unwrap_failure(failure.cause)
    last_error = cause.message if cause.HasField("application_failure_info") else ""
    return describe_timeout(TimeoutType(timeout_type) if timeout_type else None, last_error)
