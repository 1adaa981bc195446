"""Render a report as Markdown for a ticket, or as JUnit XML for a pipeline."""

import re
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import NamedTuple
from xml.etree import ElementTree as ET

from quorate.common.control_characters import format_number, show_invisible
from quorate.report.chart_layout import list_lanes
from quorate.report.compliance import PASSING_JUDGEMENTS, SECTION_HEADINGS
from quorate.report.document import ObjectiveFigure, Report
from quorate.report.time_format import describe_time_shares, format_elapsed, format_interval, format_time

# Render a report as Markdown for a ticket: the same parts, without charts.

MARKDOWN_CHARACTERS = re.compile(r"([\\`*_{}\[\]<>#|~])")
EMPTY_TEXT = "_none_"
WHY_LENGTH_MAX = 120
ROWS_MAX = 60  # a comment on GitHub may have 65,536 characters


def render_markdown(report: Report) -> str:
    return "\n".join(render_markdown_lines(report)) + "\n\n"


def render_markdown_lines(report: Report) -> Iterator[str]:
    verdict = report.verdict
    yield f"# {escape_markdown(report.title)}: {verdict.judgement}"
    yield (
        f"\n{escape_markdown(verdict.sentence)} Outcome `{format_markdown_code(verdict.outcome)}`, "
        f"operation `{format_markdown_code(report.operation)}`.\n"
    )
    yield from render_markdown_table(
        ("", "Achieved", "Objective", "", "How"), [build_figure_row(each) for each in (report.rto, report.rpo)]
    )
    yield from render_markdown_section("scope", [(each.label, each.value) for each in report.scope])
    yield from render_markdown_section("scenario", [(each.label, each.value) for each in report.scenario])
    yield f"\n## {SECTION_HEADINGS['clock']}\n"
    readings = [(mark.name, mark.definition, format_time(mark.at) if mark.at else mark.why) for mark in report.clock]
    yield from render_markdown_table(("Reading", "Means", "At"), readings)
    yield f"\n## {SECTION_HEADINGS['people']}\n"
    yield f"{describe_time_shares(report.people_s, report.machine_s)}\n"
    yield from render_markdown_table(("Who", "Part"), [(each.name, each.part) for each in report.people])
    yield from render_markdown_list(report.time_notes)
    steps = [
        (bar.label, bar.who, format_time(bar.since)[11:], format_elapsed(bar.until - bar.since), bar.state)
        for bar in report.bars
    ]
    yield from render_markdown_table(("Step", "Who", "Began", "Took", "State"), steps)
    yield from render_markdown_probe(report)
    yield f"\n## {SECTION_HEADINGS['checks']}\n"
    seen = [(each.id, each.expected, each.observed, CHECK_RESULT_WORDS[each.passed]) for each in report.checks]
    yield from render_markdown_table(("Check", "Expected", "Observed", "Result"), seen)
    yield from render_markdown_section(
        "provenance", [(each.label, each.value) for each in report.provenance], report.unproven
    )
    yield f"\n## {SECTION_HEADINGS['findings']}\n"
    if report.retest_due:
        yield f"Retest due by **{escape_markdown(report.retest_due)}**.\n"
    found = [
        (each.what, each.owner or "______", each.due or report.retest_due or "______") for each in report.findings
    ]
    yield from render_markdown_table(("Finding", "Owner", "Due"), found)
    yield from render_markdown_list(report.notes)
    yield f"\n## {SECTION_HEADINGS['deviations']}\n"
    yield from render_markdown_table(
        ("Deviation", "Reason"), [(each.what, each.reason) for each in report.deviations]
    )
    yield from render_markdown_list(report.decisions)
    yield "\n## Created and removed\n"
    made = [
        (each.kind, each.place, each.name, format_time(each.destroyed) if each.destroyed else each.removal)
        for each in report.resources
    ]
    yield from render_markdown_table(("Kind", "Place", "Name", "Removed"), made)
    yield f"\n## {SECTION_HEADINGS['compared']}\n"
    before = [
        (
            row.operation,
            format_time(row.began),
            row.judgement,
            format_elapsed(row.rto_s),
            format_elapsed(row.duration_s),
        )
        for row in report.compared
    ]
    yield from render_markdown_table(("Operation", "When", "Verdict", "RTO", "Took"), before)
    yield "\n## Compliance requirements\n"
    mapped = [
        (each.id, each.asks, each.evidence or each.why_not, ", ".join(each.parts) or "not covered")
        for each in report.controls
    ]
    yield from render_markdown_table(("Requirement in short", "Asks that", "Evidence", "Where"), mapped)
    yield f"\n## {SECTION_HEADINGS['audit']}\n"
    chains = [(each.name, f"{each.first} to {each.last}", each.head) for each in report.trail.chains]
    yield from render_markdown_table(("Chain", "Records", "Head"), chains)
    yield from render_markdown_list(report.trail.broken)
    yield (
        f"\nSealed by `{format_markdown_code(report.sealed_by)}`; `quorate report verify FILE --key KEY` "
        "detects any change."
    )
    yield "The step log and the text of a scenario are only in the formats `html` and `json`."


CHECK_RESULT_WORDS = {True: "PASSED", False: "FAILED", None: "UNKNOWN"}


def build_figure_row(each: ObjectiveFigure) -> tuple[str, ...]:
    met = {True: "MET", False: "MISSED", None: "NOT JUDGED"}[each.met] if each.objective_s is not None else ""
    objective = format_elapsed(each.objective_s) if each.objective_s is not None else "none is on record"
    achieved = format_interval(each.least_s, each.most_s) if each.known else "unknown"
    achieved = f"an estimate of {achieved}" if each.is_estimate and each.known else achieved
    return each.name, achieved, objective, met, each.how


def render_markdown_probe(report: Report) -> Iterator[str]:
    yield "\n## Availability for clients\n"
    if report.probe is None:
        yield f"{escape_markdown(report.unprobed)}\n"
        return
    lanes = list_lanes(report.probe, report.watched)
    rows = [
        (each.tries.label, str(each.tries.made), str(each.tries.failed), format_elapsed(each.longest_s))
        for each in lanes
    ]
    yield from render_markdown_table(("Through", "Tries", "Failed", "Longest gap"), rows)
    periods = [
        *(
            (bar.since, bar.until, f"Fault on {bar.label}" if bar.who == "fault" else bar.label)
            for bar in report.periods
        ),
        *(
            (gap.since, gap.until, f"Gap of {lane.tries.label}: {gap.why[:WHY_LENGTH_MAX]}")
            for lane in lanes
            for gap in lane.gaps
        ),
    ]
    timeline = [
        (format_time(since)[11:], "no end" if until is None else format_elapsed(until - since), what)
        for since, until, what in sorted(periods, key=lambda each: each[0])
    ]
    yield from render_markdown_table(("Began", "Took", "What"), timeline) if timeline else ()


def render_markdown_section(key: str, rows: list[tuple[str, str]], note: str = "") -> Iterator[str]:
    yield f"\n## {SECTION_HEADINGS[key]}\n"
    if note:
        yield f"{escape_markdown(note)}\n"
    yield from render_markdown_table(("", ""), rows)


def render_markdown_table(names: tuple[str, ...], rows: Iterable[Iterable[str]]) -> Iterator[str]:
    cells = [f"| {' | '.join(map(escape_markdown, row))} |" for row in rows]
    if not cells:
        yield EMPTY_TEXT
        return
    yield ""
    yield f"| {' | '.join(names)} |"
    yield f"|{'---|' * len(names)}"
    yield from cells[:ROWS_MAX]
    if more := cells[ROWS_MAX:]:
        yield f"\n… and {len(more)} more in the formats `html` and `json`"


def render_markdown_list(said: Iterable[str]) -> Iterator[str]:
    found = [f"- {escape_markdown(each)}" for each in said]
    if found:
        yield ""
        yield from found


def escape_markdown(text: str) -> str:
    """Escape text so that it contains neither markup nor line breaks."""
    return MARKDOWN_CHARACTERS.sub(r"\\\1", " ".join(show_invisible(str(text)).split())).replace("&", "&amp;")


def format_markdown_code(text: str) -> str:
    """Escape text for use between backticks: it can neither end them nor contain a tag."""
    return " ".join(re.sub(r"[`<>]", "'", show_invisible(text)).split())


# Render a report as JUnit XML for a pipeline: one case for the verdict, for each objective and for each check.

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
