"""Further endings of the runbooks that only a lab can plan.

The real workflow carries out a plan that was recorded on a lab. Its steps succeed without doing anything, except
the one that is told to fail.
"""

import base64
import json
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any
from uuid import uuid4

from temporalio import activity
from temporalio.common import RawValue
from temporalio.exceptions import ApplicationError

from quorate.converge import Receipt
from quorate.engine.approval import ApprovalVerdict
from quorate.engine.operation import OperationRequest
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.plan import HoldChoice, Plan
from quorate.operation_ids import format_operation_id
from quorate.runbooks import find_runbook
from tests.support.endings import Ending, Handle, decided, ended
from tests.support.queues import STEPS_QUEUE
from tests.support.released import HISTORIES, RELEASED, read_json
from tests.support.restore_on_fakes import RestoreOnFakes
from tests.support.temporal_worker import build_worker
from worker.daemon.temporal.registry import WORKFLOWS

SUCCESSES = {
    "migrate": "migrated",
    "rotate-authority": "rotated",
    "scale": "scaled",
    "start-member": "started",
    "update-member": "updated",
    "upgrade": "upgraded",
}


def read_request_and_plan(runbook: str) -> tuple[OperationRequest, Plan]:
    path = max(RELEASED.glob(f"*/histories/{runbook}/{SUCCESSES[runbook]}.json.gz"))
    events = json.loads(read_json(path))["events"]
    request = events[0]["workflowExecutionStartedEventAttributes"]["input"]
    plan = next(filter(None, (each.get("activityTaskCompletedEventAttributes") for each in events)))["result"]
    return decode_payload(request, OperationRequest), decode_payload(plan, Plan)


def decode_payload(encoded: dict[str, Any], kind: type) -> Any:
    return get_type_adapter(kind).validate_json(base64.b64decode(encoded["payloads"][0]["data"]))


async def end_recorded_plan(runbook: str, ending: str, fakes: RestoreOnFakes) -> Handle:
    """`refused`: another plan was approved. `undone`: the first step fails once. `aborted`: its undo fails too."""
    request, plan = read_request_and_plan(runbook)
    first = plan.chosen.steps[0]
    failing = {"refused": (), "undone": (first.verb,), "aborted": (first.verb, first.undo)}[ending]

    @activity.defn(dynamic=True)
    async def answer_step(_: Sequence[RawValue]) -> Any:
        name = activity.info().activity_type
        if name in failing:
            raise ApplicationError("the disk is read-only", type="failed", non_retryable=True)
        return {f"plan.{runbook}": plan, "approvals.check": ApprovalVerdict(request.actor)}.get(name, Receipt())

    approved = "0" * 64 if ending == "refused" else plan.chosen.digest()
    async with build_worker(
        fakes.client, task_queue=STEPS_QUEUE, workflows=WORKFLOWS, activities=[answer_step], max_cached_workflows=0
    ):
        handle = await fakes.client.start_workflow(
            runbook, replace(request, approved=approved), id=f"quorate/{uuid4()}/op", task_queue=STEPS_QUEUE
        )
        if ending == "aborted":
            await decided(handle, HoldChoice.ABORT)
        await ended(handle)
    return handle


ON_RECORDED_PLANS: dict[str, Ending] = {
    f"{runbook}/{ending}": partial(end_recorded_plan, runbook, ending)
    for runbook in SUCCESSES
    for ending in ("refused", "undone", "aborted")
}


def list_recorded_operations() -> Iterator[tuple[Plan | None, dict[str, Any]]]:
    """The plan and the result of every recorded history that has a result, each with a new id."""
    for number, path in enumerate(HISTORIES):
        events, plan = json.loads(read_json(path))["events"], None
        for event in events:
            result = event.get("activityTaskCompletedEventAttributes", {}).get("result")
            if result and b'"chosen":' in base64.b64decode(result["payloads"][0].get("data", "")):
                plan = decode_payload(result, Plan)
                break
        result = events[-1].get("workflowExecutionCompletedEventAttributes", {}).get("result")
        outcome = json.loads(base64.b64decode(result["payloads"][0].get("data", "")) or "null") if result else None
        if isinstance(outcome, dict) and outcome.get("operation") and find_runbook(path.parent.name):
            operation = format_operation_id(path.parent.name, 1_790_000_000_000, number)
            yield plan and replace(plan, operation=operation), outcome | {"operation": operation}
