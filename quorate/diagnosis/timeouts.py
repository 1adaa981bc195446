"""The finding about nodes and members that did not answer in time. Its next command waits longer."""

from collections.abc import Iterator

from quorate.advice import Advice
from quorate.cluster import late_answers
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding, join_names
from quorate.engine.recovery_option import RecoveryOption
from quorate.runbooks.longer_look import build_longer_look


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
