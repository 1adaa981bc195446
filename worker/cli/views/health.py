"""What the overview and the page of one cluster both show."""

from collections.abc import Sequence

from quorate.diagnosis.advisor import choose_urgent_finding
from quorate.diagnosis.finding import Finding
from worker.cli.views.format import ViewStyle


def render_first_command(findings: Sequence[Finding], style: ViewStyle) -> str:
    """Repeat the command of the most urgent finding in the last line, because many people run that one.

    Return nothing if the last line has it already, or if nothing is wrong.
    """
    urgent = choose_urgent_finding(findings)
    if urgent is None or str(urgent.advice) == str(findings[-1].advice):
        return ""
    return f"\n\nstart with {urgent.id}:\n{style.format_next(urgent.advice, 2)}"
