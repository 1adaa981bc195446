"""Render a report as JUnit XML for a pipeline: one case for the verdict, for each objective and for each check."""

import re
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import NamedTuple
from xml.etree import ElementTree as ET

from quorate.report.compliance import PASSING_JUDGEMENTS
from quorate.report.document import Report
from quorate.report.markdown import build_figure_row
from quorate.text.control_characters import format_number, show_invisible

NON_CHARACTERS = re.compile("[\ud800-\udfff\ufffe\uffff]")  # XML has no way to write them


class Case(NamedTuple):
    group: str
    name: str
    passed: bool | None
    message: str


def render_junit(report: Report) -> str:
    cases = list(list_cases(report))
    scenario = next((each.value for each in report.scenario if each.label == "Scenario"), report.kind)
    suite_name = clean_text(f"{report.cluster}.{scenario}")
    counts = {
        "tests": str(len(cases)),
        "failures": str(sum(each.passed is False for each in cases)),
        "errors": "0",
        "skipped": str(sum(each.passed is None for each in cases)),
        "time": f"{report.duration_s or 0:.3f}",
    }
    began = min((bar.since for bar in (*report.periods, *report.bars)), default=report.made_at)
    timestamp = f"{datetime.fromtimestamp(began, UTC):%Y-%m-%dT%H:%M:%S}"
    suites = ET.Element("testsuites", counts, name=clean_text(report.title))
    suite = ET.SubElement(suites, "testsuite", counts, name=suite_name, timestamp=timestamp)
    ET.SubElement(
        ET.SubElement(suite, "properties"), "property", name="operation", value=clean_text(report.operation)
    )
    for case in cases:
        element = ET.SubElement(
            suite, "testcase", classname=f"{suite_name}.{case.group}", name=clean_text(case.name), time="0"
        )
        message = clean_text(case.message)
        if not case.passed:
            ET.SubElement(element, "skipped" if case.passed is None else "failure", message=message).text = message
        ET.SubElement(element, "system-out").text = message
    ET.indent(suites)
    return f'<?xml version="1.0" encoding="UTF-8"?>\n{ET.tostring(suites, encoding="unicode")}\n'


def list_cases(report: Report) -> Iterator[Case]:
    """The verdict is a case too, because a drill that was stopped or refused may have no failed check."""
    verdict, findings = report.verdict, (each.what for each in report.findings)
    summary = "; ".join((f"{verdict.outcome}: {verdict.sentence.removesuffix('.')}", *findings))
    yield Case("verdict", "outcome", verdict.judgement in PASSING_JUDGEMENTS, summary)
    for figure in (report.rto, report.rpo):
        name, achieved, objective, _, how = build_figure_row(figure)
        yield Case("objectives", name, figure.met, f"{achieved}; objective: {objective}; {how}")
    for check in report.checks:
        yield Case("checks", check.id, check.passed, f"expected: {check.expected}; observed: {check.observed}")


def clean_text(text: str) -> str:
    return NON_CHARACTERS.sub(format_number, show_invisible(text))
