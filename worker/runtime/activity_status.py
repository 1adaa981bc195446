"""Read the state of running activities from the server: last heartbeat, attempt, error and next attempt."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from temporalio.api.common.v1 import Payloads
from temporalio.api.failure.v1 import Failure
from temporalio.api.workflow.v1 import PendingActivityInfo
from temporalio.client import WorkflowExecutionDescription
from temporalio.contrib.pydantic import pydantic_data_converter
from temporalio.exceptions import TimeoutType

from workflows.timeouts import describe_timeout

if TYPE_CHECKING:
    from quorate.engine.operation import OperationProgress


@dataclass(frozen=True, slots=True)
class ActivityStatus:
    """The state of one activity that runs or is being retried."""

    place: str
    text: str  # of the last heartbeat
    attempt: int
    at: float | None  # time of that heartbeat
    failure: str = ""  # why the last attempt failed
    kind: str = ""  # kind of that error
    next_at: float | None = None  # when the next attempt begins, if none runs
    since: float | None = None  # when the running attempt began


async def read_activities(
    seen: WorkflowExecutionDescription, progress: "OperationProgress | None"
) -> tuple[ActivityStatus, ...]:
    """Return pending activities in the order in which they were scheduled, which is that of the running steps."""
    pending = sorted(seen.raw_description.pending_activities, key=lambda each: int(each.activity_id or 0))
    pending = [each for each in pending if each.activity_type.name != "comparison.look"]  # it runs beside the steps
    running = [step.host for step in (progress.steps if progress else ()) if step.state == "running"]
    places = running if len(running) == len(pending) else [each.activity_type.name for each in pending]
    return tuple([await read_activity(place, each) for place, each in zip(places, pending, strict=True)])


async def read_activity(place: str, pending: PendingActivityInfo) -> ActivityStatus:
    failure, again = unwrap_failure(pending.last_failure), pending.HasField("next_attempt_schedule_time")
    beaten = pending.HasField("last_heartbeat_time")
    return ActivityStatus(
        place=place,
        text=await read_heartbeat_text(pending.heartbeat_details),
        attempt=pending.attempt,
        at=pending.last_heartbeat_time.seconds if beaten else None,
        failure=describe_last_failure(failure),
        kind=failure.application_failure_info.type,
        next_at=pending.next_attempt_schedule_time.seconds if again else None,
        since=pending.last_started_time.seconds if pending.HasField("last_started_time") and not again else None,
    )


def unwrap_failure(failure: Failure) -> Failure:
    """Return the step's own failure. The server shortens a large one, and wraps it in a message about its size."""
    wrapped = failure.HasField("server_failure_info") and failure.HasField("cause")
    return failure.cause if wrapped else failure


def describe_last_failure(failure: Failure) -> str:
    """Return why the last attempt failed, in Quorate's words; "" if none has failed."""
    if not failure.HasField("timeout_failure_info"):
        return failure.message
    kind, before = failure.timeout_failure_info.timeout_type, unwrap_failure(failure.cause)
    last_error = before.message if before.HasField("application_failure_info") else ""
    return describe_timeout(TimeoutType(kind) if kind else None, last_error)


async def read_heartbeat_text(details: Payloads) -> str:
    said = await pydantic_data_converter.decode(details.payloads)
    return str(said[0]) if said else ""
