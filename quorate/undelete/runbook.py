"""The runbook `undelete`: create the objects that a backup or a moment has, and that the cluster no longer has."""

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

from quorate.backup.catalogue import Manifest
from quorate.common.advice import advise
from quorate.common.converge import Receipt
from quorate.common.errors import BadInput
from quorate.continuous.bursts import RESERVED_PREFIXES, find_reserved_prefix
from quorate.continuous.object_keys import is_built_in_group
from quorate.engine.approved_plan import ApprovedPlan, Step
from quorate.engine.gates import GateRule, GateTable, Override, list_gate_ids
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.options import UndeleteOptions
from quorate.engine.plan import Gate, Plan, split_gates
from quorate.engine.procedure import Procedure
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.undeletion import Omission, UndeleteChoice, UndeletedObjects, Undeletion, Untouched
from quorate.inventory.models import Cluster
from quorate.node.controllers import find_controller_manager
from quorate.restore.distributions import UNTRIED_GATE
from quorate.restore.runbook import build_snapshot_ref
from quorate.runbooks.row import INCOMPLETE, Outcome
from quorate.runbooks.table import get_runbook
from quorate.undelete.differences import MISSING_REASON, advise_mending
from quorate.undelete.exact_gates import CONTROLLERS_RULE, RECORDS_RULE, SOURCE_RULE
from quorate.undelete.fence_choice import WATCH_S, ExactWay, choose_watch_s
from quorate.undelete.obstacles import Right

READING_S = 3600.0  # to restore a backup in the sandbox, as in a proof
SERVER_RESTART_S = 30
NAMESPACE_NAME = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
SELECTOR = re.compile(r"[A-Za-z0-9][A-Za-z0-9.-]*(/[^/%\s]+)?")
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
PAUSE_STEP = Step(
    "pause",
    "Stop the controller managers",
    "exact.pause",
    "cluster",
    undo="exact.resume",
    patience_s=900,
    expected_s=3,
)
WRITE_STEP = Step(
    "write",
    "Write the former records",
    "exact.write",
    "cluster",
    undo="exact.remove",
    patience_s=READING_S,
    expected_s=2,
)
RESUME_STEP = Step(
    "resume", "Start the controller managers", "exact.resume", "cluster", patience_s=900, expected_s=3, commits=True
)
COMPARE_STEP = Step(
    "compare",
    "Compare with the former state",
    "exact.compare",
    "cluster",
    patience_s=READING_S,
    expected_s=8,
    commits=True,
)
API_STEPS = (WAIT_STEP, CREATE_STEP)
EXACT_STEPS = (replace(WAIT_STEP, verb="exact.wait"), PAUSE_STEP, WRITE_STEP, RESUME_STEP, COMPARE_STEP)
FENCE_STEP = Step(
    "fence",
    "Put up the admission fence",
    "fence.put-up",
    "cluster",
    undo="fence.lift",
    patience_s=READING_S,
    expected_s=3,
)
RESTART_STEP = Step(
    "restart", "Restart the leading controller manager", "fence.restart", "cluster", patience_s=900, expected_s=10
)
FENCED_WRITE_STEP = replace(WRITE_STEP, verb="fence.write", undo="fence.remove")
FENCED_STEPS = (
    EXACT_STEPS[0],
    FENCE_STEP,
    FENCED_WRITE_STEP,
    RESTART_STEP,
    # This step commits, because an undo that removes the records without the fence sets off the garbage collector.
    Step("lift", "Lift the admission fence", "fence.lift", "cluster", commits=True),
    COMPARE_STEP,
)
STEPS_BY_WAY = {
    ExactWay.FENCE: tuple(each for each in FENCED_STEPS if each is not RESTART_STEP),
    ExactWay.FENCE_AND_RESTART: FENCED_STEPS,
    ExactWay.PAUSE: EXACT_STEPS,
    ExactWay.CREATION: (EXACT_STEPS[0], replace(CREATE_STEP, verb="exact.create")),
}
KEY_STEPS = (
    replace(WRITE_STEP, verb="prefix.write", undo="prefix.remove"),
    replace(COMPARE_STEP, verb="prefix.compare", expected_s=1),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class UndeleteStepInput(ClusterStepInput):
    """The input of a step of an undelete."""

    request: OperationRequest
    undeletion: Undeletion
    is_repeated: bool  # a person has chosen `retry`
    paused_at: float = 0.0  # when the step `pause` ended


def get_choice(request: OperationRequest) -> UndeleteChoice:
    """Return what the request asks for; BadInput if that is no valid choice for its cluster."""
    choice = request.options.undelete if isinstance(request.options, UndeleteOptions) else None
    if choice is None:
        raise BadInput("the request does not say what to undelete")
    check_choice(choice, request.cluster, request.settings)
    return choice


def check_choice(choice: UndeleteChoice, cluster: str, settings: Cluster) -> None:
    if choice.prefix:
        check_prefix(choice.prefix)
        if choice.selectors or not choice.is_exact:
            raise BadInput("--prefix names keys in etcd, so it goes neither with objects nor with --through-api")
        return
    if choice.namespace and not NAMESPACE_NAME.fullmatch(choice.namespace):
        raise BadInput(f"{choice.namespace!r} is not the name of a namespace")
    if not (choice.namespace or choice.selectors or choice.deletion):
        raise BadInput("--cluster-scoped needs the objects to bring back, such as crd/widgets.example.com")
    for word in choice.selectors:
        if not SELECTOR.fullmatch(word):
            raise BadInput(f"{word!r} names no object: write KIND or KIND/NAME, such as deployment/web")
    if not (settings.kubernetes and settings.kubernetes.api_urls):
        raise BadInput(
            f"the inventory names no API server of {cluster}, and this command needs one",
            next=advise("page", "undelete", comment=f"add `kubernetes` to clusters.{cluster} in the inventory"),
        )


def check_prefix(prefix: str) -> None:
    if reserved := find_reserved_prefix(prefix):
        raise BadInput(f"the prefix {prefix!r} overlaps {reserved}, which belongs to {RESERVED_PREFIXES[reserved]}")


def build_approved_plan(request: OperationRequest, runbook: str, steps: tuple[Step, ...]) -> ApprovedPlan:
    """Build the part of a plan that an undelete and a revert share. Neither claims a node."""
    settings = request.settings
    return ApprovedPlan(
        runbook=runbook,
        cluster=request.cluster,
        cluster_id="",
        store=request.store,
        shares=(),
        steps=steps,
        overrides=tuple(sorted(set(request.overrides))),
        people=settings.approval.people,
        approvers=settings.approval.names,
        signers=settings.approval.signers,
        kubeconfig=settings.kubernetes.kubeconfig if settings.kubernetes else "",
        api_urls=settings.kubernetes.api_urls if settings.kubernetes else (),
    )


def plan_undelete(
    request: OperationRequest,
    manifest: Manifest,
    undeletion: Undeletion,
    untouched: Untouched,
    gates: Iterable[Gate],
    way: ExactWay = ExactWay.PAUSE,
) -> Plan:
    settings, choice = request.settings, get_choice(request)
    steps: tuple[Step, ...] = KEY_STEPS if choice.prefix else STEPS_BY_WAY[way] if choice.is_exact else API_STEPS
    expected_s = {FENCED_WRITE_STEP: WRITE_STEP.expected_s + choose_watch_s(undeletion)}
    if settings.distribution:
        restarts = {PAUSE_STEP: len(settings.members), RESUME_STEP: len(settings.members), RESTART_STEP: 1}
        expected_s |= {step: SERVER_RESTART_S * count for step, count in restarts.items()}
    steps = tuple(replace(each, expected_s=expected_s.get(each, each.expected_s)) for each in steps)
    later_revisions = tuple(each.moment.revision for each in choice.states[:-1] if each.moment)
    chosen = replace(
        build_approved_plan(request, RUNBOOK.name, steps),
        snapshot=build_snapshot_ref(manifest, settings.backup.identities),
        undeletion=replace(
            undeletion,
            is_exact=choice.is_exact,
            later_revisions=later_revisions,
            restarts_controllers=RESTART_STEP.key in {each.key for each in steps},
        ),
    )
    return Plan(
        request.operation,
        chosen,
        *split_gates(gates, request.overrides),
        losses=tuple(map(str, untouched.lost)),
        seen=tuple(choice.origin.splitlines()),
        incident=request.incident,
        reason=request.reason,
        changes=tuple(describe_way(choice, settings, way, undeletion)),
        untouched=untouched,
    )


def describe_way(choice: UndeleteChoice, settings: Cluster, way: ExactWay, undeletion: Undeletion) -> Iterator[str]:
    if choice.prefix:
        yield "Quorate writes the former values into etcd, each only if its key is absent."
    elif not choice.is_exact:
        yield "Quorate creates the objects through the API, so they get new uids."
        if settings.kubernetes and settings.kubernetes.undelete is None and find_controller_manager(settings):
            yield "With --exact they keep their uid, status and owners, and no sandbox is needed."
    elif way is ExactWay.CREATION:
        yield (
            "A node is down, and the controllers cannot be restarted safely. So Quorate creates the objects from "
            "their records through the API, and they get new uids."
        )
    else:
        yield "Quorate writes the former records into etcd. That bypasses admission and the audit log of Kubernetes."
        yield from describe_interruption(settings, way, undeletion)


def describe_interruption(settings: Cluster, way: ExactWay, undeletion: Undeletion) -> Iterator[str]:
    if way is ExactWay.PAUSE:
        yield f"The controller manager stops for that time on {', '.join(each.name for each in settings.members)}."
        if not all(is_built_in_group(name.group) for name in undeletion.creates):
            yield "Stop the operators of the custom resources first: Quorate cannot keep them from these objects."
    else:
        yield "For that time, the API refuses the writes of others to these objects."
        if (watch_s := choose_watch_s(undeletion)) > WATCH_S:
            yield f"That lasts {watch_s} s longer, because operators need this time to see a definition again."
    if way is ExactWay.FENCE_AND_RESTART and not settings.distribution:
        yield "The controller manager that leads restarts once."
    elif settings.distribution and way is not ExactWay.FENCE:
        restarts = "Each server restarts twice, one after another" if way is ExactWay.PAUSE else "One server restarts"
        yield f"{restarts}. Pods keep running. K3s then applies its own manifests again, which resets edits to them."
        if not settings.has_spare_member:
            yield "The cluster has no spare server, so its API is down during a restart."


def check_writes(rejection: str) -> str:
    return rejection and f"a webhook blocks writes, so no controller can work: {rejection}"


def check_rights(missing_rights: Collection[Right]) -> str:
    rights = ", ".join(map(str, sorted(missing_rights)))
    return f"the user of `kubernetes.kubeconfig` may not {rights}" if missing_rights else ""


def check_kinds_read(unread: Collection[Omission]) -> str:
    kinds = ", ".join(each.subject for each in unread)
    return f"the application would start without these, which cannot be read: {kinds}" if unread else ""


RIGHTS_RULE = GateRule("missing-rights", check_rights, Override.NEVER)
KINDS_RULE = GateRule("kinds-unread", check_kinds_read, Override.ALLOWED)
WRITES_RULE = GateRule("writes-blocked", check_writes, Override.NEVER)
# Planning judges each of these by itself, as soon as it has read the facts for it.
UNDELETE_GATES: GateTable[Any] = (RIGHTS_RULE, KINDS_RULE, CONTROLLERS_RULE, RECORDS_RULE, SOURCE_RULE, WRITES_RULE)


def list_undelete_gates(missing_rights: Collection[Right], unread: Collection[Omission]) -> Iterator[Gate]:
    yield from RIGHTS_RULE.judge_case(missing_rights)
    yield from KINDS_RULE.judge_case(unread)


def encode_undeleted_objects(objects: UndeletedObjects) -> dict[str, str]:
    """Return the facts of the receipt of a step that writes or compares."""
    return {"objects": get_type_adapter(UndeletedObjects).dump_json(objects).decode()}


def decode_undeleted_objects(receipt: Receipt) -> UndeletedObjects:
    objects: UndeletedObjects = get_type_adapter(UndeletedObjects).validate_json(receipt.facts["objects"])
    return objects


def add_undeleted_objects(result: OperationResult, plan: Plan, receipts: Sequence[Receipt]) -> OperationResult:
    """Add what the steps have done and seen, and what the plan has left out."""
    undeletion, untouched = plan.chosen.undeletion, plan.untouched or Untouched()
    assert undeletion
    reports = [decode_undeleted_objects(each) for each in receipts if result.outcome != Outcome.UNDONE]
    done = reports[0] if reports else UndeletedObjects(undeletion.namespace)
    has_ended = result.outcome == RUNBOOK.success
    # The comparison at the end replaces that of the plan. Why an object is missing is said only once.
    lost = [each for each in untouched.lost if not (each.fields and has_ended)]
    if has_ended and not plan.changes:  # a plan of 0.3.0 names no way, and predicts losses that are now looked for
        created = {f"{name.kind.lower()}/{name.name}" for name in done.created}
        lost = [each for each in lost if each.subject not in created]
    explained = {each.subject for each in (*lost, *done.failed)}
    for each in (each for report in reports for each in report.lost):
        if each.fields or each.subject not in explained:
            lost.append(each)
        explained.add(each.subject)
    done = replace(
        done,
        existing=(*untouched.existing, *done.existing),
        replaced=done.existing,
        lost=tuple(lost),
        left_out=untouched.left_out,
    )
    is_incomplete = has_ended and bool(done.failed or done.lost)
    way_out = next((each.next for each in done.failed if each.next), "")
    return replace(
        result,
        outcome=INCOMPLETE if is_incomplete else result.outcome,
        revision=get_source_revision(plan),
        previous_cluster_id="",
        previous_id_from_snapshot=False,
        findings=(
            *(f"rejected: {each}" for each in done.failed),
            *describe_losses(done),
            # A plan in a stored history has its warnings only as these lines.
            *(each for each in plan.seen if each.startswith("warning: ")),
        ),
        next=(way_out or str(advise_mending(done.lost))) if is_incomplete else "",
        undeleted=done,
    )


def describe_losses(done: UndeletedObjects) -> Iterator[str]:
    """Describe each loss. An object that is created has lost only a part, such as its address."""
    created = {name.format_outside(done.namespace) for name in done.created}
    for each in done.lost:
        is_back = each.subject in created and each.reason != MISSING_REASON
        label = "back, but different" if is_back else "exists, but differs" if each.fields else "not back"
        yield f"{label}: {each}; to mend it: {each.next}" if each.next else f"{label}: {each}"


def get_source_revision(plan: Plan) -> int:
    """Return the revision at which the objects are read."""
    moment = plan.chosen.undeletion.moment if plan.chosen.undeletion else None
    return moment.revision if moment else plan.chosen.snapshot.revision


RUNBOOK = get_runbook("undelete")
PROCEDURE = Procedure(
    steps=(*FENCED_STEPS, PAUSE_STEP, RESUME_STEP, CREATE_STEP),
    result=OperationResult,
    gates=(*list_gate_ids(UNDELETE_GATES), UNTRIED_GATE),
)
