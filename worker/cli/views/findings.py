"""Render findings, their remedies, and the options to recover a cluster."""

import shlex
from collections.abc import Iterator, Sequence

from quorate.backup.catalogue import LATEST
from quorate.common.advice import Advice, AdviceFormat, advise
from quorate.common.control_characters import show_on_one_line
from quorate.diagnosis.advisor import choose_urgent_finding, list_causes
from quorate.diagnosis.finding import Finding
from quorate.engine.recovery_option import RecoveryOption
from worker.cli.views.terminal import (
    GAP,
    LAST_MIN,
    ViewStyle,
    align_row,
    format_table,
    mark_further_lines,
    wrap_beside,
    wrap_text,
)
from worker.service.text.remedies import describe_remedy


def format_page_hint(subject: str, first_id: str) -> str:
    """Tell the reader where a gate, a finding or a check is explained."""
    return f"what a {subject} means and what to do: quorate page {first_id}"


def render_findings(place: str, findings: Sequence[Finding], style: ViewStyle) -> Iterator[str]:
    """Render the findings of a cluster or of this machine, the most urgent one last.

    Only `--verbose` shows consequences, raw errors, and the command of each finding.
    """
    if style.is_verbose:
        yield from (render_whole_finding(place, each, style) for each in findings)
    elif causes := list_causes(findings):
        urgent, *others = causes
        lines = [format_heading(place, each, style) for each in others if each.level != urgent.level]
        lines += [render_facts(place, each, style) for each in others if each.level == urgent.level]
        lines.append(render_facts(place, urgent, style))
        if urgent.remedy and (urgent.remedy.mode == "act" or urgent.remedy.advice.comment):
            lines += render_remedy(urgent, style)
        yield "\n".join(lines)
        if urgent.ways:
            yield render_ways(urgent.ways, urgent.advice, style)


def render_ending(findings: Sequence[Finding], advice: Advice, style: ViewStyle) -> str:
    """Say where the rest is, and give the one next command."""
    lines = []
    if urgent := choose_urgent_finding(findings):
        hint = f"to learn more, add --verbose, or run: quorate page {urgent.id}"
        lines.append(format_page_hint("finding", urgent.id) if style.is_verbose else wrap_text(hint, style.columns))
    return "\n".join([*lines, *([style.format_next(advice, 0)] if advice else [])])


def format_heading(place: str, finding: Finding, style: ViewStyle) -> str:
    level = style.paint.colour_state(finding.level)
    room = style.columns and max(1, style.columns - len(place) - 2)
    text = wrap_quoted_lines(f"{level} {finding.id}: {finding.message}", room)
    return f"{place}  {text}"


def render_facts(place: str, finding: Finding, style: ViewStyle) -> str:
    """Render a finding with the states of its members, or else with its evidence."""
    facts = finding.facts or (("", finding.evidence),)
    members = format_table([each for each in facts if each[0]], "  ", style.columns)
    remarks = (wrap_quoted_lines(f"  {text}", style.columns, "  ") for subject, text in facts if text and not subject)
    return "\n".join(filter(None, (format_heading(place, finding, style), members, *remarks)))


def render_whole_finding(place: str, finding: Finding, style: ViewStyle) -> str:
    """Render all that is known of a finding. It is wrapped between words; a command is never wrapped."""
    lines = [format_heading(place, finding, style), wrap_quoted_lines(f"   {finding.evidence}", style.columns)]
    if finding.ways:
        lines.append("   ways to recover, the least loss first:")
        lines.append(render_recovery_options(finding.ways, style.format_advice, "     ", style.columns))
    lines += render_remedy(finding, style, "   ")
    return "\n".join([*lines, f"   command: {show_on_one_line(style.format_advice(finding.advice))}"])


def render_remedy(finding: Finding, style: ViewStyle, indent: str = "  ") -> list[str]:
    """Show a finding's remedy, and its command unless that is the next one."""
    if (remedy := finding.remedy) is None:
        return []
    lines = [wrap_text(f"{indent}{describe_remedy(remedy)}", style.columns)]
    if str(remedy.advice) != str(finding.advice):
        lines.append(f"{indent}  {style.format_advice(remedy.advice.with_comment(''))}")
    return lines


def wrap_quoted_lines(text: str, columns: int, into: str = "   ") -> str:
    """Wrap a text that may have several lines, such as an error of a node or the mistakes of an inventory."""
    first, *further = mark_further_lines(text).split("\n")
    return "\n".join((wrap_text(first, columns, into), *(wrap_text(line, columns, "   | ") for line in further)))


def render_recovery_options(
    options: Sequence[RecoveryOption], format_advice: AdviceFormat, indent: str, columns: int = 0
) -> str:
    """Render each option: what it does, each loss on a line of its own, and the command."""
    lines: list[str] = []
    for way in options:
        lines.append(wrap_text(f"{indent}- {way.what}", columns, f"{indent}  "))
        lines += [wrap_text(f"{indent}  loses {loss}", columns, f"{indent}        ") for loss in way.list_losses()]
        lines.append(f"{indent}  {format_advice(way.advice)}")
    return "\n".join(lines)


# Render the ways to recover, the least loss first. The advised one is marked.

HEADINGS = ("restore from", "loses", "option")
INDENT, MARK = "  ", "> "


def render_ways(ways: Sequence[RecoveryOption], advice: Advice, style: ViewStyle) -> str:
    """Render a line for each way that restores no data, and then a table of the sources."""
    advised = find_advised_way(ways, advice) if len(ways) > 1 else None
    lines = [
        wrap_text(
            show_on_one_line(f"{MARK if way is advised else INDENT}{way.what}; loses {way.loses}"),
            style.columns,
            INDENT * 2,
        )
        for way in ways
        if not way.source
    ]
    return "\n".join([*lines, *render_sources([way for way in ways if way.source], advised, style)])


def find_advised_way(ways: Sequence[RecoveryOption], advice: Advice) -> RecoveryOption | None:
    """Find the way that the advice leads to, perhaps after another command and with more options."""
    while advice.then:
        advice = advice.then
    matches = (way for way in ways if way.advice and advice.words[: len(way.advice.words)] == way.advice.words)
    return max(matches, key=lambda way: len(way.command), default=None)


def render_sources(ways: Sequence[RecoveryOption], advised: RecoveryOption | None, style: ViewStyle) -> Iterator[str]:
    """Wrap the losses, so that an option is never broken. If they get too little room, it has a line of its own."""
    if not ways:
        return
    rows = [HEADINGS, *(tuple(map(show_on_one_line, build_source_row(way))) for way in ways)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    room = style.columns - len(INDENT) - widths[0] - GAP if style.columns else sum(widths) + GAP
    is_stacked = room - widths[2] - GAP < min(LAST_MIN, widths[1])
    widths[1] = min(widths[1], room if is_stacked else room - widths[2] - GAP)
    for way, (name, loses, option) in zip((None, *ways), rows, strict=True):
        first, *further = wrap_beside("", loses, widths[1], "")
        is_advised = way is not None and way is advised
        line = align_row((name, first, "" if is_stacked else option), widths, MARK if is_advised else INDENT)
        yield style.paint(line, "bold") if is_advised else line
        further += [option] if is_stacked and way else []
        yield from (align_row(("", each, ""), widths, INDENT) for each in further)
        for loss in way.source.other_losses if way and way.source else ():
            margin = " " * (len(INDENT) + widths[0] + GAP)
            yield wrap_text(f"{margin}and {show_on_one_line(loss)}", style.columns, margin)


def build_source_row(way: RecoveryOption) -> tuple[str, str, str]:
    assert way.source
    advice = way.advice
    if advice.command == advise("restore").command:
        option = shlex.join(advice.arguments[1:]) or f"--snapshot {LATEST}"
    else:
        option = f"after `{advice.format_command()}`"
    return way.source.name, way.source.write_loss.summarize(), option
