"""Write the results of `doctor` as JUnit XML, one test case for each check, for CI servers."""

import re
from collections.abc import Sequence
from xml.etree import ElementTree as ET

from quorate.advice import AdviceFormat
from worker.cli.views.doctor import format_inventory_lines
from worker.cli.views.terminal import format_next
from worker.service.doctor.check import DoctorCheck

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
