"""What the screens of an incident say about lost writes, cluster ids, degraded backups and claims."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.recovery_options import offer_backup_restore
from quorate.diagnosis.rules import collect_findings
from quorate.engine.operation import OperationResult
from quorate.engine.recovery_option import build_restore_option
from quorate.etcd.consistency_checks import describe_hashes
from quorate.etcd.data_loss import RestoreSource, WriteLoss
from quorate.etcd.members import HashKV
from quorate.node.facts.probe import NodeState, UnitState
from quorate.restore.runbook import build_backup_source
from quorate.runbooks.row import Outcome
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cli.command_lines import cluster_with_api_servers
from tests.support.cluster.cluster_states import HEALTHY
from tests.support.cluster.demo_cluster import etcd_status
from tests.support.report.sample_reports import drill_result
from tests.support.state_changes import build_state, change_state
from worker.__main__ import run_command_line
from worker.cli.common.context import CliContext
from worker.cli.common.follow import print_result
from worker.cli.views.findings import render_recovery_options
from worker.cli.views.results import render_result_details
from worker.cli.views.status import render_overview
from worker.cli.views.terminal import ViewStyle
from worker.service.diagnosis.cluster_health import ClusterHealth, mark_running_claim, summarize_health
from worker.service.diagnosis.overview import Overview, ServerState
from worker.service.pages import BACKUP_OUTCOMES
from worker.service.text.results import list_result_facts, summarize_operation

HERE = CliContext()
RESTORED = OperationResult("restore-1", Outcome.RESTORED, "demo/x-41", 41, cluster_id="c2", previous_cluster_id="c1")
DEGRADED = manifest().model_copy(update={"outcome": "degraded", "findings": ("taken from a alone by restore-1",)})
SERVING = ClusterState(
    nodes={}, etcd={name: etcd_status(str(n)) for n, name in enumerate("abc", 1)}, reads=dict.fromkeys("abc", 41)
)


def build_case(tmp_path: Path, seen: ClusterState) -> DiagnosisContext:
    return DiagnosisContext("demo", cluster_with_api_servers(tmp_path), seen, BACKUP_TIME + timedelta(seconds=80))


def test_result_does_not_call_the_cluster_id_of_the_snapshot_the_former_one() -> None:
    assert "c2 (it was c1)" in render_result_details(RESTORED, HERE.style)
    text = render_result_details(replace(RESTORED, previous_id_from_snapshot=True), HERE.style)
    assert "c2 (the id before the restore is unknown; the snapshot is from cluster c1)" in text


@pytest.mark.parametrize(("outage_s", "warns"), [(None, True), (3.0, False)])
def test_no_differences_after_lost_quorum_does_not_promise_that_nothing_was_lost(
    outage_s: float, warns: bool
) -> None:
    text = render_result_details(replace(RESTORED, differences=(), outage_s=outage_s), HERE.style)
    assert "none between the restored keys and the newest former data" in text
    assert ("They may be lost." in text) == warns


def test_result_of_restore_from_member_ends_with_the_backup_command(capsys: pytest.CaptureFixture[str]) -> None:
    assert print_result(replace(RESTORED, next="quorate backup demo"), HERE) == 0
    text = capsys.readouterr().out
    assert "the copy that this restore has stored counts as degraded" in text
    assert text.endswith("next: quorate backup demo\n")


def test_result_of_restore_in_place_names_no_stored_copy() -> None:
    text = render_result_details(replace(RESTORED, snapshot="demo/member:a", next="quorate backup demo"), HERE.style)
    assert ("No backup of the restored cluster is verified yet" in text, "degraded" in text) == (True, False)


def test_overview_explains_degraded_backup_and_offers_a_new_one_if_nothing_runs(tmp_path: Path) -> None:
    health = ClusterHealth(build_case(tmp_path, change_state(SERVING, manifests=(DEGRADED,))), ())
    text = render_overview(Overview((summarize_health(health),), ServerState({})), ViewStyle(HERE.format_advice))
    assert "reason: taken from a alone by restore-1" in text
    assert text.endswith("next: quorate backup demo")
    assert "next:" not in render_overview(
        Overview((summarize_health(health),), ServerState({"demo": "restore-1"})), ViewStyle(HERE.format_advice)
    )


def test_offer_of_degraded_backup_says_so_and_gives_one_time_for_age_and_loss(tmp_path: Path) -> None:
    way = offer_backup_restore(build_case(tmp_path, build_state(nodes={}, etcd={}, manifests=(DEGRADED,))))
    assert way
    assert way.what.endswith("the newest usable backup (degraded), 1 min 20 s old")
    assert way.loses.endswith("at most 1 min 20 s of writes so far")


def test_plan_for_serving_cluster_says_that_later_writes_are_lost_too() -> None:
    losses = build_backup_source(manifest(), SERVING, BACKUP_TIME.timestamp() + 15).list_losses()
    assert losses[0].endswith("at most 15 s of writes so far")
    assert losses[-1].startswith("every write from now until the restore stops etcd")


def test_each_loss_of_a_way_to_recover_is_a_statement_of_its_own() -> None:
    source = RestoreSource("member c", WriteLoss("after 5"), other_losses=("the last entry",))
    way = build_restore_option("from-member", "restore", source, advise("restore", "demo"))
    lines = render_recovery_options((way,), HERE.format_advice, "").splitlines()
    assert lines[1:3] == ["  loses every write after 5", "  loses the last entry"]


def test_moved_manifest_is_described_in_plain_words(tmp_path: Path) -> None:
    unit = UnitState("/etc/kubernetes/manifests/etcd.yaml", "loaded", "inactive", assert_failed=True)
    case = build_case(tmp_path, SERVING)
    case = replace(case, seen=replace(SERVING, nodes={"a": NodeState(units={case.settings.etcd.process: unit})}))
    assert "etcd.yaml is moved to /etc/kubernetes/etcd.yaml.quorate-fenced, so etcd cannot start" in case.instead("a")


@pytest.mark.parametrize(("runs", "offered"), [({"demo": "restore-1"}, False), ({}, True), (None, True)])
def test_adoption_is_not_offered_for_an_operation_that_runs(
    tmp_path: Path, runs: dict[str, str] | None, offered: bool
) -> None:
    case = build_case(tmp_path, replace(SERVING, nodes=dict.fromkeys("abc", NodeState(claim="restore-1 4 1"))))
    health = mark_running_claim(
        ClusterHealth(case, collect_findings(case)), ServerState(runs).get_running_operation("demo")
    )
    (claimed,) = (each for each in health.findings if each.id == "claimed")
    assert ("quorate adopt demo" in claimed.evidence, str(claimed.advice)) == (offered, "quorate watch restore-1")


def test_hashes_name_their_compaction_in_words() -> None:
    text = describe_hashes({"a": HashKV(7, 41, -1), "b": HashKV(8, 41, 30)})
    assert text == "a: hash 7 (never compacted), b: hash 8 (compacted at revision 30)"


@pytest.mark.parametrize("outcome", BACKUP_OUTCOMES)
def test_every_outcome_of_a_backup_leads_to_a_page(capsys: pytest.CaptureFixture[str], outcome: str) -> None:
    assert run_command_line(["page", outcome]) == 0
    assert outcome in capsys.readouterr().out


@pytest.mark.parametrize(("outage_s", "ending"), [(2.0, ""), (None, ", and the time without a quorum before that")])
def test_api_outage_after_a_lost_quorum_is_not_given_as_the_whole(outage_s, ending):
    result = OperationResult("restore-1", "restored", "demo/1", 41, outage_s=outage_s, api_outage_s=38.0)
    assert dict(list_result_facts(result))["API outage"] == f"38 s{ending}"


def test_drill_says_what_it_has_measured_and_what_the_objectives_are() -> None:
    result = drill_result()
    facts = dict(list_result_facts(replace(result, lost=replace(result.lost, least_s=0.0, most_s=1.2))))
    assert (facts["RTO"], facts["RPO"]) == (
        "clients were not served for at most 4 min 2 s; the objective is 15 min",
        "at most 1.2 s of writes were lost; the objective is 15 min",
    )


def test_restore_without_an_account_of_its_loss_calls_that_unknown() -> None:
    facts = dict(summarize_operation(OperationResult("restore-1", "restored", "demo/1", 7)))
    assert facts["lost"] == "any writes that revision 7 lacks; their number and time are unknown"


def test_members_that_answer_without_a_leader_are_not_called_too_few(tmp_path: Path) -> None:
    seen = replace(
        HEALTHY, reads={}, etcd={name: replace(each, leader="") for name, each in HEALTHY.answering.items()}
    )
    findings = collect_findings(DiagnosisContext("demo", cluster_with_api_servers(tmp_path), seen, BACKUP_TIME))
    assert "quorum is lost: 3 of 3 members answer, but none of them serves" in [each.message for each in findings]
