"""Render findings, their remedies, and the options to recover a cluster."""

from collections.abc import Iterator, Sequence

from quorate.advice import Advice, AdviceFormat
from quorate.diagnosis.advisor import choose_urgent_finding, list_causes
from quorate.diagnosis.finding import Finding
from quorate.engine.recovery_option import RecoveryOption
from quorate.text.control_characters import show_on_one_line
from worker.cli.views.format import ViewStyle, wrap_text
from worker.cli.views.tables import format_table
from worker.cli.views.terminal import mark_further_lines
from worker.cli.views.ways_table import render_ways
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
