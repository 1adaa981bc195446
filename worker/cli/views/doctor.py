"""Render the checks of `quorate doctor` for people."""

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from worker.cli.views.findings import format_page_hint
from worker.cli.views.format import ViewStyle, format_table
from worker.service.doctor.check import DoctorCheck, InventoryLine


def render_doctor_checks(checks: Sequence[DoctorCheck], inventory_path: Path, style: ViewStyle) -> str:
    """Render one line for each check, a summary, the lines to add to the inventory, and the remedies."""
    lines = format_table(
        [[style.paint.colour_state(each.state), each.id, each.subject, each.evidence] for each in checks]
    )
    failed, warnings = [each for each in checks if not each.ok], [each for each in checks if each.is_warning]
    summary = f"{len(checks) - len(failed)} of {len(checks)} checks passed"
    counts = (("a warning", len(warnings)), ("a note", sum(each.state == "NOTE" for each in checks)))
    if remarks := [f"{number} with {what}" for what, number in counts if number]:
        summary += f", of these {' and '.join(remarks)}"
    additions = list(format_inventory_lines(line for each in checks for line in each.additions))
    if additions:
        heading = (
            f"Add these lines to {inventory_path}. If a key exists already, replace it.\n"
            "Replace words in CAPITALS with your own values."
        )
        additions = ["", heading, *additions, ""]
    # The remedies for failures come last, where the reader looks first.
    remedies = dict.fromkeys(
        f"next: {style.format_advice(each.advice)}" for each in (*warnings, *failed) if each.advice
    )
    hints = [format_page_hint("check", each.id) for each in (*failed, *warnings)[:1]]
    return "\n".join([lines, "", summary, *hints, *additions, *remedies]).rstrip()


def format_inventory_lines(lines: Iterable[InventoryLine]) -> Iterator[str]:
    """Group the lines by the mapping that they belong in. A line that several checks ask for is printed once."""
    unique = dict.fromkeys(lines)
    for under in dict.fromkeys(each.under for each in unique):
        yield f"  under {under}:"
        yield from (f"    {each.line}" for each in unique if each.under == under)
