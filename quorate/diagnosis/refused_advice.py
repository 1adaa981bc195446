"""Replace advice that Quorate would refuse: a restore before its gate, or a runbook that a distribution lacks."""

from dataclasses import replace

from quorate.advice import Advice, advise
from quorate.cluster.late_answers import advise_longer_look, list_undecided
from quorate.cluster.state import ClusterState
from quorate.diagnosis.finding import Finding
from quorate.inventory.models import Cluster
from quorate.node.programs.restore_tool import advise_fetch, lacks_restore_tool
from quorate.restore.gates import find_refusing_node_gate
from quorate.runbooks import find_runbook


def advise_step_before_restore(settings: Cluster, seen: ClusterState, advice: Advice) -> Advice:
    """If a gate would refuse the advised restore, advise the page of that gate first.

    A node that may only be slow refuses nothing yet, because the restore waits longer for it.
    """
    if advice.command != advise("restore").command:
        return advice
    if not (gate := find_refusing_node_gate(settings, seen)):
        is_tool_missing = not seen.store_error and lacks_restore_tool(settings.etcd, seen.reachable.values())
        return advise_fetch(advice.arguments[0], then=advice) if is_tool_missing else advice
    if gate == "node-unreachable":
        names = sorted(seen.unreachable.keys() - seen.absences.left_out)
        if slow := [name for name in names if name in list_undecided(settings, seen)]:
            return advise_longer_look("inspect", advice.arguments[0], comment=f"{', '.join(slow)} may only be slow")
        without = advice.with_arguments(*(word for name in names for word in ("--without", name)))
        comment = f"first try to reach {', '.join(names)}, whose data may still count"
        if seen.answering.keys().isdisjoint(names):
            return advise("page", gate, comment=f"{comment}; only for a node that is gone for good", then=without)
    return advise("page", gate, comment="this gate refuses a restore; do what the page says, and then", then=advice)


def find_refused_runbook(settings: Cluster, advice: Advice) -> str:
    """Return the runbook that the advice or its second command would start or plan in vain; "" if there is none."""
    words = (*advice.command.split(), *advice.arguments)[1:] if advice.runs_quorate else ()
    runbook = find_runbook(next((word for word in words if word != "plan"), ""))
    if runbook and runbook.changes_nodes and not settings.is_managed(runbook.name):
        return runbook.name
    return find_refused_runbook(settings, advice.then) if advice.then else ""


def replace_refused_advice(settings: Cluster, advice: Advice) -> Advice:
    """Advise the guide and the distribution's own command instead of a runbook that is refused."""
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


def adapt_to_distribution(settings: Cluster, finding: Finding) -> Finding:
    return replace(finding, advice=replace_refused_advice(settings, finding.advice))
