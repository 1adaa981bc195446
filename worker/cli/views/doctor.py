"""Render the checks of `quorate doctor`: as text for people, and as JUnit XML for CI servers."""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import filterfalse
from pathlib import Path
from xml.etree import ElementTree as ET

from quorate.common.advice import Advice, AdviceFormat
from quorate.common.control_characters import show_on_one_line
from quorate.inventory.fields import join_some
from worker.cli.views.findings import format_page_hint
from worker.cli.views.terminal import ViewStyle, format_next, format_table, wrap_text
from worker.inventory_file import Settings
from worker.service.doctor.check import DoctorCheck, InventoryLine

SEPARATE_CHECKS = ("usable", "restorable", "config")
EVIDENCE_ROWS = 2  # of one check, unless --verbose is given
UNWRAPPED_COLUMNS = 100  # limits the evidence if there is no terminal


def render_doctor_checks(checks: Sequence[DoctorCheck], advice: Advice, settings: Settings, style: ViewStyle) -> str:
    """Render the failed checks, or the warnings if none has failed. The summary and the next command come last."""
    if style.is_verbose:
        return render_all_checks(checks, advice, settings, style)
    failed, warnings = [each for each in checks if not each.ok], [each for each in checks if each.is_warning]
    causes, consequences = split_consequences(failed or warnings)
    lines = [format_check_group(group, style) for group in group_by_id(causes)]
    if consequences:
        lines.append(wrap_text(f"These fail too: {join_ids(consequences)}.", style.columns))
    if failed and warnings:
        lines.append(wrap_text(f"{style.paint.colour_state('WARN')} {join_ids(warnings)}", style.columns))
    lines += format_additions((line for each in failed for line in each.additions), settings)
    rest = "all, and the remedies" if any(each.additions for each in warnings) else "all"
    warned = f", {len(warnings)} with a warning" if warnings else ""
    summary = f"{len(checks) - len(failed)} of {len(checks)} checks passed{warned}. --verbose shows {rest}."
    lines.append(wrap_text(summary, style.columns, ""))
    lines += [format_page_hint("check", each.id) for each in causes[:1]]
    return "\n".join([*lines, *([style.format_next(advice, 0)] if advice else [])])


def split_consequences(checks: Sequence[DoctorCheck]) -> tuple[list[DoctorCheck], list[DoctorCheck]]:
    """Split off the failures that follow from another one: a cluster that is down, or a node without a login."""
    failed_ids = {each.id for each in checks if not each.ok}
    silent_nodes = {each.subject for each in checks if each.id == "ssh" and not each.ok}

    def is_consequence(check: DoctorCheck) -> bool:
        return (check.id == "etcd" and "usable" in failed_ids) or (
            check.id != "ssh" and check.subject in silent_nodes
        )

    return list(filterfalse(is_consequence, checks)), list(filter(is_consequence, checks))


def group_by_id(checks: Sequence[DoctorCheck]) -> Iterator[list[DoctorCheck]]:
    """Group the checks that say the same of several subjects. Each gate and each outage stays apart."""
    groups: dict[tuple[str, str], list[DoctorCheck]] = {}
    for each in checks:
        groups.setdefault((each.id, each.evidence if each.id in SEPARATE_CHECKS else ""), []).append(each)
    yield from groups.values()


def format_check_group(group: Sequence[DoctorCheck], style: ViewStyle) -> str:
    """Name the subjects, and begin the evidence of the first one."""
    first, subjects = group[0], list(dict.fromkeys(each.subject for each in group))
    text = show_on_one_line(f"{first.id} {join_some(subjects)}: {first.evidence}")
    columns = style.columns or UNWRAPPED_COLUMNS
    rows = wrap_text(f"{style.paint.colour_state(first.state)} {text}", columns - len(" …"), "     ").split("\n")
    shown = "\n".join(rows[:EVIDENCE_ROWS]) + (" …" if len(rows) > EVIDENCE_ROWS else "")
    return shown if style.columns else shown.replace("\n     ", " ")


def join_ids(checks: Iterable[DoctorCheck]) -> str:
    return ", ".join(dict.fromkeys(each.id for each in checks))


def render_all_checks(checks: Sequence[DoctorCheck], advice: Advice, settings: Settings, style: ViewStyle) -> str:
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
    # The most urgent command comes last, where the reader looks first.
    others = (each.advice for each in (*warnings, *failed) if each.advice != advice)
    remedies = dict.fromkeys(format_next(style.format_advice(each)) for each in (*others, advice) if each)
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


# Write the results of `doctor` as JUnit XML, one test case for each check, for CI servers.

# Characters that XML 1.0 forbids, even escaped.
FORBIDDEN = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


def render_junit(checks: Sequence[DoctorCheck], format_advice: AdviceFormat) -> str:
    """Render each failed check as a failure: the evidence is its message, the remedy its text."""
    failed = sum(not each.ok for each in checks)
    counts = {"name": "quorate doctor", "tests": str(len(checks)), "failures": str(failed)}
    root = ET.Element("testsuites", counts)
    suite = ET.SubElement(root, "testsuite", {**counts, "errors": "0", "skipped": "0"})
    for check in checks:
        case = ET.SubElement(
            suite, "testcase", {"classname": f"doctor.{check.id}", "name": replace_forbidden(check.subject)}
        )
        if check.ok:
            ET.SubElement(case, "system-out").text = replace_forbidden(describe_passed_check(check, format_advice))
            continue
        kind = "unreachable" if check.is_unreachable else check.id
        failure = ET.SubElement(case, "failure", {"type": kind, "message": replace_forbidden(check.evidence)})
        failure.text = replace_forbidden(format_next(format_advice(check.advice))) if check.advice else ""
    ET.indent(root)
    return '<?xml version="1.0" encoding="utf-8"?>\n' + ET.tostring(root, encoding="unicode")


def describe_passed_check(check: DoctorCheck, format_advice: AdviceFormat) -> str:
    """Return the evidence. A warning passes too, and has its remedy."""
    if not check.is_warning:
        return check.evidence
    next_lines = [format_next(format_advice(check.advice))] if check.advice else []
    return "\n".join([f"WARN: {check.evidence}", *format_inventory_lines(check.additions), *next_lines])


def replace_forbidden(text: str) -> str:
    return FORBIDDEN.sub("\ufffd", text)
