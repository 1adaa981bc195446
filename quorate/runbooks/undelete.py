"""The runbook `undelete`: create the objects that a backup or a moment has, and that the cluster no longer has."""

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace

from quorate.advice import advise
from quorate.backup.catalogue import Manifest
from quorate.converge import Receipt
from quorate.engine.approved_plan import ApprovedPlan, Step
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.options import UndeleteOptions
from quorate.engine.plan import Gate, Plan, split_gates
from quorate.engine.runbook import Ending, Judgement, Outcome, Runbook
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.undeletion import Omission, UndeleteChoice, UndeletedObjects, Undeletion, Untouched
from quorate.errors import BadInput
from quorate.inventory.models import Cluster
from quorate.restore.untried_distributions import UNTRIED_GATE
from quorate.runbooks.restore import build_snapshot_ref
from quorate.undelete.rights import Right

INCOMPLETE, UNCHANGED = "incomplete", "unchanged"
READING_S = 3600.0  # to restore a backup in the sandbox, as in a proof
NAMESPACE_NAME = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
SELECTOR = re.compile(r"[A-Za-z0-9][A-Za-z0-9.-]*(/[^/%\s]+)?")
UNDELETE_GATES = (
    ("missing-rights", "the user of the kubeconfig may not read or write some of the objects", False),
    ("kinds-unread", "some kinds of objects cannot be read from the backup", True),
)
WAIT_STEP = Step("wait", "Wait until the deletion has ended", "undelete.wait", "cluster", patience_s=600)
CREATE_STEP = Step(
    "create",
    "Create the missing objects",
    "undelete.create",
    "cluster",
    patience_s=READING_S,  # after a restart of the daemon it reads the backup again
    expected_s=5,
    commits=True,
)
UNDELETE_STEPS = (WAIT_STEP, CREATE_STEP)


@dataclass(frozen=True, slots=True, kw_only=True)
class UndeleteStepInput(ClusterStepInput):
    """The input of a step of an undelete."""

    request: OperationRequest
    undeletion: Undeletion
    is_repeated: bool  # a person has chosen `retry`


def get_choice(request: OperationRequest) -> UndeleteChoice:
    """Return what the request asks for; BadInput if that is no valid choice for its cluster."""
    choice = request.options.undelete if isinstance(request.options, UndeleteOptions) else None
    if choice is None:
        raise BadInput("the request does not say what to undelete")
    check_choice(choice, request.cluster, request.settings)
    return choice


def check_choice(choice: UndeleteChoice, cluster: str, settings: Cluster) -> None:
    if choice.namespace and not NAMESPACE_NAME.fullmatch(choice.namespace):
        raise BadInput(f"{choice.namespace!r} is not the name of a namespace")
    if not choice.namespace and not choice.selectors:
        raise BadInput("--cluster-scoped needs the objects to bring back, such as crd/widgets.example.com")
    for word in choice.selectors:
        if not SELECTOR.fullmatch(word):
            raise BadInput(f"{word!r} names no object: write KIND or KIND/NAME, such as deployment/web")
    if not (settings.kubernetes and settings.kubernetes.api_urls):
        raise BadInput(
            f"the inventory names no API server of {cluster}, and an undelete creates objects through one",
            next=advise("page", "undelete", comment=f"add `kubernetes` to clusters.{cluster} in the inventory"),
        )


def plan_undelete(
    request: OperationRequest,
    manifest: Manifest,
    undeletion: Undeletion,
    untouched: Untouched,
    *,
    missing_rights: Collection[Right],
    unread: Collection[Omission],
) -> Plan:
    """Make the plan. It names no node, because an undelete only talks to an API server."""
    settings, choice = request.settings, get_choice(request)
    assert settings.kubernetes
    chosen = ApprovedPlan(
        runbook=RUNBOOK.name,
        cluster=request.cluster,
        cluster_id="",
        snapshot=build_snapshot_ref(manifest, settings.backup.identities),
        store=request.store,
        shares=(),
        steps=UNDELETE_STEPS,
        overrides=tuple(sorted(set(request.overrides))),
        people=settings.approval.people,
        approvers=settings.approval.names,
        signers=settings.approval.signers,
        kubeconfig=settings.kubernetes.kubeconfig,
        api_urls=settings.kubernetes.api_urls,
        undeletion=undeletion,
    )
    refusals, overridden = split_gates(list_undelete_gates(missing_rights, unread), request.overrides)
    return Plan(
        request.operation,
        chosen,
        refusals,
        overridden,
        losses=tuple(map(str, untouched.lost)),
        seen=(choice.origin,) * bool(choice.origin),
        incident=request.incident,
        reason=request.reason,
        untouched=untouched,
    )


def list_undelete_gates(missing_rights: Collection[Right], unread: Collection[Omission]) -> Iterator[Gate]:
    if missing_rights:
        rights = ", ".join(map(str, sorted(missing_rights)))
        yield Gate("missing-rights", f"the user of `kubernetes.kubeconfig` may not {rights}", overridable=False)
    if unread:
        kinds = ", ".join(each.subject for each in unread)
        yield Gate("kinds-unread", f"the application would start without these, which cannot be read: {kinds}")


def encode_undeleted_objects(objects: UndeletedObjects) -> dict[str, str]:
    """Return the facts of the receipt of the step `create`."""
    return {"objects": get_type_adapter(UndeletedObjects).dump_json(objects).decode()}


def add_undeleted_objects(result: OperationResult, plan: Plan, receipts: Sequence[Receipt]) -> OperationResult:
    """Add what the step `create` has done, and what the plan has left out."""
    undeletion, untouched = plan.chosen.undeletion, plan.untouched or Untouched()
    assert undeletion
    done = UndeletedObjects(undeletion.namespace)
    if receipts:
        done = get_type_adapter(UndeletedObjects).validate_json(receipts[0].facts["objects"])
    done = replace(done, existing=(*untouched.existing, *done.existing), lost=(*untouched.lost, *done.lost))
    return replace(
        result,
        outcome=INCOMPLETE if done.failed else result.outcome,
        revision=get_source_revision(plan),
        previous_cluster_id="",
        previous_id_from_snapshot=False,
        findings=(
            *(f"rejected: {each}" for each in done.failed),
            *describe_losses(done),
        ),
        undeleted=done,
    )


def describe_losses(done: UndeletedObjects) -> Iterator[str]:
    """Describe each loss. An object that is created has lost only a part, such as its address."""
    created = {name.format_outside(done.namespace) for name in done.created}
    return (f"{'back, but different' if each.subject in created else 'not back'}: {each}" for each in done.lost)


def get_source_revision(plan: Plan) -> int:
    """Return the revision at which the objects are read."""
    moment = plan.chosen.undeletion.moment if plan.chosen.undeletion else None
    return moment.revision if moment else plan.chosen.snapshot.revision


RUNBOOK = Runbook(
    name="undelete",
    title="Recovery of deleted objects",
    question="Create these objects in",
    steps=UNDELETE_STEPS,
    endings=(
        Ending("undeleted", 0, Judgement.PASSED, "The missing objects are created. Nothing was overwritten."),
        Ending(
            INCOMPLETE,
            3,
            Judgement.FINDINGS,
            "The cluster has rejected some objects. Remove the cause, and run the same command again.",
        ),
        Ending(Outcome.REFUSED, 4, Judgement.NOTHING, "It was refused before anything was changed."),
        Ending(Outcome.UNDONE, 9, Judgement.NOTHING, "It stopped before it created anything."),
        Ending(Outcome.HELD, 10, Judgement.FAILED, "It stopped halfway. The same command creates the rest."),
    ),
    fields=(
        "snapshot",
        "revision",
        "namespace",
        "created",
        "bound",
        "existing",
        "lost",
        "failed",
        "duration_s",
        "steps",
    ),
    result=OperationResult,
    serves=True,
    gates=(*(gate for gate, _, _ in UNDELETE_GATES), UNTRIED_GATE),
)
