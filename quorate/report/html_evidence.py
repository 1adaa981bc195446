"""HTML sections with evidence: snapshot, checks, resources, deviations, findings."""

from collections.abc import Iterator

from quorate.report.document import Report, ReportFinding
from quorate.report.html_elements import (
    BLANK_FIELD,
    render_empty,
    render_facts,
    render_heading,
    render_html_table,
    render_list,
)
from quorate.report.html_markup import SafeMarkup, build_tag, join_markup
from quorate.report.input import get_operation_noun
from quorate.report.time_format import format_time


def render_provenance(report: Report) -> Iterator[SafeMarkup]:
    yield render_heading("provenance")
    if report.unproven:
        yield build_tag("p", report.unproven, class_="soft")
    if report.provenance:
        yield render_facts((each.label, each.value) for each in report.provenance)
    elif not report.unproven:
        yield render_empty(f"A {get_operation_noun(report.kind)} has no single snapshot.")


def render_checks(report: Report) -> Iterator[SafeMarkup]:
    yield render_heading("checks")
    if not report.checks:
        yield render_empty("None is on record.")
        return
    rows = [
        (
            build_tag("th", each.id, scope="row"),
            build_tag("td", each.expected),
            build_tag("td", each.observed),
            build_tag("td", render_check_result(each.passed)),
        )
        for each in report.checks
    ]
    yield render_html_table(("Check", "Expected", "Observed", "Result"), rows)


def render_check_result(passed: bool | None) -> SafeMarkup:  # noqa: FBT001 - the check's own
    if passed is None:
        return build_tag("span", "? UNKNOWN", class_="word is-warn")
    return build_tag("span", "✓ PASSED" if passed else "✕ FAILED", class_=f"word {'is-good' if passed else 'is-bad'}")


def render_deviations(report: Report) -> Iterator[SafeMarkup]:
    yield render_heading("deviations")
    rows = [
        (
            build_tag("td", each.what),
            build_tag("td", each.reason or build_tag("span", "no reason is on record", class_="none")),
        )
        for each in report.deviations
    ]
    yield (
        render_html_table(("Deviation", "Reason"), rows)
        if rows
        else render_empty("No gate was overridden and no node left out.")
    )
    if report.decisions:
        yield build_tag("h3", "Decisions")
        yield from render_list(report.decisions)


def render_resources(report: Report) -> Iterator[SafeMarkup]:
    yield build_tag("h2", "Created and removed", id="resources")
    if not report.resources:
        yield render_empty(report.unlisted or "Nothing is on record.")
        return
    left = [each for each in report.resources if not each.destroyed and not each.kind.startswith("kept")]
    yield build_tag("p", f"{len(report.resources)} created, {len(left)} not removed.", class_="lead")
    rows = [
        (
            build_tag("td", each.kind, class_="nowrap"),
            build_tag("td", each.place),
            build_tag("td", build_tag("code", each.name)),
            build_tag("td", format_time(each.made)[11:], class_="nowrap"),
            build_tag("td", render_resource_end(each.kind, each.destroyed, each.removal)),
        )
        for each in report.resources
    ]
    yield render_html_table(("Kind", "Place", "Name", "Made", "Removed"), rows)


def render_resource_end(kind: str, destroyed: float, removal: str) -> SafeMarkup:
    if destroyed:
        return build_tag("span", format_time(destroyed)[11:], class_="nowrap")
    if kind.startswith("kept"):
        return join_markup("kept on purpose", f"; {removal}" if removal else "")
    return join_markup(build_tag("span", "✕ NOT REMOVED", class_="word is-bad"), f" {removal}" if removal else "")


def render_findings(report: Report) -> Iterator[SafeMarkup]:
    yield render_heading("findings")
    if report.retest_due:
        yield build_tag(
            "p",
            "Retest due by ",
            build_tag("span", report.retest_due, class_="word"),
            ", since it failed.",
        )
    rows = [render_finding_row(number, each, report) for number, each in enumerate(report.findings, 1)]
    yield render_html_table(("Number", "Finding", "Owner", "Due"), rows) if rows else render_empty("None.")
    if report.notes:
        yield build_tag("h3", "Notes")
        yield from render_list(report.notes)


def render_finding_row(number: int, each: ReportFinding, report: Report) -> tuple[SafeMarkup, ...]:
    due = each.due or report.retest_due
    return (
        build_tag("td", number, class_="num"),
        build_tag("td", each.what),
        build_tag("td", each.owner or BLANK_FIELD),
        build_tag("td", due or BLANK_FIELD, class_="nowrap"),
    )
