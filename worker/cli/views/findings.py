"""Render findings, their remedies, and the options to recover a cluster."""

from collections.abc import Sequence

from quorate.advice import AdviceFormat
from quorate.diagnosis.finding import Finding, Remedy
from quorate.diagnosis.remedy_guards import get_least_wait_s
from quorate.engine.plan import RecoveryOption
from worker.cli.views.format import ViewStyle, wrap_text
from worker.cli.views.terminal import mark_further_lines


def format_page_hint(subject: str, first_id: str) -> str:
    """Tell the reader where a gate, a finding or a check is explained."""
    return f"what a {subject} means and what to do: quorate page {first_id}"


def render_finding(number: int, finding: Finding, style: ViewStyle, place: str = "") -> str:
    """Render a finding. It is wrapped between words; a command is never wrapped."""
    message = f"{place}: {finding.message}" if place else finding.message
    lines = [
        wrap_quoted_lines(
            f"{number}. {style.paint.colour_state(finding.level)} {finding.id}: {message}", style.columns
        ),
        wrap_quoted_lines(f"   {finding.evidence}", style.columns),
    ]
    if finding.ways:
        lines.append("   ways to recover, the least loss first:")
        lines.append(render_recovery_options(finding.ways, style.format_advice, "     ", style.columns))
    lines += render_remedy(finding, style)
    return "\n".join([*lines, f"   next: {style.emphasize_advice(finding.advice)}"])


def render_remedy(finding: Finding, style: ViewStyle) -> list[str]:
    """Show a finding's remedy, and its command unless that is the next one."""
    if (remedy := finding.remedy) is None:
        return []
    start = describe_remedy_start(remedy) if remedy.mode == "act" else "it asks first"
    title = f"remedy, {remedy.advice.comment}" if remedy.advice.comment else "remedy"
    lines = [wrap_text(f"   {title}: {remedy.runbook}, {len(remedy.steps)} steps; {start}", style.columns)]
    if str(remedy.advice) != str(finding.advice):
        lines.append(f"     {style.format_advice(remedy.advice.with_comment(''))}")
    return lines


def describe_remedy_start(remedy: Remedy) -> str:
    """Say when the daemon starts a remedy by itself, and what keeps it from doing so."""
    if remedy.earliest_at is None:
        minutes = get_least_wait_s(remedy.fault) / 60
        return f"the daemon starts it after it has seen the fault for {minutes:.0f} minutes, at the earliest"
    obstacles = f"; it waits because of {remedy.waits_for}" if remedy.waits_for else ""
    return f"the daemon starts it at {remedy.earliest_at:%H:%M} UTC at the earliest{obstacles}"


def wrap_quoted_lines(text: str, columns: int) -> str:
    """Wrap a text that may have several lines, such as an error of a node or the mistakes of an inventory."""
    first, *further = mark_further_lines(text).split("\n")
    return "\n".join((wrap_text(first, columns), *(wrap_text(line, columns, "   | ") for line in further)))


def render_recovery_options(
    options: Sequence[RecoveryOption], format_advice: AdviceFormat, indent: str, columns: int = 0
) -> str:
    """Render each option: what it does, each loss on a line of its own, and the command."""
    lines: list[str] = []
    for way in options:
        lines.append(wrap_text(f"{indent}- {way.what}", columns, f"{indent}  "))
        lines += [
            wrap_text(f"{indent}  loses {loss}", columns, f"{indent}        ") for loss in way.loses.split("; ")
        ]
        lines.append(f"{indent}  {format_advice(way.advice)}")
    return "\n".join(lines)
