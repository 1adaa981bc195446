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

from quorate.common.converge import Receipt
from quorate.common.operation_ids import format_operation_id
from quorate.engine.approval import ApprovalVerdict
from quorate.engine.operation import GivenApproval, OperationRequest
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.plan import HoldChoice, Plan
from quorate.engine.undeletion import Omission, UndeletedObjects
from quorate.runbooks.table import find_runbook
from quorate.undelete.runbook import CREATE_STEP, encode_undeleted_objects
from tests.support.daemon.queues import STEPS_QUEUE
from tests.support.daemon.temporal_worker import build_worker
from tests.support.endings import Ending, Handle, decided, ended
from tests.support.released.sample_files import HISTORIES, RELEASED, read_json
from tests.support.restore.restore_on_fakes import RestoreOnFakes, approve
from worker.daemon.temporal.registry import WORKFLOWS

SUCCESSES = {
    "migrate": "migrated",
    "revert": "reverted",
    "rotate-authority": "rotated",
    "scale": "scaled",
    "set-flags": "configured",
    "start-member": "started",
    "undelete": "undeleted",
    "update-member": "updated",
    "upgrade": "upgraded",
}
USUAL_ENDINGS = ("refused", "undone", "aborted")
OTHER_ENDINGS = {
    "revert": ("refused", "cancelled", "aborted"),  # its only step is the point of no return
    "set-flags": ("refused", "aborted"),  # a lab records `undone`
    "undelete": (*USUAL_ENDINGS, "incomplete"),
}


def read_request_and_plan(runbook: str) -> tuple[OperationRequest, Plan]:
    path = max(RELEASED.glob(f"*/histories/{runbook}/{SUCCESSES[runbook]}.json.gz"))
    events = json.loads(read_json(path))["events"]
    request = events[0]["workflowExecutionStartedEventAttributes"]["input"]
    plan = find_plan(events)
    assert plan, f"{path} has no plan"
    return decode_payload(request, OperationRequest), plan


def find_plan(events: list[dict[str, Any]]) -> Plan | None:
    """Return the first plan that an activity has returned."""
    for event in events:
        result = event.get("activityTaskCompletedEventAttributes", {}).get("result")
        if result and b'"chosen":' in base64.b64decode(result["payloads"][0].get("data", "")):
            return decode_payload(result, Plan)
    return None


def decode_payload(encoded: dict[str, Any], kind: type) -> Any:
    return get_type_adapter(kind).validate_json(base64.b64decode(encoded["payloads"][0]["data"]))


async def end_recorded_plan(runbook: str, ending: str, fakes: RestoreOnFakes) -> Handle:
    """Reach one of these endings.

    `refused`: another plan was approved. `undone`: the first step fails once. `aborted`: its undo fails too, or the
    point of no return fails. `cancelled`: a person approves, and cancels before the first step. `incomplete`: the
    cluster rejects the last object of an undelete.
    """
    request, plan = read_request_and_plan(runbook)
    answers = {f"plan.{runbook}": plan, "approvals.check": ApprovalVerdict(request.actor)}
    if ending == "incomplete":
        answers[CREATE_STEP.verb] = reject_last_object(plan)
    failing, workflow_id = list_failing_verbs(plan, ending), f"quorate/{uuid4()}/op"

    @activity.defn(dynamic=True)
    async def answer_step(arguments: Sequence[RawValue]) -> Any:
        name = activity.info().activity_type
        if name in failing:
            raise ApplicationError("the step was told to fail", type="failed", non_retryable=True)
        if ending == "cancelled" and b"plan-again.json" in arguments[0].payload.data:
            await fakes.client.get_workflow_handle(workflow_id).execute_update("cancel", "ann")
        return answers.get(name, Receipt())

    approved = {"refused": "0" * 64, "cancelled": ""}.get(ending, plan.chosen.digest())
    async with build_worker(
        fakes.client, task_queue=STEPS_QUEUE, workflows=WORKFLOWS, activities=[answer_step], max_cached_workflows=0
    ):
        handle = await fakes.client.start_workflow(
            runbook, replace(request, approved=approved), id=workflow_id, task_queue=STEPS_QUEUE
        )
        if ending == "cancelled":
            await approve(handle, GivenApproval(plan.chosen.digest(), request.actor))
        if ending == "aborted":
            await decided(handle, HoldChoice.ABORT)
        await ended(handle)
    return handle


def list_failing_verbs(plan: Plan, ending: str) -> tuple[str, ...]:
    first = plan.chosen.steps[0]
    if ending != "aborted":
        return (first.verb,) if ending == "undone" else ()
    return (
        (first.verb, first.undo) if first.undo else (next(step.verb for step in plan.chosen.steps if step.commits),)
    )


def reject_last_object(plan: Plan) -> Receipt:
    *created, rejected = plan.chosen.undeletion.creates
    failed = (Omission(str(rejected), "exceeded quota"),)
    done = UndeletedObjects(plan.chosen.undeletion.namespace, tuple(created), failed=failed)
    return Receipt(facts=encode_undeleted_objects(done))


ON_RECORDED_PLANS: dict[str, Ending] = {
    f"{runbook}/{ending}": partial(end_recorded_plan, runbook, ending)
    for runbook in SUCCESSES
    for ending in OTHER_ENDINGS.get(runbook, USUAL_ENDINGS)
}


def list_recorded_operations() -> Iterator[tuple[Plan | None, dict[str, Any]]]:
    """The plan and the result of every recorded history that has a result, each with a new id."""
    for number, path in enumerate(HISTORIES):
        events = json.loads(read_json(path))["events"]
        plan = find_plan(events)
        result = events[-1].get("workflowExecutionCompletedEventAttributes", {}).get("result")
        outcome = json.loads(base64.b64decode(result["payloads"][0].get("data", "")) or "null") if result else None
        if isinstance(outcome, dict) and outcome.get("operation") and find_runbook(path.parent.name):
            operation = format_operation_id(path.parent.name, 1_790_000_000_000, number)
            yield plan and replace(plan, operation=operation), outcome | {"operation": operation}
