"""The report of a drill or an incident says only what was done and measured."""

import json
from dataclasses import replace
from xml.etree import ElementTree as ET

import pytest

from quorate.common.errors import Corrupt
from quorate.drill.runbook import DataLoss, DrillObservations, DrillPeriod, FaultStageTimes
from quorate.drill.verdict import build_drill_result
from quorate.engine.recovery_times import Check, CreatedResource, OutageGap, ProbeResult, ProbeTries, RecoveryTimes
from quorate.report.builder import build_report
from quorate.report.html_page import render_html_page
from quorate.report.input import DRILL_RESULT_ADAPTER, ReportInput
from quorate.report.markdown import render_markdown
from quorate.report.objectives import build_compared_operation
from quorate.report.seal import open_sealed_report
from quorate.report.trends import build_trends
from quorate.runbooks.row import DrillVerdict
from tests.support.drill.drill_workflow import LEADER_FAILOVER, drill_request
from tests.support.report.sample_reports import GOLDEN, HOSTILE, RECORDS, drill_result, make_file, report_of_drill
from worker.runtime.wiring import build_signatures

T = 1_800_000_000.0
LANES = tuple(ProbeTries(surface, verb, 600, 0) for surface in ("etcd", "apiserver") for verb in ("read", "write"))
FAULTS = (
    CreatedResource("fault", "a", "stopped", T + 1, T + 20),
    CreatedResource("fault", "b", "killed", T + 99, T + 120),
)
SANDBOX = replace(
    drill_result(DrillVerdict.PASSED),
    probed=None,
    resources=(),
    operations=("prove-1",),
    facts={"revision": "7"},
    clock=RecoveryTimes(declared=T, quorum=T + 30),
    lost=DataLoss(0.0, 1.3),
    environment="production",
)


def run_failover(*gaps, unwatched=()):
    seen = DrillObservations(
        began=T,
        ended=T + 130,
        declared=T + 2,
        probed=ProbeResult(T, T + 130, LANES, gaps, unwatched),
        resources=FAULTS,
        stages=(FaultStageTimes(1, T + 1, T + 2, T + 98), FaultStageTimes(2, T + 98, T + 100, T + 130)),
        timeline=(DrillPeriod("The leader is stopped", T + 2, T + 17, "done"),),
    )
    return build_drill_result(drill_request(LEADER_FAILOVER), seen)


def get_facts(report):
    return {each.label: each.value for each in (*report.scope, *report.scenario)}


def test_headline_of_a_failover_is_its_gaps_and_not_the_time_between_its_faults():
    result = run_failover(
        OutageGap("etcd", "write", T + 2, T + 2.6),
        OutageGap("etcd", "write", T + 100, T + 100.9),
        OutageGap("apiserver", "write", T + 100.5, T + 101.5),
    )
    report = report_of_drill(result)
    assert (result.outage_s, report.rto.most_s, report.rto.met) == (2.1, 2.1, True)
    assert "in 2 periods; the longest took 1.5 s" in report.rto.how
    assert (result.clock.declared, result.clock.first_write) == (T + 100, T + 100.9)
    assert get_facts(report)["Duration of the drill"] == "2 min 10 s"


def test_gap_is_unknown_if_the_probe_did_not_run_for_longer_than_its_limit():
    for unwatched_s, passed in ((9, True), (27, None)):
        result = run_failover(unwatched=((T + 5, T + 5 + unwatched_s),))
        assert [each.passed for each in result.checks if each.id.endswith("-gap")] == [passed] * 2


def test_outage_without_an_end_is_unknown_and_can_still_miss_the_objective():
    result = replace(run_failover(OutageGap("apiserver", "write", T + 100)), rto_objective_s=10.0)
    figure = report_of_drill(result).rto
    assert (result.outage_s, figure.least_s, figure.most_s, figure.met) == (None, 30.0, None, False)


def test_report_has_the_environment_and_the_scenario_of_the_record():
    report = report_of_drill(run_failover())
    assert get_facts(report)["Environment"] == "staging"
    assert (get_facts(report)["sha256 of its text"], report.scenario_text) == (
        LEADER_FAILOVER.sha256,
        LEADER_FAILOVER.text,
    )


def test_drill_ends_after_its_operations_which_leave_no_act_in_its_trail():
    outcome = json.loads(DRILL_RESULT_ADAPTER.dump_json(SANDBOX))
    evidence = ReportInput(SANDBOX.operation, "prod", outcome, {})
    assert evidence.ended == evidence.asked + SANDBOX.duration_s


def test_report_of_an_old_record_calls_unknown_what_it_lacks():
    old = replace(run_failover(), environment="", scenario_text="", scenario_sha256="", timeline=())
    report = report_of_drill(old)
    assert all(get_facts(report)[each].startswith("unknown") for each in ("Environment", "sha256 of its text"))
    assert [each.name for each in report.clock if each.at] == ["declared", "handed_back"]
    loss = report_of_drill(replace(SANDBOX, environment="")).rpo
    assert (loss.is_estimate, loss.met) == (True, None)


@pytest.mark.parametrize(("objective_s", "met"), [(900.0, None), (10.0, False)])
def test_time_in_the_sandbox_is_an_estimate_that_can_only_miss_the_objective(objective_s, met):
    report = report_of_drill(replace(SANDBOX, rto_objective_s=objective_s))
    assert (report.rto.is_estimate, report.rto.met, report.rpo.is_estimate, report.rpo.met) == (
        True,
        met,
        False,
        True,
    )
    assert "an estimate" in render_html_page(report) and "an estimate" in render_markdown(report)


@pytest.mark.parametrize(
    ("result", "expected"),
    [
        (replace(SANDBOX, scenario="quorum-loss", operations=("backup-1",), facts={}), set()),
        (SANDBOX, {"SOC 2 A1.3", "DORA art. 12", "PCI DSS 12.10.2"}),
    ],
    ids=["only a backup", "a sandbox"],
)
def test_evidence_follows_from_what_was_done_and_not_from_the_name(result, expected):
    controls = [each for each in report_of_drill(result).controls if each.evidence]
    assert {each.id for each in controls} - {"SOC 2 A1.2", "ISO 27001 A.8.13"} == expected
    assert not any("completed recovery" in each.evidence for each in controls)


def test_trend_compares_only_the_runs_of_one_scenario():
    results = (SANDBOX, run_failover(OutageGap("etcd", "read", T + 2, T + 3)))
    rows = [
        build_compared_operation("drill-1", json.loads(DRILL_RESULT_ADAPTER.dump_json(each)), {}) for each in results
    ]
    assert [(each.scenario, each.median_rto_s, each.is_rto_estimate) for each in build_trends(rows)] == [
        ("leader-failover", 1.0, False),
        ("quorum-loss", 30.0, True),
    ]


def test_checks_faults_and_steps_share_one_timeline():
    gap = OutageGap("shop", "check", T + 3, T + 9, "status 503")
    watched = ProbeResult(T, T + 130, (ProbeTries("shop", "check", 120, 6, 40.0),), (gap,))
    report = report_of_drill(replace(run_failover(), watched=watched))
    text = render_markdown(report)
    assert report.rto.how.endswith("these checks had gaps: shop (6.0 s)")
    assert "| check shop | 120 | 6 | 6.0 s |" in text
    rows = [
        text.index(each)
        for each in ("Fault on a: stopped", "| The leader is stopped |", "Gap of check shop: status 503")
    ]
    assert rows == sorted(rows)
    chart = render_html_page(report).partition("success of the probe")[2].partition("</svg>")[0]
    assert all(each in chart for each in ("check shop", "a: stopped", "The leader is stopped"))


def test_outage_of_an_incident_begins_when_the_cluster_last_served():
    home = GOLDEN / next(each for each in RECORDS if each.startswith("restore-"))
    chains = {path.name: path.read_text().splitlines() for path in home.glob("audit/*.jsonl")}
    old = ReportInput(home.name, "report", json.loads((home / "outcome.json").read_text()), chains, rto_s=120.0)
    times = {"served_until": old.asked - 182, "unserved_since": old.asked - 180}
    before, after = (
        build_report(each, T, "kim", "0").rto for each in (old, replace(old, outcome={**old.outcome, **times}))
    )
    assert (before.most_s, before.met, after.met) == (None, None, False)
    assert (after.least_s, after.most_s) == pytest.approx((before.least_s + 180, before.least_s + 182), abs=0.01)
    assert "3 min to 3 min 2 s passed until somebody requested the restore" in after.how


def test_junit_has_a_case_for_each_check_and_objective_and_is_sealed():
    checks = (
        Check("shop", "it passes", f"{HOSTILE} -- \x1b[31m \uffff ?>", False),
        Check("rpo", "", "unknown", None),
    )
    text = make_file(report_of_drill(replace(SANDBOX, outcome=DrillVerdict.FAILED, checks=checks)), "junit")
    (suite,) = ET.fromstring(text)
    states = {case.get("name"): case[0].tag for case in suite.iter("testcase")}
    assert states == {
        **dict.fromkeys(("outcome", "shop"), "failure"),
        **dict.fromkeys(("RTO", "RPO", "rpo"), "skipped"),
        "audit-trail": "system-out",
    }
    assert (suite.get("tests"), suite.get("failures"), suite.get("skipped")) == ("6", "2", "3")
    assert open_sealed_report(text.encode(), build_signatures()).form == "junit"
    with pytest.raises(Corrupt, match="was changed"):
        open_sealed_report(text.replace("<failure", "<skipped").encode(), build_signatures())
