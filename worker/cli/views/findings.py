"""Render findings, their remedies, and the options to recover a cluster."""

from collections.abc import Sequence

from quorate.advice import AdviceFormat
from quorate.diagnosis.finding import Finding
from quorate.engine.recovery_option import RecoveryOption
from worker.cli.views.format import ViewStyle, wrap_text
from worker.cli.views.terminal import mark_further_lines
from worker.service.text.remedies import describe_remedy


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
    return "\n".join([*lines, style.format_next(finding.advice, 3)])


def render_remedy(finding: Finding, style: ViewStyle) -> list[str]:
    """Show a finding's remedy, and its command unless that is the next one."""
    if (remedy := finding.remedy) is None:
        return []
    lines = [wrap_text(f"   {describe_remedy(remedy)}", style.columns)]
    if str(remedy.advice) != str(finding.advice):
        lines.append(f"     {style.format_advice(remedy.advice.with_comment(''))}")
    return lines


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
        lines += [wrap_text(f"{indent}  loses {loss}", columns, f"{indent}        ") for loss in way.list_losses()]
        lines.append(f"{indent}  {format_advice(way.advice)}")
    return "\n".join(lines)
