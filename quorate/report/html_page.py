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
from quorate.report.input import get_operation_noun
from quorate.report.objectives import JUDGEMENT_SIGNS
from quorate.report.time_format import (
    describe_time_shares,
    format_elapsed,
    format_interval,
    format_offset,
    format_time,
)
from quorate.runbooks.table import get_abilities

# Styles of a report on screen and on paper; no font or image is loaded.

PAGE_STYLE = """
:root{--ink:#16202c;--soft:#5b6775;--line:#d5dae1;--ground:#fff;--wash:#f5f7f9;--deep:#24425f;
--good:#17633a;--warn:#805000;--bad:#9c1c1c}
*{box-sizing:border-box}
html{background:#e9ecf0;-webkit-text-size-adjust:100%}
body{margin:0 auto;max-width:1064px;padding:44px 52px 56px;background:var(--ground);color:var(--ink);
font:15px/1.5 "Inter","Segoe UI","Helvetica Neue",Helvetica,Arial,"Liberation Sans","DejaVu Sans",sans-serif}
p{margin:0 0 10px;max-width:76ch}p,li,.sign-off{overflow-wrap:anywhere}
nav a{display:inline-block;margin:-12px 0 8px;padding:10px 0;color:var(--deep)}
h1{margin:0;font-size:30px;line-height:1.2;font-weight:650;letter-spacing:-.01em;overflow-wrap:anywhere}
h2{margin:44px 0 12px;padding-top:14px;border-top:2px solid var(--ink);font-size:19px;line-height:1.3;font-weight:650}
h3{margin:22px 0 6px;font-size:15px;font-weight:650}
.kicker,header.top .kicker{margin:0 0 6px;text-align:left;color:var(--soft);font-size:12px;
letter-spacing:.09em;text-transform:uppercase}
.soft{color:var(--soft);fill:var(--soft)}
code,.mono{font-family:ui-monospace,"SF Mono",Menlo,Consolas,"Liberation Mono","DejaVu Sans Mono",monospace;
font-size:.86em;overflow-wrap:anywhere}
header.top{display:flex;justify-content:space-between;gap:24px;align-items:flex-end;margin-bottom:26px}
header.top p{margin:0;color:var(--soft);font-size:13px;text-align:right;white-space:nowrap}
.opening{margin-right:1px;display:grid;grid-template-columns:1.25fr 1fr 1fr;border:1.5px solid var(--ink)}
.opening>div{padding:18px 22px 16px;border-left:1px solid var(--line)}
.opening>div:first-child{border-left:0}
.verdict{color:#fff;background:var(--ink);print-color-adjust:exact;-webkit-print-color-adjust:exact}
.verdict.good{background:#17633a}.verdict.warn{background:#805000}.verdict.bad{background:#9c1c1c}
.verdict .word{display:block;font-size:25px;line-height:1.15;font-weight:700}
.verdict .sign{font-size:21px;margin-right:9px}
.verdict p{margin:10px 0 0;font-size:14px;line-height:1.4}
.label{display:block;color:var(--soft);font-size:12px;letter-spacing:.05em}
.verdict .label{color:inherit;opacity:.85}
.number{display:block;margin:2px 0 4px;font-size:29px;line-height:1.15;font-weight:650;letter-spacing:-.01em;
font-variant-numeric:tabular-nums}
.number.none{font-size:20px;color:var(--soft);font-weight:500;padding:6px 0 4px}
.against{margin:0;font-size:14px}
.how{margin:8px 0 0;color:var(--soft);font-size:12.5px;line-height:1.4}
table{width:100%;border-collapse:collapse;margin:6px 0 12px;font-size:13.5px;line-height:1.42}
th,td{padding:6px 12px 6px 0;text-align:left;vertical-align:top;border-bottom:1px solid var(--line)}
th:last-child,td:last-child{padding-right:0}
thead th{border-bottom:1.5px solid var(--ink);font-size:12px;font-weight:600;color:var(--soft);white-space:nowrap}
tbody th{font-weight:600}
td,tbody th{overflow-wrap:anywhere}
.facts th{width:150px;font-weight:500;color:var(--soft);overflow-wrap:normal}
.num{text-align:right;font-variant-numeric:tabular-nums;white-space:nowrap}
.nowrap{white-space:nowrap;overflow-wrap:normal}
.word{font-weight:650;white-space:nowrap}
.is-good{color:var(--good)}.is-warn{color:var(--warn)}.is-bad{color:var(--bad)}
.blank{display:inline-block;min-width:130px;height:1.2em;border-bottom:1px solid var(--soft)}
.none{color:var(--soft)}
ul{margin:4px 0 12px;padding-left:20px}li{margin:2px 0}
.drawing{display:block;width:100%;height:auto;margin:8px 0 14px;overflow:hidden}
.drawing text{font-size:13px;fill:var(--ink)}
.drawing .small{font-size:11.5px}.drawing .soft{fill:var(--soft)}
.drawing .halo{paint-order:stroke;stroke:var(--ground);stroke-width:4px;stroke-linejoin:round}
.patterns{position:absolute}
.bar{stroke:var(--ink);stroke-width:1}.bar.machine{fill:var(--deep)}
.ground{fill:var(--ground)}.plate{fill:var(--ground);stroke:var(--ink);stroke-width:1}
.stroke{stroke:var(--ink);stroke-width:1.3;fill:none}.dot{fill:var(--soft)}
.grid{stroke:var(--line);stroke-width:1}.through{stroke:var(--deep);stroke-width:4}
.reading{stroke:var(--soft);stroke-width:1;stroke-dasharray:3 3}
.middle{stroke:var(--soft);stroke-dasharray:5 4}.trend{fill:none;stroke:var(--deep);stroke-width:2}
.point{fill:var(--ground);stroke:var(--deep);stroke-width:2.5}
.legend{display:flex;flex-wrap:wrap;gap:4px 22px;margin:0 0 4px;color:var(--soft);font-size:12.5px}
.legend svg{width:26px;height:13px;margin-right:6px;vertical-align:-2px}
details{margin:8px 0}pre{white-space:pre-wrap;overflow-wrap:anywhere}
summary{cursor:pointer;padding:8px 12px;background:var(--wash);border:1px solid var(--line);font-weight:600}
.log td{font-size:12px;line-height:1.4;padding-top:4px;padding-bottom:4px}
.sign-off{display:grid;grid-template-columns:repeat(3,1fr);gap:34px;margin-top:34px}
.sign-off div{border-top:1px solid var(--ink);padding-top:6px;min-height:96px;font-size:12.5px;color:var(--soft)}
@media screen and (max-width:820px){body{padding:24px 20px}.opening{grid-template-columns:1fr}
.opening>div{border-left:0;border-top:1px solid var(--line)}header.top{display:block}
header.top p{text-align:left;margin-top:8px;white-space:normal}h1{font-size:24px}.word{white-space:normal}
table,tbody,tr,tbody th,td{display:block}thead,td:empty{display:none}
tr{padding:7px 0;border-bottom:1px solid var(--line)}.facts th{width:auto}
tbody tr th,tbody tr td,.log td{padding:1px 0;border:0}tr .num,tr .nowrap{text-align:left;white-space:normal;
overflow-wrap:anywhere}
[data-label]::before{content:attr(data-label) ": ";color:var(--soft);font-weight:400}
.frame::before{content:"Scroll sideways to see the whole chart.";color:var(--soft);font-size:12px}
.frame{overflow-x:auto}.drawing{min-width:720px}.sign-off{grid-template-columns:1fr;gap:0}}
@media screen and (prefers-color-scheme:dark){
:root{color-scheme:dark;--ink:#e4e9ee;--soft:#9eabb8;--line:#303c49;--ground:#11171e;--wash:#19222b;--deep:#6fa3d2;
--good:#74cd98;--warn:#efba62;--bad:#ff9f96}html{background:#0a0e13}}
@page{size:A4;margin:16mm 15mm 17mm}
@media print{
html{background:#fff}body{max-width:none;padding:0;font-size:10pt;line-height:1.42}
h1{font-size:20pt}h2{margin:22pt 0 7pt;padding-top:8pt;font-size:13pt;break-after:avoid}
h3,.legend,.lead{break-after:avoid}h3{font-size:10.5pt}
.opening{grid-template-columns:1.15fr .95fr 1.05fr}.opening>div{padding:11pt 11pt}header.top p{font-size:8.5pt}
.verdict .word{font-size:15pt}.number{font-size:15.5pt}.number.none{font-size:12.5pt}.against{font-size:9pt}
.how{font-size:8pt}.verdict p{font-size:9pt}
table{font-size:8.8pt}thead{display:table-header-group}tr,.opening,.drawing,.sign-off,.keep{break-inside:avoid}
.log td{font-size:7.4pt}.id{font-size:7pt}.facts th{width:92pt}
.drawing text{font-size:14.4px}.drawing .small{font-size:12.8px}
.bar,.ground,.plate{print-color-adjust:exact;-webkit-print-color-adjust:exact}
summary{background:none}nav{display:none}
}
"""


# Fill the template of the page.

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
