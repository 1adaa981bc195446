"""The command `adopt`: take over an operation whose plan and progress only the nodes still hold.

The driver begins a step on a node only when all nodes have completed the previous one. So the latest claim of any
node tells where the operation stands.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from pydantic import ValidationError

from quorate.common.advice import advise
from quorate.common.errors import BadInput, Corrupt, Refusal
from quorate.engine.approved_plan import SnapshotRef
from quorate.engine.operation import AdoptedOperation, StepRecord
from quorate.engine.operation_records import encode_plan, get_type_adapter
from quorate.engine.plan import Plan

PLAN_FILE, TAKEN_FILE = "plan.json", "taken.json"
MANUAL_UNDO_ADVICE = advise("page", "steps/restore")
FIRST_STEP = "claim"  # the step that leaves the plan on every node before any other begins
UNSTARTED = "unstarted"  # last word of an undo's claim if etcd cannot have run on the restored data
TURNS_PER_ADOPTION = (
    1000  # turns between two orchestrators: those of the earlier one stay lower, however long it continues
)


@dataclass(frozen=True, slots=True)
class ClaimRecord:
    """The content of a node's claim: operation, ticket, step and verb."""

    operation: str
    turn: int
    attempt: int
    step: str = ""
    verb: str = ""
    unstarted: bool = False

    @property
    def order(self) -> tuple[int, int]:
        return self.turn, self.attempt


@dataclass(frozen=True, slots=True)
class NodeTraces:
    """What the nodes still hold of an operation. Each file is one text, equal on all nodes."""

    claims: Mapping[str, ClaimRecord]
    plan: str
    taken: str = ""
    skipped: tuple[str, ...] = ()  # the members whose join a person has skipped, by the file of any node


def parse_claim(text: str) -> ClaimRecord | None:
    """Parse a claim; one of an earlier version has no step."""
    words = text.split()
    if len(words) < 3 or not (words[1].isdigit() and words[2].isdigit()):
        return None
    step, verb = (*words[3:5], "", "")[:2]
    return ClaimRecord(words[0], int(words[1]), int(words[2]), step, verb, unstarted=words[5:] == [UNSTARTED])


def format_undo_verb(verb: str, *, started: bool) -> str:
    """Format the verb of an undo for the claim. An adopting operation must know whether staged data stays."""
    return verb if started else f"{verb} {UNSTARTED}"


def build_nothing_to_adopt_error(cluster: str, released: Mapping[str, str]) -> BadInput:
    """Build the error for a cluster without claims.

    `released` maps nodes to the last operation, which is over there.
    """
    said = {each: [node for node, last in released.items() if last == each] for each in sorted({*released.values()})}
    over = "".join(f"; {each} has released {', '.join(nodes)} and has ended there" for each, nodes in said.items())
    return BadInput(
        f"no node of {cluster} is claimed: there is nothing to adopt{over}", next=advise("inspect", cluster)
    )


def find_claimed_operation(claims: Mapping[str, ClaimRecord], cluster: str) -> str:
    """Return the operation that all claims name; BadInput if there is none, Refusal if there are several."""
    names = sorted({each.operation for each in claims.values()})
    if not names:
        raise build_nothing_to_adopt_error(cluster, {})
    if len(names) > 1:
        listed = ", ".join(f"{node} by {each.operation}" for node, each in sorted(claims.items()))
        raise Refusal(f"several operations have claimed nodes of {cluster}: {listed}")
    return names[0]


def require_same_text(texts: Mapping[str, str], what: str) -> str:
    """Return the text that all nodes agree on; Corrupt if they differ, "" if none has it."""
    if len(set(texts.values())) > 1:
        raise Corrupt(f"{what} differs between {', '.join(sorted(texts))}, and it is unknown which one is right")
    return next(iter(texts.values()), "")


def find_adoption_point(found: NodeTraces, cluster: str) -> AdoptedOperation:
    """Find where the operation stands; Refusal if the nodes hold too little."""
    operation = find_claimed_operation(found.claims, cluster)
    latest = max(found.claims.values(), key=lambda each: each.order)
    if not found.plan and {each.step for each in found.claims.values()} == {FIRST_STEP}:
        raise Refusal(
            f"{operation} has only claimed nodes and ended before it wrote its plan to any of them; a new "
            "operation can take the nodes over if you override its gate `claimed`",
            next=advise("page", "claimed", comment="says how to give that operation up"),
        )
    plan = read_left_plan(found, operation)
    steps = {step.key: step for step in plan.chosen.steps}
    if latest.step not in steps:
        raise Refusal(
            f"the claims of {operation} do not show its step ({latest.step or 'nothing'}): continue by hand",
            next=MANUAL_UNDO_ADVICE,
        )
    step = steps[latest.step]
    undoing = latest.verb == step.undo != step.verb
    return AdoptedOperation(
        plan=replace(plan, left_out=found.skipped),
        step=step.key,
        verb=latest.verb,
        undoing=undoing,
        unstarted=undoing and (latest.unstarted or step.keeps),  # data that etcd was started on is never discarded
        turn=(latest.turn // TURNS_PER_ADOPTION + 1) * TURNS_PER_ADOPTION,
    )


def read_left_plan(found: NodeTraces, operation: str) -> Plan:
    if not found.plan:
        raise Refusal(
            f"{operation} has claimed nodes but left no plan there: no step had started, or an earlier version "
            "started it; undo it by hand, then move the claim",
            next=MANUAL_UNDO_ADVICE,
        )
    try:
        plan: Plan = get_type_adapter(Plan).validate_json(found.plan)
        taken = get_type_adapter(SnapshotRef).validate_json(found.taken) if found.taken else None
    except ValidationError as error:
        raise Corrupt(f"the plan of {operation} on the nodes is invalid: {error.errors()[0]['msg']}") from error
    if plan.operation != operation:
        raise Corrupt(f"the plan on the nodes belongs to {plan.operation}, but their claims belong to {operation}")
    return replace(plan, taken=taken) if taken else plan


def list_finished_steps(adopted: AdoptedOperation) -> tuple[StepRecord, ...]:
    """List the steps that earlier orchestrators completed. The progress of the current step is unknown."""
    plan, at = adopted.plan, adopted.plan.get_step(adopted.step)
    before = plan.list_steps_through(at)[:-1]
    after = [
        each for each in plan.list_steps_from(at)[1:] if adopted.undoing and not (each.commits and adopted.unstarted)
    ]
    states = (
        *((each.key, "done") for each in (*before, *after)),
        *((f"undo-{each.key}", "done") for each in after),
        (at.key, "running"),
        *((f"undo-{at.key}", "running") for _ in range(adopted.undoing)),
    )
    names = [node_plan.node.name for node_plan in plan.chosen.shares]
    only = {step.key: [step.member] for step in plan.chosen.steps if step.member}
    only |= {
        step.key: [each.node.name for each in plan.list_step_nodes(step)]
        for step in plan.chosen.steps
        if step.place == "first"
    }
    return tuple(StepRecord(key, name, state) for key, state in states for name in only.get(key, names))


def list_step_files(plan: Plan, step: str) -> tuple[tuple[str, str], ...]:
    """List the files that a step leaves on each node for a later adoption."""
    if step == FIRST_STEP:
        return ((PLAN_FILE, encode_plan(plan)),)
    if plan.taken and (step == "stage" or (step == "swap" and plan.chosen.first_member)):
        return ((TAKEN_FILE, get_type_adapter(SnapshotRef).dump_json(plan.taken).decode()),)
    return ()
