"""Merge equal findings about several members into one."""

import re
from collections.abc import Iterable
from dataclasses import replace

from quorate.advice import Advice
from quorate.diagnosis.finding import Finding
from quorate.engine.recovery_option import RecoveryOption
from quorate.inventory.fields import MEMBER_NAME

MEMBER_PREFIX = re.compile(rf"^({MEMBER_NAME}): (.+)$", re.DOTALL)


def merge_findings(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Merge findings, in the order of the first of each kind. The first member's command names the others."""
    groups: dict[object, list[tuple[str, Finding]]] = {}
    for number, finding in enumerate(findings):
        member, text = split_member_prefix(finding.message)
        alike = (finding.id, finding.level, text, finding.evidence) if member and not finding.ways else number
        groups.setdefault(alike, []).append((member, finding))
    return tuple(merge_finding_group(group) for group in groups.values())


def merge_options(ways: Iterable[RecoveryOption]) -> tuple[RecoveryOption, ...]:
    """Merge recovery options, such as `remove the cause: a: …` for several members."""
    groups: dict[object, list[tuple[str, RecoveryOption]]] = {}
    for number, way in enumerate(ways):
        before, _, cause = way.what.partition(": ")
        member, text = split_member_prefix(cause)
        alike = (way.id, before, text, way.loses) if member and member == way.member else number
        groups.setdefault(alike, []).append((member, way))
    return tuple(merge_option_group(group) for group in groups.values())


def split_member_prefix(text: str) -> tuple[str, str]:
    """Split `a: its disk is full` into the member and the message."""
    found = MEMBER_PREFIX.match(text)
    return (found[1], found[2]) if found else ("", text)


def merge_finding_group(group: list[tuple[str, Finding]]) -> Finding:
    names, (first, *_) = [name for name, _ in group], [finding for _, finding in group]
    if len(group) == 1:
        return replace(first, ways=merge_options(first.ways)) if first.ways else first
    message = f"{', '.join(names)}: {split_member_prefix(first.message)[1]}"
    same = len({finding.advice for _, finding in group}) == 1
    return replace(
        first, message=message, advice=first.advice if same else add_other_members(first.advice, names[1:])
    )


def merge_option_group(group: list[tuple[str, RecoveryOption]]) -> RecoveryOption:
    names, (first, *_) = [name for name, _ in group], [way for _, way in group]
    if len(group) == 1:
        return first
    before, _, cause = first.what.partition(": ")
    what = f"{before}: {', '.join(names)}: {split_member_prefix(cause)[1]}"
    return replace(first, what=what, command=str(add_other_members(first.advice, names[1:])))


def add_other_members(advice: Advice, others: list[str]) -> Advice:
    """Name the other members at the end of the line, or before a second command that ends it."""
    if advice.then:
        return advice.with_comment(f"the same on {', '.join(others)}; {advice.comment}", advice.then)
    comments = filter(None, (advice.format_comment(), f"the same on {', '.join(others)}"))
    return advice.with_comment("; ".join(comments))
