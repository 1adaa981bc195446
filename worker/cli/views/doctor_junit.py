"""Write the results of `doctor` as JUnit XML, one test case for each check, for CI servers."""

import re
from collections.abc import Callable, Sequence
from xml.etree import ElementTree as ET

from worker.service.doctor.check import DoctorCheck, format_inventory_lines

# Characters that XML 1.0 forbids, even escaped.
FORBIDDEN = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


def render_junit(checks: Sequence[DoctorCheck], command: Callable[[str], str]) -> str:
    """Render each failed check as a failure: the evidence is its message, the remedy its text."""
    failed = sum(not each.ok for each in checks)
    counts = {"name": "quorate doctor", "tests": str(len(checks)), "failures": str(failed)}
    root = ET.Element("testsuites", counts)
    suite = ET.SubElement(root, "testsuite", {**counts, "errors": "0", "skipped": "0"})
    for check in checks:
        case = ET.SubElement(
            suite, "testcase", {"classname": f"doctor.{check.id}", "name": replace_forbidden(check.about)}
        )
        if check.ok:
            ET.SubElement(case, "system-out").text = replace_forbidden(describe_passed_check(check, command))
            continue
        kind = "unreachable" if check.unreachable else check.id
        failure = ET.SubElement(case, "failure", {"type": kind, "message": replace_forbidden(check.said)})
        failure.text = replace_forbidden(f"next: {command(check.next)}") if check.next else ""
    ET.indent(root)
    return '<?xml version="1.0" encoding="utf-8"?>\n' + ET.tostring(root, encoding="unicode")


def describe_passed_check(check: DoctorCheck, command: Callable[[str], str]) -> str:
    """Return the evidence. A warning passes too, and has its remedy."""
    if not check.warning:
        return check.said
    next_lines = [f"next: {command(check.next)}"] if check.next else []
    return "\n".join([f"WARN: {check.said}", *format_inventory_lines(check.add), *next_lines])


def replace_forbidden(text: str) -> str:
    return FORBIDDEN.sub("\ufffd", text)
