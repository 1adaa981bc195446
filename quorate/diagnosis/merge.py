"""Merge equal findings about several members into one."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from quorate.advice import Advice
from quorate.cluster.outage_causes import OutageCause
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.recovery_options import offer_cause_removal
from quorate.engine.recovery_option import RecoveryOption


def merge_findings(findings: Iterable[Finding], causes: Sequence[OutageCause] = ()) -> tuple[Finding, ...]:
    """Merge findings, in the order of the first of each kind. The first member's command names the others."""
    groups: dict[object, list[Finding]] = {}
    for number, finding in enumerate(findings):
        alike = (finding.id, finding.level, finding.problem, finding.evidence) if finding.problem else number
        groups.setdefault(alike, []).append(replace(finding, ways=merge_options(finding.ways, causes)))
    return tuple(map(merge_finding_group, groups.values()))


def merge_finding_group(group: list[Finding]) -> Finding:
    first, names = group[0], [each.member for each in group]
    if len(group) == 1:
        return first
    is_same_advice = len({each.advice for each in group}) == 1
    advice = first.advice if is_same_advice else add_other_members(first.advice, names[1:])
    return replace(first, message=f"{', '.join(names)}: {first.problem}", advice=advice, member="", problem="")


def merge_options(ways: Iterable[RecoveryOption], causes: Sequence[OutageCause]) -> tuple[RecoveryOption, ...]:
    """Merge the options that remove the same one of `causes` at several members."""
    # The command of an option is left out, because it is replaced if a gate would refuse it.
    cause_by_way = {replace(offer_cause_removal(each), command=""): each for each in causes}
    groups: dict[object, list[tuple[RecoveryOption, OutageCause | None]]] = {}
    for number, way in enumerate(ways):
        cause = cause_by_way.get(replace(way, command="")) if not way.source else None
        groups.setdefault((cause.what, way.loses) if cause else number, []).append((way, cause))
    return tuple(map(merge_option_group, groups.values()))


def merge_option_group(group: list[tuple[RecoveryOption, OutageCause | None]]) -> RecoveryOption:
    (first, cause), names = group[0], [way.member for way, _ in group]
    if cause is None or len(group) == 1:
        return first
    what = offer_cause_removal(replace(cause, member=", ".join(names))).what
    return replace(first, what=what, command=str(add_other_members(first.advice, names[1:])))


def add_other_members(advice: Advice, others: list[str]) -> Advice:
    """Name the other members at the end of the line, or before a second command that ends it."""
    if advice.then:
        return advice.with_comment(f"the same on {', '.join(others)}; {advice.comment}", advice.then)
    comments = filter(None, (advice.format_comment(), f"the same on {', '.join(others)}"))
    return advice.with_comment("; ".join(comments))
