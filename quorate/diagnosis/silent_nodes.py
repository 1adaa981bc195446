"""Advice about nodes that do not answer: wait longer, or restore without them."""

from collections.abc import Iterator
from dataclasses import replace

from quorate.cluster import late_answers
from quorate.cluster.late_answers import list_undecided
from quorate.cluster.power import find_power_doubts
from quorate.cluster.state import Absences
from quorate.common.advice import Advice, advise
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding, join_names
from quorate.engine.recovery_option import RecoveryOption
from quorate.restore.longer_timeout import build_longer_look

# Restore without the nodes that do not answer. Only a person knows whether they are off for good.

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


# The finding about nodes and members that did not answer in time. Its next command waits longer.


def is_state_undecided(case: DiagnosisContext) -> bool:
    """Tell whether time-outs hide the quorum, or hide so many nodes that no way to recover can be chosen."""
    seen = case.seen
    if late_answers.is_quorum_undecided(case.settings, seen):
        return True
    return not seen.has_quorum and seen.hides_majority and bool(late_answers.list_undecided(case.settings, seen))


def is_majority_silent(case: DiagnosisContext) -> bool:
    """Tell whether the members that answer have no leader, and nothing at all came from the late nodes."""
    seen = case.seen
    silent = set(late_answers.list_late_nodes(seen)) <= set(late_answers.list_late_members(case.settings, seen))
    return silent and not late_answers.have_reads_timed_out(case.settings, seen)


def list_slow_members(case: DiagnosisContext) -> tuple[str, ...]:
    """List the members that did not answer in time while the quorum holds, and have no known cause."""
    if not case.seen.has_quorum or not (names := late_answers.list_undecided(case.settings, case.seen)):
        return ()
    late = set(late_answers.list_late_members(case.settings, case.seen)) - {cause.member for cause in case.causes}
    return tuple(name for name in names if name in late)


def advise_longer_inspection(case: DiagnosisContext) -> Advice:
    return late_answers.advise_longer_look("inspect", case.name)


def offer_longer_look(case: DiagnosisContext, member: str = "") -> RecoveryOption:
    names = (member,) if member else late_answers.list_undecided(case.settings, case.seen)
    return build_longer_look(case.name, names, member)


def diagnose_timeouts(case: DiagnosisContext) -> Iterator[Finding]:
    seen, names = case.seen, late_answers.list_undecided(case.settings, case.seen)
    if not names:
        return
    answers, advice = late_answers.describe_answers(seen), advise_longer_inspection(case)
    if is_state_undecided(case):
        if not is_majority_silent(case):
            message = f"the state of the cluster is unknown: {join_names(names)} did not answer in time"
            warning = "They may only be slow: do NOT restore before a longer look"
            yield Finding("timed-out", "FAIL", message, f"{answers}. {warning}", advice, facts=(("", warning),))
    elif slow := {*list_slow_members(case), *(name for name in names if name in seen.answering)}:
        message = f"{join_names(slow)} did not answer in time" + ", the quorum holds" * seen.has_quorum
        yield Finding(
            "timed-out",
            "WARN",
            message,
            answers,
            advice,
            facts=(("", "the cause may only be a slow machine or network"),),
        )
