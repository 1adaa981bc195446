"""Render a report as one self-contained HTML page: no script, no external content, and a policy that forbids both.

A seal stays valid if the page changes. But `report verify` can quote a changed text only if it renders the same
bytes as the version that sealed the report, so do not change them without a reason.
"""

import base64
import hashlib
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from jinja2.ext import Extension
from jinja2.lexer import TOKEN_DATA, Token, TokenStream

from quorate.report import chart_layout
from quorate.report.compliance import SECTION_HEADINGS
from quorate.report.document import ComparedOperation, Report
from quorate.report.html_environment import build_environment
from quorate.report.html_style import PAGE_STYLE
from quorate.report.input import get_operation_noun
from quorate.report.objectives import JUDGEMENT_SIGNS
from quorate.report.time_format import (
    describe_time_shares,
    format_elapsed,
    format_interval,
    format_offset,
    format_time,
)
from quorate.runbook_table import get_abilities

STYLE_HASH = base64.b64encode(hashlib.sha256(PAGE_STYLE.encode()).digest()).decode()
PAGE_POLICY = f"default-src 'none'; style-src 'sha256-{STYLE_HASH}'; base-uri 'none'; form-action 'none'"


class LineJoiner(Extension):
    """Leaves the line breaks of a template out of the page. Those of values stay."""

    def filter_stream(self, stream: TokenStream) -> Iterator[Token]:
        for token in stream:
            yield token._replace(value=token.value.replace("\n", "")) if token.type == TOKEN_DATA else token


TEMPLATES = build_environment(Path(__file__).with_name("templates"))
TEMPLATES.add_extension(LineJoiner)
TEMPLATES.filters.update(elapsed=format_elapsed, offset=format_offset, time=format_time, noun=get_operation_noun)
TEMPLATES.globals.update(describe_time_shares=describe_time_shares)
TEMPLATES.globals.update(
    headings=SECTION_HEADINGS, signs=JUDGEMENT_SIGNS, format_interval=format_interval, layout=chart_layout
)


def render_html_page(report: Report, back_path: str = "") -> str:
    """Render the page, a pure function of its arguments; the seal is inserted later."""
    page = TEMPLATES.get_template("report.html").render(
        report=report,
        abilities=get_abilities(report.kind),
        own_row=build_own_row(report),
        check_counts=count_checks(report),
        leftovers=[each for each in report.resources if not each.destroyed and not each.kind.startswith("kept")],
        unwatched_s=sum(until - since for since, until in report.probe.unwatched) if report.probe else 0,
        back_path=back_path,
        policy=PAGE_POLICY,
        style=PAGE_STYLE,
    )
    return f"<!doctype html>\n{page}\n"


def count_checks(report: Report) -> str:
    """Count the checks by result."""
    results = [each.passed for each in report.checks]
    words = ((True, "passed"), (False, "failed"), (None, "unknown"))
    counts = [f"{results.count(result)} {word}" for result, word in words if result in results]
    return f"Checks: {', '.join(counts)}." if counts else "Nothing was checked."


def build_own_row(report: Report) -> ComparedOperation:
    began = next((mark.at for mark in report.clock if mark.name == "declared" and mark.at), 0.0)
    figures = (report.rto.most_s, report.rpo.least_s, report.rpo.most_s, report.duration_s)
    verdict = report.verdict
    row = ComparedOperation(report.operation, report.kind, began, verdict.outcome, verdict.judgement, *figures)
    return replace(row, is_rto_estimate=report.rto.is_estimate)
