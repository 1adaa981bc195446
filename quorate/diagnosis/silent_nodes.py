"""Restore without the nodes that do not answer. Only a person knows whether they are off for good."""

from dataclasses import replace

from quorate.advice import Advice, advise
from quorate.cluster.late_answers import list_undecided
from quorate.cluster.power import find_power_doubts
from quorate.cluster.state import Absences
from quorate.diagnosis.context import DiagnosisContext

POWER_EVIDENCE = "off for good"


def list_silent_nodes(case: DiagnosisContext) -> tuple[str, ...]:
    """List the nodes that a restore could leave out; none if there is a sign that one of them runs."""
    seen = case.seen
    names = tuple(sorted(seen.unreachable.keys() - {*list_undecided(case.settings, seen), *seen.left_out_by}))
    assumed = replace(seen, absences=Absences(dict.fromkeys(names, POWER_EVIDENCE), names))
    has_host_key = any(seen.unreachable[name].has_untrusted_host_key for name in names)
    return () if not seen.reachable or has_host_key or find_power_doubts(case.settings, assumed) else names


def assume_nodes_off(case: DiagnosisContext) -> DiagnosisContext:
    """Return the context as the plan of a restore has it. That waits longer for a node that may only be slow."""
    names = list_silent_nodes(case)
    excused = (*names, *list_undecided(case.settings, case.seen), *case.seen.left_out_by)
    absences = Absences(dict.fromkeys(names, POWER_EVIDENCE), excused)
    return replace(case, seen=replace(case.seen, absences=absences))


def add_silent_nodes(case: DiagnosisContext, advice: Advice) -> Advice:
    """Add the options without which a restore refuses the silent nodes."""
    if advice.command != advise("restore").command or "--without" in advice.arguments:
        return advice
    for name in list_silent_nodes(case):
        vouching = ("--powered-off", f"{name}={POWER_EVIDENCE}") if case.seen.hides_majority else ()
        advice = advice.with_arguments("--without", name, *vouching)
    return advice


def describe_gone_nodes(names: tuple[str, ...]) -> str:
    """Word the condition: `b and c are off for good`."""
    listed = " and ".join(filter(None, (", ".join(names[:-1]), names[-1])))
    return f"{listed} {'are' if len(names) > 1 else 'is'} {POWER_EVIDENCE}"


def advise_new_machines(case: DiagnosisContext, names: tuple[str, ...], look: Advice, where: str) -> Advice:
    """Advise a look at silent nodes, and the first step to new machines. `where` is their place in the inventory."""
    if not case.settings.is_managed("scale") or look.command != advise("doctor").command:
        return look
    machines = "a new machine" if len(names) == 1 else f"{len(names)} new machines"
    comment = f"if {describe_gone_nodes(names)}, write {machines} into the inventory {where}, and run"
    return look.with_comment(comment, advise("hosts ls", case.name))
