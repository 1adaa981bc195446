"""Further endings of an undelete. The real workflow carries out a plan that was recorded on a lab."""

import json
from collections.abc import Sequence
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
from quorate.engine.plan import HoldChoice, Plan
from quorate.engine.undeletion import Omission, UndeletedObjects
from quorate.runbooks.undelete import CREATE_STEP, WAIT_STEP, encode_undeleted_objects
from tests.support.endings import Ending, Handle, decided, ended
from tests.support.queues import STEPS_QUEUE
from tests.support.recorded_plans import decode_payload
from tests.support.released import RELEASED, read_json
from tests.support.restore_on_fakes import RestoreOnFakes
from tests.support.temporal_worker import build_worker
from worker.daemon.temporal.registry import WORKFLOWS

FAILING_VERBS = {"refused": "", "incomplete": "", "undone": WAIT_STEP.verb, "aborted": CREATE_STEP.verb}


async def end_undelete(ending: str, fakes: RestoreOnFakes) -> Handle:
    """`refused`: another plan was approved. `incomplete`: the cluster rejects the last object."""
    events = json.loads(read_json(max(RELEASED.glob("*/histories/undelete/undeleted.json.gz"))))["events"]
    request = decode_payload(events[0]["workflowExecutionStartedEventAttributes"]["input"], OperationRequest)
    results = filter(None, (each.get("activityTaskCompletedEventAttributes") for each in events))
    _admitted_request, planned, *_ = results
    plan = decode_payload(planned["result"], Plan)
    *created, rejected = plan.chosen.undeletion.creates
    done = UndeletedObjects(
        plan.chosen.undeletion.namespace, tuple(created), failed=(Omission(str(rejected), "exceeded quota"),)
    )
    answers = {
        "plan.undelete": plan,
        "approvals.check": ApprovalVerdict(request.actor),
        CREATE_STEP.verb: Receipt(facts=encode_undeleted_objects(done)),
    }

    @activity.defn(dynamic=True)
    async def answer_step(_: Sequence[RawValue]) -> Any:
        if (name := activity.info().activity_type) == FAILING_VERBS[ending]:
            raise ApplicationError("the API server refuses the login", type="failed", non_retryable=True)
        return answers.get(name, Receipt())

    approved = "0" * 64 if ending == "refused" else plan.chosen.digest()
    async with build_worker(
        fakes.client, task_queue=STEPS_QUEUE, workflows=WORKFLOWS, activities=[answer_step], max_cached_workflows=0
    ):
        handle = await fakes.client.start_workflow(
            "undelete", replace(request, approved=approved), id=f"quorate/{uuid4()}/op", task_queue=STEPS_QUEUE
        )
        if ending == "aborted":
            await decided(handle, HoldChoice.ABORT)
        await ended(handle)
    return handle


UNDELETE_ENDINGS: dict[str, Ending] = {f"undelete/{each}": partial(end_undelete, each) for each in FAILING_VERBS}
