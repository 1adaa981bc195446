"""Render a report as one self-contained HTML page: no script, no external content, and a policy that forbids both."""

import base64
import hashlib
from collections.abc import Callable, Iterator

from quorate.report.document import ObjectiveFigure, Report
from quorate.report.html_context import render_audit, render_comparison, render_controls, render_log, render_sign_off
from quorate.report.html_elements import JUDGEMENT_SIGNS, render_empty, render_facts, render_heading
from quorate.report.html_evidence import (
    render_checks,
    render_deviations,
    render_findings,
    render_provenance,
    render_resources,
)
from quorate.report.html_markup import SafeMarkup, build_tag, join_markup
from quorate.report.html_style import PAGE_STYLE
from quorate.report.html_timeline import render_clock, render_people, render_probe
from quorate.report.svg_charts import draw_patterns
from quorate.report.time_format import format_elapsed, format_interval, format_time


def render_html_page(report: Report) -> str:
    """Render the page, a pure function of the report; the seal is inserted later."""
    style = base64.b64encode(hashlib.sha256(PAGE_STYLE.encode()).digest()).decode()
    policy = f"default-src 'none'; style-src 'sha256-{style}'; base-uri 'none'; form-action 'none'"
    head = build_tag(
        "head",
        build_tag("meta", charset="utf-8"),
        build_tag("meta", http_equiv="Content-Security-Policy", content=policy),
        build_tag("meta", name="viewport", content="width=device-width, initial-scale=1"),
        build_tag("meta", name="referrer", content="no-referrer"),
        build_tag("title", f"{report.title}: {report.verdict.judgement}"),
        build_tag("style", SafeMarkup(PAGE_STYLE)),
    )
    return f"<!doctype html>\n{build_tag('html', head, build_tag('body', *render_body(report)), lang='en')}\n"


def render_body(report: Report) -> Iterator[SafeMarkup]:
    yield draw_patterns()
    yield render_header(report)
    yield build_tag("main", render_summary(report), *(part for section in PAGE_SECTIONS for part in section(report)))


def render_header(report: Report) -> SafeMarkup:
    made = f"made {format_time(report.made_at)}"
    return build_tag(
        "header",
        build_tag("div", build_tag("p", "Quorate · recovery report", class_="kicker"), build_tag("h1", report.title)),
        build_tag("p", build_tag("code", report.operation), build_tag("br"), made),
        class_="top",
    )


def render_summary(report: Report) -> SafeMarkup:
    sign, kind = JUDGEMENT_SIGNS[report.verdict.judgement]
    counted = len(report.findings)
    findings = f" {counted} finding{'' if counted == 1 else 's'} below." if counted else ""
    verdict = build_tag(
        "div",
        build_tag("span", f"Verdict, outcome “{report.verdict.outcome}”", class_="label"),
        build_tag(
            "span",
            build_tag("span", sign, class_="sign", aria_hidden="true"),
            report.verdict.judgement,
            class_="word",
        ),
        build_tag("p", f"{report.verdict.sentence} {count_checks(report)}{findings}"),
        class_=f"verdict {kind}",
    )
    return build_tag(
        "section",
        verdict,
        render_figure(report.rto, "Recovery time"),
        render_figure(report.rpo, "Data loss"),
        class_="opening",
    )


def count_checks(report: Report) -> str:
    """Count the checks by result."""
    results = [each.passed for each in report.checks]
    counted = ((True, "passed"), (False, "failed"), (None, "unknown"))
    said = [f"{results.count(result)} {word}" for result, word in counted if result in results]
    return f"Checks: {', '.join(said)}." if said else "Nothing was checked."


def render_figure(each: ObjectiveFigure, name: str) -> SafeMarkup:
    value = render_achieved(each) if each.known else "not measured"
    return build_tag(
        "div",
        build_tag("span", f"{name} ({each.name})", class_="label"),
        build_tag("span", value, class_="number" if each.known else "number none"),
        build_tag("p", *render_objective(each), class_="against"),
        build_tag("p", each.how, class_="how"),
    )


def render_achieved(each: ObjectiveFigure) -> SafeMarkup:
    """Render an interval so that lines break only between its two times."""
    ends = format_interval(each.least_s, each.most_s).split(" to ")
    return join_markup(*(build_tag("span", end, class_="nowrap") for end in ends), by=" to ")


def render_objective(each: ObjectiveFigure) -> Iterator[SafeMarkup | str]:
    if each.objective_s is None:
        yield "no objective is set"
        return
    yield f"objective {format_elapsed(each.objective_s)}: "
    if not each.known:
        yield build_tag("span", "NOT JUDGED", class_="word")
    elif each.met is None:
        yield build_tag("span", "? UNDECIDED", class_="word is-warn")
    else:
        yield build_tag(
            "span", "✓ MET" if each.met else "✕ MISSED", class_=f"word {'is-good' if each.met else 'is-bad'}"
        )


def render_scope(report: Report) -> Iterator[SafeMarkup]:
    yield render_heading("scope")
    yield render_facts((each.label, each.value) for each in report.scope)


def render_scenario(report: Report) -> Iterator[SafeMarkup]:
    yield render_heading("scenario")
    yield (
        render_facts((each.label, each.value) for each in report.scenario)
        if report.scenario
        else render_empty("none")
    )


PAGE_SECTIONS: tuple[Callable[[Report], Iterator[SafeMarkup]], ...] = (
    render_scope,
    render_scenario,
    render_people,
    render_clock,
    render_probe,
    render_checks,
    render_findings,
    render_deviations,
    render_provenance,
    render_resources,
    render_comparison,
    render_controls,
    render_audit,
    render_sign_off,
    render_log,
)
