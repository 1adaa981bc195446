"""Derive from a plan the hosts of its steps, its source, and the command to run after a refusal."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from quorate.cluster.late_answers import advise_longer_look
from quorate.common.advice import PROGRAM, Advice, AdviceFormat, advise
from quorate.diagnosis.recovery_sources import advise_own_file
from quorate.engine.plan import Gate, Plan
from quorate.engine.recovery_option import RecoveryOption
from quorate.engine.step_input import NodeStepInput
from quorate.node.programs.restore_tool import advise_fetch
from quorate.restore.longer_timeout import LONGER_LOOK_OPTION
from quorate.restore.moments import BEFORE_SHRINK_OPTION, MOMENT_OPTION
from quorate.undelete.exact_gates import CONTROLLERS_RULE, RECORDS_RULE
from worker.service.operations.sandbox_advice import REHEARSAL_GATE

if TYPE_CHECKING:
    from quorate.restore.tidy import LeftoverDecision

ILL_CLUSTER_GATES = frozenset(
    {"no-quorum", "mixed-ids", "impostor", "corrupt", "members-differ", "learner", "member-down", "nospace"}
)


@dataclass(frozen=True, slots=True)
class NextCommand:
    """The command to run after a refusal. One that only shows a gate's page needs no root options."""

    advice: Advice
    needs_root_options: bool = True

    def format_line(self, format_advice: AdviceFormat) -> str:
        return format_advice(self.advice) if self.needs_root_options else str(self.advice)


def choose_next_command(plan: Plan, typed_command: Advice) -> NextCommand:
    """Choose what follows a refusal: the command with a longer wait, a way without loss, or the runbook's advice.

    It never overrides a gate, because a person has to decide that.
    """
    if {gate.id for gate in plan.refusals} & {CONTROLLERS_RULE.id, RECORDS_RULE.id}:
        words = (each for each in typed_command.arguments if each != "--exact")
        comment = "creates new objects, and writes no record into etcd"
        return NextCommand(Advice(typed_command.command, (*words, "--through-api"), comment))
    if any(gate.id == "writes-blocked" for gate in plan.refusals):
        return NextCommand(advise("inspect", plan.chosen.cluster, comment="names the webhook's configuration"))
    if plan.ways:
        best = plan.ways[0]
        if best.id == LONGER_LOOK_OPTION:
            verb = typed_command.command.removeprefix(f"{PROGRAM} ")
            return NextCommand(advise_longer_look(verb, *typed_command.arguments))
        if best.is_lossless and best.id != plan.chosen.runbook:
            return NextCommand(best.advice)
    return advise_by_runbook(plan)


def advise_by_runbook(plan: Plan) -> NextCommand:
    abilities = plan.chosen.abilities
    if abilities.restores_cluster:
        return advise_after_refused_restore(plan)
    if abilities.replaces_member:
        return advise_after_refused_replacement(plan)
    return advise_inspection(plan) if abilities.is_for_outage else advise_after_rolling_refusal(plan)


def advise_after_refused_restore(plan: Plan) -> NextCommand:
    """Name the page of the first gate to deal with, or the diagnosis if another cluster has begun to serve."""
    if any(gate.id == "impostor" for gate in plan.refusals):
        comment = "the serving members are not the original cluster"
        return NextCommand(advise("inspect", plan.chosen.cluster, comment=comment))
    if any(gate.id == "no-tool" for gate in plan.refusals):
        return NextCommand(advise_fetch(plan.chosen.cluster))
    if any(gate.id == "source-damaged" for gate in plan.refusals):
        other = next((way.advice for way in plan.ways if way.source), None)
        return NextCommand(other or advise_own_file(plan.chosen.cluster))
    earlier = next((way for way in plan.ways if way.id == BEFORE_SHRINK_OPTION), None)
    if earlier and any(gate.id == "suspect" for gate in plan.refusals):
        if any(gate.id == "quorum-healthy" for gate in plan.refusals):
            return NextCommand(advise("changes", plan.chosen.cluster, comment="shows how to take the deletion back"))
        return NextCommand(earlier.advice.with_comment("the moment before the keys were deleted"))
    return advise_gate_page(plan)


def advise_after_refused_replacement(plan: Plan) -> NextCommand:
    """Name what repairs the member or makes room for its replacement, else the command that shows all refusals."""
    repair = next((way.advice for way in plan.ways if way.id != plan.chosen.runbook), None)
    if repair:
        return NextCommand(repair)
    is_pod = any(each.etcd.runs_from_image for each in plan.chosen.shares)
    if is_pod and [gate.id for gate in plan.refusals] == ["no-program"]:
        return NextCommand(advise_fetch(plan.chosen.cluster))
    concerns_quorum = any(gate.id in {"no-quorum", "quorum-at-risk"} for gate in plan.refusals)
    command = "inspect" if concerns_quorum or has_only_overridable_gates(plan) else "doctor"
    return NextCommand(advise(command, plan.chosen.cluster))


def advise_after_rolling_refusal(plan: Plan) -> NextCommand:
    """Name the diagnosis if the cluster is ill, else the page that says what to do about the first gate."""
    gates, cluster = [gate.id for gate in plan.refusals], plan.chosen.cluster
    if ILL_CLUSTER_GATES.intersection(gates):
        return NextCommand(advise("inspect", cluster, comment="mend the cluster first"))
    if "node-unreachable" in gates:
        return NextCommand(advise("doctor", cluster, comment="shows why a node does not answer"))
    # Without a sandbox, the front end turns the page of that gate into the typed command with `--on-member`.
    page = advise("page", gates[0], comment="says what to do")
    return NextCommand(page, needs_root_options=gates[0] == REHEARSAL_GATE)


def advise_inspection(plan: Plan) -> NextCommand:
    """Name the diagnosis, unless the person only has to decide on an override."""
    if has_only_overridable_gates(plan):
        return advise_gate_page(plan)
    return NextCommand(advise("inspect", plan.chosen.cluster))


def advise_gate_page(plan: Plan) -> NextCommand:
    """Name the page of the first gate that cannot be overridden, else that of the first gate."""
    first = min(plan.refusals, key=lambda gate: gate.overridable)
    page = advise("page", first.id, comment="explains this gate, and what to do")
    return NextCommand(page, needs_root_options=False)


def describe_gates(gates: Iterable[Gate]) -> str:
    return "; ".join(f"{gate.id}: {gate.evidence}" for gate in gates)


def has_only_overridable_gates(plan: Plan) -> bool:
    return all(gate.overridable for gate in plan.refusals)


def use_other_store(plan: Plan, store: str) -> Plan:
    """Add the selected store to the commands of the options that restore a backup or a moment."""

    def add_store(way: RecoveryOption) -> RecoveryOption:
        if way.id not in {"backup", MOMENT_OPTION, BEFORE_SHRINK_OPTION}:
            return way
        return replace(way, command=str(way.advice.with_arguments("--store", store)))

    return replace(plan, ways=tuple(map(add_store, plan.ways))) if store else plan


def choose_source_options(plan: Plan, *, is_source_named: bool) -> tuple[str, ...]:
    """Name the source for the command after a plan: the one that a person has chosen, or else the least loss."""
    best = next((way for way in plan.ways if way.id in {"from-member", MOMENT_OPTION, "backup"}), None)
    if is_source_named or best is None or best.id in {"backup", MOMENT_OPTION if plan.chosen.moment else ""}:
        return plan.list_source_options()
    return ("--from-member", best.member) if best.member else ("--at", "latest")


def list_step_hosts(plan: Plan, key: str) -> list[str]:
    """List the hosts of a step; `cluster` if the step concerns the whole cluster."""
    step = next(step for step in plan.chosen.steps if step.key == key)
    tasks = plan.build_step_inputs(step, 0, "")
    return [task.share.node.name if isinstance(task, NodeStepInput) else task.member or "cluster" for task in tasks]


def get_replaced_member(plan: Plan) -> str:
    assert plan.chosen.replaced
    return plan.chosen.replaced.member


def sum_freed_bytes(decisions: Iterable[LeftoverDecision]) -> int:
    """Add up the size of the kept data that `tidy` can remove."""
    return sum(each.kept.size_bytes for each in decisions if not each.stays)
