"""Replace advice that Quorate would refuse: an operation before its gate, or a runbook that a distribution lacks."""

from dataclasses import replace

from quorate.advice import Advice, advise
from quorate.cluster.data_source import RestoreOrigin
from quorate.cluster.late_answers import list_undecided
from quorate.cluster.state import ClusterState
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.startup import advise_waiting, is_member_starting
from quorate.engine.operation import OperationRequest
from quorate.engine.options import ReplacementOptions
from quorate.inventory.models import WITHOUT_SSH_PAGE, Cluster
from quorate.node.programs.restore_tool import advise_fetch, lacks_restore_tool
from quorate.restore.gates import RESTORE_GATES, RestoreCase, find_refusing_node_gate
from quorate.restore.replace_gates import REPLACE_GATES, ReplaceContext
from quorate.runbooks import find_runbook

GATE_COMMENT = "this gate refuses {}; do what the page says, and then"
# Beside those that refuse every source, these gates need nothing that only the survey of a plan reads.
SOURCE_GATE_IDS = frozenset({"layout", "suspect", "no-space", "quota", "no-bump"})
MEMBER_GATE_IDS = frozenset(
    {"quorum-at-risk", "another-down", "learner", "node-unreachable", "second-manifest", "layout", "no-space"}
)


def advise_step_before_restore(
    settings: Cluster, seen: ClusterState, advice: Advice, origin: RestoreOrigin | None = None
) -> Advice:
    """If a gate would refuse the advised restore of this data, advise the page of that gate first.

    A node that may only be slow refuses nothing yet, because the restore waits longer for it.
    """
    if advice.command != advise("restore").command or not settings.has_nodes:
        return advice
    excused = (*seen.absences.left_out, *list_undecided(settings, seen))
    gate = find_refusing_node_gate(settings, replace(seen, absences=replace(seen.absences, left_out=excused)))
    if gate == "node-unreachable":
        names = sorted(seen.unreachable.keys() - set(excused))
        without = advice.with_arguments(*(word for name in names for word in ("--without", name)))
        comment = f"first try to reach {', '.join(names)}, whose data may still count"
        if seen.answering.keys().isdisjoint(names):
            return advise("page", gate, comment=f"{comment}; only for a node that is gone for good", then=without)
    if not gate and not seen.store_error and lacks_restore_tool(settings.etcd, seen.reachable.values()):
        return advise_fetch(advice.arguments[0], then=advice)
    if not gate and origin and all(settings.etcd.data_dir in node.spaces for node in seen.reachable.values()):
        case = RestoreCase(settings, seen, origin)
        gate = next((rule.id for rule in RESTORE_GATES if rule.id in SOURCE_GATE_IDS and rule.check(case)), "")
    return advise("page", gate, comment=GATE_COMMENT.format("a restore"), then=advice) if gate else advice


def advise_step_before_replacement(case: DiagnosisContext, advice: Advice) -> Advice:
    """If a gate would refuse the advised replacement of a member, advise the page of that gate first."""
    member = next((each for each in case.settings.members if (case.name, each.name) == advice.arguments), None)
    if advice.command != advise("replace-member").command or not (member and member.host and case.store):
        return advice
    request = OperationRequest("", case.name, case.settings, case.store, "", ReplacementOptions(member=member.name))
    excused = {"node-unreachable"} if list_undecided(case.settings, case.seen) else set()
    context = ReplaceContext(request, case.seen, {}, member)
    gate = next(
        (rule.id for rule in REPLACE_GATES if rule.id in MEMBER_GATE_IDS - excused and rule.check(context)), ""
    )
    others = (each for each in case.settings.members if each != member)
    is_restarting = any(is_member_starting(case.settings, each, case.seen) for each in others)
    if gate in {"quorum-at-risk", "another-down"} and is_restarting and not case.waited:
        return advise_waiting(case)
    return advise("page", gate, comment=GATE_COMMENT.format("the replacement"), then=advice) if gate else advice


def find_refused_runbook(settings: Cluster, advice: Advice) -> str:
    """Return the runbook that the advice or its second command would start or plan in vain; "" if there is none."""
    words = (*advice.command.split(), *advice.arguments)[1:] if advice.runs_quorate else ()
    runbook = find_runbook(next((word for word in words if word != "plan"), ""))
    if runbook and runbook.changes_nodes and not settings.is_managed(runbook.name):
        return runbook.name
    return find_refused_runbook(settings, advice.then) if advice.then else ""


def replace_refused_advice(settings: Cluster, advice: Advice) -> Advice:
    """Advise the guide and the distribution's own command instead of a runbook that is refused."""
    if not settings.has_nodes and (runbook := find_refused_runbook(settings, advice)):
        return WITHOUT_SSH_PAGE.with_comment(f"without SSH, you do the work of `{runbook}` by hand")
    distribution = settings.own_distribution
    if distribution is None or not (runbook := find_refused_runbook(settings, advice)):
        return advice
    command = distribution.get_own_command(runbook)
    comment = (
        f"{distribution.title} does this itself: {command}"
        if command
        else f"on {distribution.title}, this is done by hand"
    )
    return advise("page", "distributions", comment=comment)


def replace_refused_finding_advice(settings: Cluster, finding: Finding) -> Finding:
    return replace(finding, advice=replace_refused_advice(settings, finding.advice))
