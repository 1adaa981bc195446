"""Reports: what is in them, what is said not to be known, and that nothing from outside becomes markup."""

import json
import re
from dataclasses import replace
from html.parser import HTMLParser

import pytest

from quorate.drill.runbook import DataLoss
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.plan import Plan
from quorate.engine.recovery_times import TIME_DEFINITIONS, Check, CreatedResource
from quorate.monitoring.metrics import list_outcomes
from quorate.report.builder import build_report
from quorate.report.chart_layout import CHART_LEFT, CHART_WIDTH
from quorate.report.compliance import SECTION_HEADINGS
from quorate.report.document import REPORT_ADAPTER, Deviation, Report, encode_report
from quorate.report.html_page import PAGE_STYLE, render_html_page
from quorate.report.input import CANARY_LEASE, ReportInput, get_recovery_times
from quorate.report.markdown import render_markdown
from quorate.report.objectives import build_compared_operation, judge_outcome
from quorate.report.trends import build_trends
from quorate.runbooks.row import DrillVerdict, Judgement
from quorate.runbooks.table import get_runbook
from tests.support.report.sample_reports import (
    CREATED_AT,
    GOLDEN,
    HOSTILE,
    RECORDS,
    REPORTS,
    drill_result,
    make_file,
    report_from_record,
    report_of_drill,
)


class Seen(HTMLParser):
    """What a browser would make of it: elements, attributes, text."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.tags: list[str] = []
        self.attributes: list[tuple[str, str | None]] = []
        self.text = ""
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append(tag)
        self.attributes += attrs

    def handle_data(self, data: str) -> None:
        self.text += data


def hostile() -> Report:
    """Everything that can come from outside says the same bad thing."""

    def everywhere(value: object, key: str = "") -> object:
        if isinstance(value, dict):
            return {name: everywhere(each, name) for name, each in value.items()}
        if isinstance(value, list):
            return [everywhere(each, key) for each in value]
        fixed = {"judgement", "who", "format", "surface", "verb"}
        return HOSTILE if isinstance(value, str) and key not in fixed else value

    return REPORT_ADAPTER.validate_python(everywhere(json.loads(encode_report(report_of_drill(drill_result())))))


@pytest.mark.parametrize("name", sorted(REPORTS))
@pytest.mark.parametrize("form", ["html", "md"])
def test_report_of_recorded_operation_equals_golden_file(name: str, form: str) -> None:
    """Written anew by `python -m tests.support.report.sample_reports`; read the difference first."""
    assert make_file(REPORTS[name](), form) == (GOLDEN / f"{name}.{form}").read_text()


def test_reading_before_the_first_one_is_called_earlier() -> None:
    result = drill_result()
    clock = replace(result.clock, detected=result.clock.declared - 0.16)
    text = Seen(make_file(report_of_drill(replace(result, clock=clock)), "html")).text
    assert ("0.16 s earlier" in text, "+-" in text) == (True, False)


def test_golden_reports_include_real_restores_and_backups() -> None:
    assert {name.partition("-")[0] for name in RECORDS} >= {"restore", "backup"}


class TestPage:
    @pytest.mark.parametrize("name", sorted(REPORTS))
    def test_html_report_contains_no_script_and_no_external_resource(self, name: str) -> None:
        text = render_html_page(REPORTS[name]())
        seen = Seen(text)
        assert not {"script", "link", "img", "iframe", "object", "embed", "base", "form"} & set(seen.tags)
        assert not [key for key, _ in seen.attributes if key.startswith("on") or key in {"src", "href", "style"}]
        policy = next(value for key, value in seen.attributes if key == "content" and "default-src" in (value or ""))
        assert policy and policy.startswith("default-src 'none'; style-src 'sha256-")
        assert "@import" not in PAGE_STYLE and "url(" not in PAGE_STYLE

    @pytest.mark.parametrize("name", sorted(REPORTS))
    def test_html_report_begins_with_verdict_rto_and_rpo(self, name: str) -> None:
        report = REPORTS[name]()
        text = Seen(render_html_page(report)).text.split("Identity and scope")[0]
        for word in (report.verdict.judgement.value, "Outage for clients (RTO)", "Data loss (RPO)", "objective"):
            assert word in text

    @pytest.mark.parametrize("name", sorted(REPORTS))
    def test_html_report_has_all_sections_and_time_definitions(self, name: str) -> None:
        text = Seen(render_html_page(REPORTS[name]())).text
        for said in (*SECTION_HEADINGS.values(), *TIME_DEFINITIONS.values()):
            assert said in text

    def test_html_report_escapes_external_text(self) -> None:
        report = hostile()
        plain, bad = Seen(render_html_page(report_of_drill(drill_result()))), Seen(render_html_page(report))
        assert set(bad.tags) <= {*plain.tags, "pre"}  # of the scenario's text
        assert {key for key, _ in bad.attributes} <= {key for key, _ in plain.attributes}
        assert "<script" not in render_html_page(report) and "<img" not in render_html_page(report)
        assert "alert(1)" in bad.text

    def test_html_report_escapes_link_to_console(self) -> None:
        seen = Seen(render_html_page(report_of_drill(drill_result()), HOSTILE))
        assert ("href", HOSTILE.replace("\u202e", "\\u202e")) in seen.attributes
        assert not {"script", "img"} & set(seen.tags)

    def test_html_report_keeps_template_syntax_and_line_breaks_of_external_text(self) -> None:
        name = "{{ 7 * 7 }}\n{% raw %} it's &#39; &#34;"
        assert name in Seen(render_html_page(replace(report_of_drill(drill_result()), title=name))).text

    def test_report_shows_invisible_characters_by_code_point(self) -> None:
        for rendered in (render_html_page(hostile()), render_markdown(hostile())):
            assert "\u202e" not in rendered
        assert "\\u202e" in render_html_page(hostile())

    def test_markdown_report_escapes_external_text(self) -> None:
        text = render_markdown(hostile())
        assert "<script" not in text.replace("\\<", "") and "-->" not in text
        assert text.count("\n# ") + text.startswith("# ") == 1

    def test_external_text_cannot_end_report_seal(self) -> None:
        assert make_file(hostile(), "html").count("</template>") == 1
        assert make_file(hostile(), "md").count("-->") == 1

    def test_html_report_shows_states_as_words(self) -> None:
        text = Seen(render_html_page(report_of_drill(drill_result(DrillVerdict.FAILED)))).text
        for word in ("FAILED", "PASSED", "UNKNOWN", "NOT REMOVED", "NOT JUDGED", "hatched: people", "(people)"):
            assert word in text

    def test_report_masks_secrets_in_command_lines(self) -> None:
        for form in ("html", "md", "json"):
            assert "hunter2" not in make_file(report_of_drill(drill_result()), form)
        assert "--password=***" in render_html_page(report_of_drill(drill_result()))


class TestFigures:
    def test_objective_inside_loss_interval_is_undecided(self) -> None:
        result = drill_result()
        assert report_of_drill(result).rpo.met is None
        assert report_of_drill(replace(result, lost=DataLoss(1.0, 899.0))).rpo.met is True
        assert report_of_drill(replace(result, lost=DataLoss(901.0, 999.0))).rpo.met is False
        assert report_of_drill(replace(result, lost=DataLoss())).rpo.known is False

    def test_missed_objective_is_a_report_finding(self) -> None:
        report = report_of_drill(replace(drill_result(), rto_objective_s=60.0))
        assert report.rto.met is False
        assert "the RTO objective was missed" in [each.what for each in report.findings]

    def test_failed_drill_meets_no_objective(self) -> None:
        within = replace(drill_result(), lost=DataLoss(1.0, 5.0))
        assert (report_of_drill(within).rto.met, report_of_drill(within).rpo.met) == (True, True)
        report = report_of_drill(replace(within, outcome=DrillVerdict.FAILED))
        assert (report.rto.met, report.rpo.met) == (None, None)
        assert "MET" not in Seen(render_html_page(report)).text

    def test_report_without_probe_and_first_write_has_no_recovery_time(self) -> None:
        report = report_of_drill(replace(drill_result(DrillVerdict.FAILED), probed=None))
        assert report.rto.known is False
        assert "not measured" in render_html_page(report)

    def test_failed_drill_report_has_retest_date_and_empty_owner(self) -> None:
        report = report_of_drill(drill_result(DrillVerdict.FAILED))
        assert report.retest_due == "2026-12-29"
        assert all(not each.owner for each in report.findings)
        assert 'class="blank"' in render_html_page(report)

    def test_report_findings_get_owner_and_due_date_from_inventory(self) -> None:
        report = report_of_drill(drill_result(), owner="platform", close_within_s=10 * 86400.0)
        assert report.findings
        assert {(each.owner, each.due) for each in report.findings} == {("platform", "2026-12-09")}
        assert 'class="blank"' not in render_html_page(report)

    def test_finding_is_due_before_retest(self) -> None:
        report = report_of_drill(drill_result(DrillVerdict.FAILED), owner="platform", close_within_s=90 * 86400.0)
        assert {each.due for each in report.findings} == {report.retest_due} == {"2026-12-29"}

    @pytest.mark.parametrize("kind", sorted(list_outcomes()))
    def test_every_outcome_has_a_judgement(self, kind: str) -> None:
        ends = {str(end): judge_outcome(kind, str(end), ()) for end in list_outcomes()[kind]}
        assert Judgement.OPEN not in ends.values()
        assert Judgement.PASSED in ends.values()

    @pytest.mark.parametrize("verdict", list(DrillVerdict))
    def test_drill_report_judgement_follows_drill_verdict(self, verdict: DrillVerdict) -> None:
        passed = {Judgement.PASSED, Judgement.FINDINGS}
        assert (report_of_drill(drill_result(verdict)).verdict.judgement in passed) == (
            get_runbook("drill").get_ending(verdict).exit_code in {0, 3}
        )

    @pytest.mark.parametrize(
        ("kind", "end"), [(kind, str(end)) for kind in sorted(list_outcomes()) for end in list_outcomes()[kind]]
    )
    @pytest.mark.parametrize("steps", [{}, {"steps": [], "snapshot": "", "revision": 0}])
    @pytest.mark.slow
    def test_every_outcome_can_be_reported_with_minimal_record(
        self, kind: str, end: str, steps: dict[str, object]
    ) -> None:
        outcome = {"operation": f"{kind}-01M8MSCKZVJH3PRT401ETVQR8Q", "outcome": end, **steps}
        if kind in {"backup", "verify", "prune", "prove", "drill", "fence"}:
            outcome = {key: value for key, value in outcome.items() if key != "steps"}
        report = build_report(ReportInput(str(outcome["operation"]), "prod", outcome, {}), CREATED_AT, "kim", "0")
        assert report.verdict.sentence in Seen(render_html_page(report)).text
        assert report.verdict.judgement.value in render_markdown(report)
        assert report.verdict.judgement is judge_outcome(kind, end, report.findings)

    def test_report_without_outcome_is_open(self) -> None:
        report = build_report(
            ReportInput("backup-01M8MSCKZVJH3PRT401ETVQR8Q", "prod", {}, {}), CREATED_AT, "kim", "0"
        )
        assert report.verdict.judgement is Judgement.OPEN
        assert "no outcome" in render_html_page(report)


class TestParts:
    def test_drill_leftover_is_a_finding_with_removal_command(self) -> None:
        found = [each.what for each in report_of_drill(drill_result()).findings]
        assert any("remove it with: nft delete table inet quorate_drill" in each for each in found)
        gone = replace(drill_result(), resources=(CreatedResource("fault", "a", "b", 1.0, 2.0),))
        assert not [each for each in report_of_drill(gone).findings if "not removed: " in each.what]

    def test_findings_of_drill_are_not_repeated_in_report(self) -> None:
        left = CreatedResource(
            "fault", "node-1", "etcd.service is stopped", 1.0, removal="ssh node-1 systemctl start etcd"
        )
        wrong = Check("write-gap", "at most 10 s", "50.00 s", passed=False)
        own = (f"{wrong.id}: {wrong.observed}", f"{left.kind} on {left.place} was not removed; {left.removal}")
        made = replace(drill_result(DrillVerdict.FAILED), resources=(left,), checks=(wrong,), findings=own)
        assert [each.what for each in report_of_drill(made).findings if "objective" not in each.what] == list(own)
        silent = [each.what for each in report_of_drill(replace(made, findings=())).findings]
        assert any(each.startswith("check write-gap") for each in silent)
        assert any(each.startswith("not removed: fault") for each in silent)

    def test_compliance_control_is_covered_only_by_evidence_in_report(self) -> None:
        covered = {each.id: bool(each.evidence) for each in report_of_drill(drill_result()).controls}
        assert covered["SOC 2 A1.3"] and covered["ISO 27001 A.5.30"] and not covered["DORA art. 12"]
        sandboxed = {
            each.id: bool(each.evidence)
            for each in report_of_drill(replace(drill_result(), facts={"revision": "7"})).controls
        }
        assert sandboxed["DORA art. 12"]
        failed = {
            each.id: bool(each.evidence) for each in report_of_drill(drill_result(DrillVerdict.FAILED)).controls
        }
        assert not failed["PCI DSS 12.10.2"] and not failed["ISO 27001 A.5.30"]
        without = {
            each.id: each.why_not for each in report_of_drill(replace(drill_result(), rto_objective_s=None)).controls
        }
        assert "no objective" in without["ISO 27001 A.5.30"]

    @pytest.mark.parametrize("name", sorted(REPORTS))
    def test_report_states_that_audit_trail_is_whole(self, name: str) -> None:
        trail = REPORTS[name]().trail
        assert trail.sealed and not trail.broken and trail.records

    def test_restore_report_names_unknown_facts(self) -> None:
        report = report_from_record(next(name for name in RECORDS if name.startswith("restore")))
        known = {mark.name: mark.at for mark in report.clock}
        assert all(known[name] for name in ("declared", "approved", "started", "first_write", "handed_back"))
        assert not any(known[name] for name in ("detected", "quorum", "readyz", "workload"))
        assert all(mark.why for mark in report.clock if mark.at is None)
        assert report.people_s and report.people_s > 9 and report.machine_s and report.machine_s < report.people_s

    def test_broken_audit_trail_is_a_finding_and_failed_check(self) -> None:
        chains = {"a.jsonl": ['{"event":"begin","seq":0}', '{"event":"seal","seq":1}']}
        report = build_report(
            ReportInput("backup-01M8MSCKZVJH3PRT401ETVQR8Q", "prod", {"outcome": "verified"}, chains),
            CREATED_AT,
            "",
            "",
        )
        assert next(each for each in report.checks if each.id == "audit-trail").passed is False
        assert report.trail.broken[0] in [each.what for each in report.findings]
        assert report.verdict.judgement is Judgement.FINDINGS

    def test_report_deviations_show_reason_or_its_absence(self) -> None:
        report = replace(
            report_of_drill(drill_result()), deviations=(Deviation("gate a was overridden", "INC-1"), Deviation("b"))
        )
        text = Seen(render_html_page(report)).text
        assert "INC-1" in text and "no reason is on record" in text


class TestHeld:
    """The recorded restore, as it would lie there had it stopped when etcd was to be started."""

    def report(self) -> Report:
        name = next(name for name in RECORDS if name.startswith("restore"))
        home = GOLDEN / name
        outcome = json.loads((home / "outcome.json").read_text())
        before = ("claim", "stage", "compare", "list", "bar", "fence", "swap")
        steps = [each for each in outcome["steps"] if each["id"] in before]
        failed = {
            "id": "start",
            "host": "report-1",
            "state": "failed",
            "started": steps[-1]["started"] + 1,
            "duration_s": 9.0,
        }
        error = {"kind": "failed", "message": "report-1: etcd did not start", "next": "", "exit_code": 10}
        more = {
            "outcome": "held",
            "steps": [*steps, failed],
            "error": error,
            "cluster_id": "",
            "served_revision": None,
        }
        (trail,) = home.glob("audit/*.jsonl")
        lines = trail.read_text().splitlines()
        cut = next(number for number, line in enumerate(lines) if '"step":"start"' in line)
        plan = get_type_adapter(Plan).validate_json((home / "plan.json").read_bytes())
        report_input = ReportInput(name, "report", {**outcome, **more}, {trail.name: lines[:cut]}, plan, rto_s=900.0)
        return build_report(report_input, CREATED_AT, "kim", "0")

    def test_report_of_held_restore_lists_claims_and_bars(self) -> None:
        report = self.report()
        left = [each for each in report.resources if not each.destroyed and not each.kind.startswith("kept")]
        assert {(each.kind, each.place) for each in left} == {
            (kind, f"report-{number}")
            for kind in ("claim on the node", "bar against a start")
            for number in (1, 2, 3)
        }
        assert all(each.removal == "quorate adopt report" for each in left)
        assert sum("not removed: " in each.what for each in report.findings) == len(left)

    def test_report_of_held_restore_names_failed_step_and_open_checks(self) -> None:
        report = self.report()
        assert report.verdict.judgement is Judgement.FAILED
        assert "report-1: etcd did not start" in [each.what for each in report.findings]
        assert [bar.state for bar in report.bars if bar.label == "Start etcd"] == ["failed"]
        seen = {each.id: each.passed for each in report.checks}
        assert (seen["content-equal"], seen["etcd-verified"], seen["revision-above"]) == (True, None, None)

    def test_report_of_held_restore_has_no_recovery_time(self) -> None:
        report = self.report()
        assert report.rto.most_s is None and report.rto.met is None
        known = {mark.name: mark.at for mark in report.clock}
        assert known["approved"] and not known["first_write"] and not known["handed_back"]
        assert report.retest_due and not report.trail.sealed


class TestTrend:
    def rows(self) -> list[object]:
        took = enumerate((60.0, 10.0, 20.0, 30.0, 40.0, 50.0))
        outcome = {"outcome": "verified", "snapshot": "prod/x-1"}
        return [
            build_compared_operation(
                f"backup-01M8{'ABCDEF'[n]}00000DCB6VAJHDC2KCNV2", {**outcome, "duration_s": t}, {}
            )
            for n, t in took
        ]

    def test_trend_lists_newest_first_with_medians(self) -> None:
        (backups,) = build_trends(self.rows())  # type: ignore[arg-type]
        assert [each.duration_s for each in backups.rows] == [50.0, 40.0, 30.0, 20.0, 10.0, 60.0]
        assert (backups.median_duration_s, backups.last_duration_s, backups.median_rto_s) == (35.0, 30.0, None)

    def test_trend_shows_longest_gap_between_successes(self) -> None:
        rows = self.rows()
        failed = replace(rows[2], judgement=Judgement.FAILED)  # type: ignore[type-var]
        (backups,) = build_trends([rows[0], rows[1], failed, *rows[3:]])  # type: ignore[list-item]
        apart = rows[3].began - rows[1].began  # type: ignore[attr-defined]
        assert (backups.longest_gap_s, backups.passed) == (pytest.approx(apart), 5)
        assert build_trends(rows[:1])[0].longest_gap_s is None  # type: ignore[arg-type]


@pytest.mark.parametrize("name", sorted(REPORTS))
def test_text_in_report_drawings_is_not_cut_off(name: str) -> None:
    """A small letter is at most six wide on average; where it ends is counted from where it is anchored."""
    found = re.findall(
        r'<text x="(-?[\d.]+)"[^>]*?(?: text-anchor="(\w+)")?>([^<]*)', render_html_page(REPORTS[name]())
    )
    assert len(found) > 5
    for x, anchor, said in found:
        begins = float(x) - len(said) * 6 * {"": 0, "middle": 0.5, "end": 1}[anchor]
        assert begins > -1 and begins + len(said) * 6 < CHART_WIDTH + 1, said


def test_waterfall_bars_fit_their_drawing() -> None:
    seen = Seen(render_html_page(report_of_drill(drill_result())))
    numbers = [float(value or 0) for key, value in seen.attributes if key in {"x1", "x2"}]
    assert numbers and max(numbers) <= CHART_WIDTH and min(numbers) >= CHART_LEFT - 1


def test_restore_ends_with_first_write_through_api_server() -> None:
    """Whoever uses the cluster does so through it."""
    home = GOLDEN / next(name for name in RECORDS if name.startswith("restore"))
    chains = {path.name: path.read_text().splitlines() for path in home.glob("audit/*.jsonl")}
    told = ReportInput(home.name, "report", json.loads((home / "outcome.json").read_text()), chains)
    alone_s = get_recovery_times(told).rto_s
    write = next(act for act in told.acts if act.argv[:2] == ("etcd", "put") and act.step == "verify")
    assert write.until and alone_s
    lease = replace(write, step="verify-api", argv=CANARY_LEASE, until=write.until + 14)
    vars(told)["acts"] = (*told.acts, lease)
    assert get_recovery_times(told).rto_s == pytest.approx(alone_s + 14, abs=0.01)


@pytest.mark.parametrize(("outage_s", "expected"), [(2.0, "for 9 s"), (None, "")])
def test_outage_of_api_is_not_noted_after_a_lost_quorum(outage_s: float | None, expected: str) -> None:
    home = GOLDEN / next(name for name in RECORDS if name.startswith("restore"))
    outcome = json.loads((home / "outcome.json").read_text()) | {"outage_s": outage_s, "api_outage_s": 9.0}
    report = build_report(ReportInput(home.name, "report", outcome, {}), CREATED_AT, "kim", "0")
    notes = [each for each in report.time_notes if each.startswith("the API was")]
    assert notes == [f"the API was unavailable {expected}"] * bool(expected)
