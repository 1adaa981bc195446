"""The runbook `revert`: give objects or keys a former version."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from quorate.common.advice import advise
from quorate.common.converge import Receipt
from quorate.common.errors import BadInput
from quorate.engine.approved_plan import Step
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.options import RevertOptions
from quorate.engine.plan import Plan
from quorate.engine.procedure import Procedure
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.undeletion import Omission, Reversion, RevertedItems
from quorate.kubernetes.kinds import REGISTRY_PREFIX
from quorate.runbooks.row import INCOMPLETE
from quorate.runbooks.table import get_runbook
from quorate.undelete.runbook import READING_S, build_approved_plan, check_prefix

WRITE_STEP = Step("write", "Write the former versions", "revert.write", "cluster", patience_s=READING_S, commits=True)
REVERT_PAGE = advise("page", "revert", comment="says what to do about each finding")


@dataclass(frozen=True, slots=True, kw_only=True)
class RevertStepInput(ClusterStepInput):
    request: OperationRequest


def get_reversion(request: OperationRequest) -> Reversion:
    """Return what the request asks for; BadInput if it names keys that a revert must not write."""
    reversion = request.options.revert if isinstance(request.options, RevertOptions) else None
    if reversion is None or not (reversion.prefix or request.settings.kubernetes):
        raise BadInput("the request does not say what to revert")
    if reversion.prefix:
        check_prefix(reversion.prefix)
    if not all(each.key.startswith(reversion.prefix or REGISTRY_PREFIX) for each in reversion.items):
        raise BadInput("the request names a key outside of its prefix")
    return reversion


def plan_revert(request: OperationRequest) -> Plan:
    """Plan what the command has found. The step compares again, and changes no field that the plan does not name."""
    reversion = get_reversion(request)
    chosen = replace(build_approved_plan(request, RUNBOOK.name, PROCEDURE.steps), reversion=reversion)
    losses = (describe_overwritten(reversion),) if reversion.items else ()
    return Plan(request.operation, chosen, losses=losses, incident=request.incident, reason=request.reason)


def describe_overwritten(reversion: Reversion) -> str:
    count = len(reversion.items)
    subject = f"value{'s' * (count > 1)}" if reversion.prefix else "values of the reverted fields"
    return f"the present {subject} of {count} {'key' if reversion.prefix else 'object'}{'s' * (count > 1)}"


def encode_reverted_items(done: RevertedItems) -> dict[str, str]:
    return {"items": get_type_adapter(RevertedItems).dump_json(done).decode()}


def advise_after_revert(left_alone: Sequence[Omission]) -> str:
    return next((each.next for each in left_alone if each.next), str(REVERT_PAGE))


def add_reverted_items(result: OperationResult, receipts: Sequence[Receipt]) -> OperationResult:
    done = get_type_adapter(RevertedItems).validate_json(receipts[0].facts["items"]) if receipts else RevertedItems()
    return replace(
        result,
        outcome=INCOMPLETE if done.left_alone else result.outcome,
        findings=tuple(f"not reverted: {each}" for each in done.left_alone),
        next=advise_after_revert(done.left_alone) if done.left_alone else "",
        reverted=done,
    )


RUNBOOK = get_runbook("revert")
PROCEDURE = Procedure(steps=(WRITE_STEP,), result=OperationResult, plan=plan_revert)
