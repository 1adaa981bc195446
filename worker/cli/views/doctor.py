"""Render the checks of `quorate doctor` for people."""

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from worker.cli.views.findings import format_page_hint
from worker.cli.views.format import ViewStyle, format_table
from worker.cli.views.terminal import format_next
from worker.inventory_file import Settings
from worker.service.doctor.check import DoctorCheck, InventoryLine


def render_doctor_checks(checks: Sequence[DoctorCheck], settings: Settings, style: ViewStyle) -> str:
    """Render one line for each check, a summary, the lines to add to the inventory, and the remedies."""
    lines = format_table(
        [[style.paint.colour_state(each.state), each.id, each.subject, each.evidence] for each in checks]
    )
    failed, warnings = [each for each in checks if not each.ok], [each for each in checks if each.is_warning]
    summary = f"{len(checks) - len(failed)} of {len(checks)} checks passed"
    counts = (("a warning", len(warnings)), ("a note", sum(each.state == "NOTE" for each in checks)))
    if remarks := [f"{number} with {what}" for what, number in counts if number]:
        summary += f", of these {' and '.join(remarks)}"
    additions = format_additions((line for each in checks for line in each.additions), settings)
    # The remedies for failures come last, where the reader looks first.
    remedies = dict.fromkeys(
        format_next(style.format_advice(each.advice)) for each in (*warnings, *failed) if each.advice
    )
    hints = [format_page_hint("check", each.id) for each in (*failed, *warnings)[:1]]
    return "\n".join([lines, "", summary, *hints, *additions, *remedies]).rstrip()


def format_additions(lines: Iterable[InventoryLine], settings: Settings) -> Iterator[str]:
    """Group the lines by the file that they belong in."""
    lines_by_file: dict[Path, list[InventoryLine]] = {}
    for line in lines:
        cluster = line.under.removeprefix("clusters.") if line.under.startswith("clusters.") else ""
        while cluster and cluster not in settings.inventory.clusters:  # a name may contain dots
            cluster = cluster.rpartition(".")[0]
        lines_by_file.setdefault(settings.get_cluster_file(cluster), []).append(line)
    if lines_by_file:
        yield ""
    for path, own_lines in lines_by_file.items():
        yield f"Add these lines to {path}. If a key exists already, replace it."
        yield "Replace words in CAPITALS with your own values."
        yield from (*format_inventory_lines(own_lines), "")


def format_inventory_lines(lines: Iterable[InventoryLine]) -> Iterator[str]:
    """Group the lines by the mapping that they belong in. A line that several checks ask for is printed once."""
    unique = dict.fromkeys(lines)
    for under in dict.fromkeys(each.under for each in unique):
        yield f"  under {under}:"
        yield from (f"    {each.line}" for each in unique if each.under == under)
