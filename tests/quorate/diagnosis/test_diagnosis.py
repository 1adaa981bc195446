"""What an operator is told of a cluster, and what to run next."""

import shlex
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from quorate.cluster.state import ClusterState
from quorate.diagnosis.advisor import RUNNING_DAEMON, choose_next
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.polled_outages import is_majority_stopped, list_refusing_majority
from quorate.diagnosis.rules import Finding, collect_findings
from quorate.etcd.latencies import ClusterVitals, DatabaseFigures, MemberLatencies
from quorate.etcd.members import HashKV, ListedMember
from quorate.inventory.backup_policy import Schedule
from quorate.inventory.machines import Sandbox
from quorate.inventory.policies import Objectives
from quorate.node.facts.diagnostics import NodeDiagnostics
from quorate.node.firewall.client_firewall import CLIENT_TABLE
from quorate.node.supervision.supervised_processes import get_process
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.cluster_states import HEALTHY, NO_ANSWER, QUORUM_LOST, WIPED_NODE, node_with_etcd
from tests.support.cluster.demo_cluster import etcd_status, inventory
from tests.support.state_changes import change_state

SUSPECT = manifest(revision=3).model_copy(update={"outcome": "suspect", "findings": ("its revision is 3",)})


def found(seen: ClusterState, tmp_path: Path, late: timedelta = timedelta()) -> tuple[Finding, ...]:
    return collect_findings(DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], seen, BACKUP_TIME + late))


def ids(seen: ClusterState, tmp_path: Path) -> list[str]:
    return [finding.id for finding in found(seen, tmp_path)]


def test_healthy_cluster_with_backup_has_no_findings(tmp_path: Path) -> None:
    assert ids(HEALTHY, tmp_path) == []


@pytest.mark.parametrize(
    ("raised", "hashes", "following"),
    [
        ("2", "787", "quorate replace-member demo b"),
        ("2", "777", "quorate replace-member demo b"),
        ("0", "778", "quorate replace-member demo c"),
        ("23", "877", "quorate replace-member demo a"),
        ("9", "777", "quorate maintain demo"),
        ("9", "778", "quorate replace-member demo c"),
        ("9", "77", "quorate restore demo --from-member a --override-gate corrupt --reason why"),
        ("23", "", "quorate restore demo --snapshot latest --override-gate corrupt --reason why"),
    ],
    ids=["named", "named only", "unnamed", "leader", "left over", "removed", "one unknown", "all unknown"],
)
def test_hashes_decide_what_the_alarm_corrupt_leads_to(raised, hashes, following, tmp_path):
    rows = tuple(ListedMember(str(n), name, (), ()) for n, name in enumerate("abc", 1))
    alarms = tuple((each, "CORRUPT") for each in raised)
    etcd = {name: etcd_status(str(n), alarms=alarms, members=rows) for n, name in enumerate("abc", 1)}
    answers = dict.fromkeys("abc", NO_ANSWER) | {
        name: HashKV(int(each), 41, 0) for name, each in zip("abc", hashes, strict=False)
    }
    (finding,) = found(change_state(HEALTHY, etcd=etcd, reads={}, hashes=answers), tmp_path)  # nobody reads then
    assert (finding.id, str(finding.advice.then or finding.advice)) == ("corrupt", following)


def test_shrunken_cluster_finding_leaves_decision_to_a_person(tmp_path: Path) -> None:
    (suspect,) = found(change_state(HEALTHY, manifests=(*HEALTHY.manifests, SUSPECT)), tmp_path)
    command, _, question = str(suspect.advice).partition("  # ")
    assert command == "quorate snapshots ls demo"
    assert question.startswith("if the cluster has the right data:")


def test_lost_quorum_finding_names_lost_members_and_data_loss(tmp_path: Path) -> None:
    (lost,) = found(QUORUM_LOST, tmp_path)
    assert (lost.id, str(lost.advice)) == ("quorum-lost", "quorate restore demo --from-member a")
    assert "b: etcd.service is inactive, no database" in lost.evidence
    assert lost.ways[-1].command == "quorate restore demo --snapshot latest"
    assert lost.ways[-1].loses.startswith("every write after 2026-11-21 10:45:00Z")


def test_lost_quorum_comes_before_an_alarm_that_only_a_majority_can_end(tmp_path: Path) -> None:
    full = replace(QUORUM_LOST.answering["a"], alarms=(("1", "NOSPACE"),))
    findings = found(replace(QUORUM_LOST, etcd={**QUORUM_LOST.etcd, "a": full}), tmp_path)
    assert str(choose_next(findings, RUNNING_DAEMON)) == "quorate restore demo --from-member a"
    assert {each.id for each in findings} == {"quorum-lost", "nospace"}
    assert not any("do NOT restore" in each.message for each in findings)


def test_stopped_members_are_started_before_a_restore_is_advised(tmp_path: Path) -> None:
    stopped = replace(QUORUM_LOST, nodes={"a": node_with_etcd(), "b": node_with_etcd("inactive"), "c": WIPED_NODE})
    (lost,) = found(stopped, tmp_path)
    assert str(lost.advice) == "ssh quorate@127.0.0.2 sudo systemctl start etcd.service"
    assert lost.ways[0].loses == "nothing"


def test_unreachable_majority_leads_to_no_restore(tmp_path: Path) -> None:
    (lost,) = found(replace(QUORUM_LOST, nodes={"a": node_with_etcd(), "b": NO_ANSWER, "c": NO_ANSWER}), tmp_path)
    assert (lost.id, str(lost.advice)) == ("majority-unreachable", "quorate doctor demo")
    assert "do NOT restore" in lost.evidence


def test_single_lost_member_does_not_lead_to_restore(tmp_path: Path) -> None:
    seen = replace(
        HEALTHY,
        nodes={**HEALTHY.nodes, "c": WIPED_NODE},
        etcd={**HEALTHY.etcd, "c": NO_ANSWER},
        reads={"a": 41, "b": 41},
    )
    (lost,) = found(seen, tmp_path)
    assert (lost.id, lost.message) == ("member-lost", "c is lost, the quorum holds")
    assert "do NOT restore" in lost.evidence
    assert "restore" not in str(lost.advice)


def test_all_findings_point_to_operation_that_claims_nodes(tmp_path: Path) -> None:
    claimed = node_with_etcd("inactive", claim="restore-1 4 1")
    first, *others = found(change_state(QUORUM_LOST, nodes=dict.fromkeys("abc", claimed), manifests=()), tmp_path)
    assert first.id == "claimed"
    assert {str(finding.advice) for finding in (first, *others)} == {"quorate watch restore-1"}


@pytest.mark.parametrize(
    ("seen", "wanted"),
    [
        (change_state(HEALTHY, manifests=(manifest(revision=1000),)), ["impostor"]),
        (replace(HEALTHY, etcd={**HEALTHY.etcd, "c": etcd_status("3", cluster_id="c2")}), ["mixed-ids"]),
        (replace(HEALTHY, etcd={**HEALTHY.etcd, "a": etcd_status("1", alarms=(("1", "NOSPACE"),))}), ["nospace"]),
        (replace(HEALTHY, nodes={**HEALTHY.nodes, "c": NO_ANSWER}), ["node-unreachable"]),
        (replace(HEALTHY, nodes={**HEALTHY.nodes, "c": replace(node_with_etcd(), now=99.0)}), ["clock-skew"]),
        (replace(HEALTHY, etcd={**HEALTHY.etcd, "a": etcd_status("1", quota_bytes=10**6)}), ["quota"]),
        (change_state(HEALTHY, manifests=()), ["no-backup"]),
        (change_state(HEALTHY, manifests=(*HEALTHY.manifests, SUSPECT)), ["backup-suspect"]),
        (change_state(HEALTHY, manifests=(), store_error="no route"), ["store-unreachable"]),
    ],
)
def test_each_problem_has_its_own_finding_id(seen: ClusterState, wanted: list[str], tmp_path: Path) -> None:
    assert ids(seen, tmp_path) == wanted


def test_late_backup_is_a_finding(tmp_path: Path) -> None:
    (late,) = found(HEALTHY, tmp_path, timedelta(hours=3))
    assert (late.id, late.level, str(late.advice)) == ("backup-late", "WARN", "quorate backup demo")


@pytest.mark.parametrize(("cron", "late_hours"), [("0 */6 * * *", 12), ("0 0,18 * * *", 36)])
def test_late_backup_limit_follows_longest_schedule_gap(cron: str, late_hours: int, tmp_path: Path) -> None:
    settings = inventory(tmp_path).clusters["demo"]
    policy = settings.backup.model_copy(update={"schedule": Schedule(cron=cron)})
    scheduled = settings.model_copy(update={"backup": policy})
    ages = [timedelta(hours=late_hours, minutes=minutes) for minutes in (-10, 10)]
    late = [len(collect_findings(DiagnosisContext("demo", scheduled, HEALTHY, BACKUP_TIME + age))) for age in ages]
    assert late == [0, 1]


@pytest.mark.parametrize(
    ("proved_h", "sandbox", "evidence", "following"),
    [
        (
            None,
            True,
            "no backup was ever proved; objectives.restore_proof is 2d",
            "quorate snapshots verify demo --restore",
        ),
        (49, True, "the last proof was 49 hours ago", "quorate snapshots verify demo --restore"),
        (None, False, "the inventory has no sandbox", "quorate snapshots verify"),
        (47, True, "", ""),
    ],
)
def test_missing_restore_proof_is_a_finding_by_objective(
    tmp_path: Path, proved_h: int | None, sandbox: bool, evidence: str, following: str
) -> None:
    now = BACKUP_TIME + timedelta(hours=1)
    goals = Objectives(rto=900, rpo=86400, restore_proof=2 * 86400)
    place = Sandbox(host="h") if sandbox else None
    settings = inventory(tmp_path).clusters["demo"].model_copy(update={"objectives": goals, "sandbox": place})
    seen = change_state(HEALTHY, proved_at=now - timedelta(hours=proved_h) if proved_h else None)
    findings = collect_findings(DiagnosisContext("demo", settings, seen, now))
    assert [each.id for each in findings] == (["restore-unproved"] if evidence else [])
    assert all(evidence in each.evidence and str(each.advice).startswith(following) for each in findings)


def test_every_finding_has_a_next_command(tmp_path: Path) -> None:
    for seen in (
        QUORUM_LOST,
        change_state(QUORUM_LOST, manifests=()),
        change_state(HEALTHY, manifests=(), store_error="no route"),
    ):
        assert all(finding.evidence and finding.advice for finding in found(seen, tmp_path))


def test_failed_member_start_quotes_etcd_log(tmp_path: Path) -> None:
    fatal = '{"level":"fatal","msg":"conflicting environment variable","environment-variable":"ETCD_NAME"}'
    words = (fatal, "etcd.service: Failed with result 'exit-code'.")
    failed = replace(node_with_etcd("failed"), signs=NodeDiagnostics(words=words))
    seen = replace(
        HEALTHY, nodes={**HEALTHY.nodes, "c": failed}, etcd={**HEALTHY.etcd, "c": NO_ANSWER}, reads={"a": 41, "b": 41}
    )
    (lost,) = found(seen, tmp_path)
    assert "its data exists; last log line: conflicting environment variable: ETCD_NAME" in lost.evidence


def test_full_quota_leads_to_defrag_command(tmp_path: Path) -> None:
    full = etcd_status("1", quota_bytes=10**6, db_bytes=980_000, db_in_use_bytes=400_000)
    (quota,) = found(replace(HEALTHY, etcd={**HEALTHY.etcd, "a": full}), tmp_path)
    assert (quota.level, str(quota.advice)) == ("FAIL", "quorate maintain demo")
    assert quota.evidence.startswith("0.9 of 1.0 MiB; 0.4 MiB hold data")
    alarm = replace(HEALTHY, etcd={**HEALTHY.etcd, "a": etcd_status("1", alarms=(("1", "NOSPACE"),))})
    assert [str(each.advice) for each in found(alarm, tmp_path)] == ["quorate maintain demo"]


def test_static_pod_log_command_runs_whole_pipe_as_root() -> None:
    """Ssh joins the words, and the far shell reads them again: what it is left with is one word for `sh -c`."""
    sent = " ".join(shlex.split(get_process("/etc/kubernetes/manifests/etcd.yaml").format_log_command()))
    program, flag, text = shlex.split(sent)
    assert (program, flag) == ("sh", "-c")
    assert text == "tail -n 50 /var/log/pods/kube-system_etcd-*_*/etcd/*.log"


def test_page_of_a_refusing_gate_is_advised_before_the_restore(tmp_path):
    lost = found(replace(QUORUM_LOST, nodes={**QUORUM_LOST.nodes, "c": NO_ANSWER}), tmp_path)[0]
    assert lost.advice.format_command() == "quorate page node-unreachable"
    assert str(lost.advice.then) == "quorate restore demo --from-member a --without c"


def test_members_behind_the_firewall_of_a_restore_are_no_lost_quorum(tmp_path):
    node = replace(node_with_etcd(claim="restore-1 1 1 start do"), tables=frozenset({CLIENT_TABLE}))
    seen = replace(QUORUM_LOST, nodes={"a": node, "b": node, "c": WIPED_NODE}, etcd=dict.fromkeys("abc", NO_ANSWER))
    messages = {each.id: each.message for each in found(seen, tmp_path)}
    assert messages["not-admitted"].startswith("2 of 3 members run with the restored data")
    assert "quorum-lost" not in messages


@pytest.mark.parametrize(
    ("second", "is_stopped"), [(WIPED_NODE, True), (node_with_etcd(), False), (NO_ANSWER, False)]
)
def test_refused_ports_prove_a_stop_only_with_the_nodes(second, is_stopped, tmp_path):
    assert list_refusing_majority(dict.fromkeys("abc", NO_ANSWER)) == ["a", "b", "c"]
    nodes = {"a": WIPED_NODE, "b": second, "c": node_with_etcd()}
    assert is_majority_stopped(inventory(tmp_path).clusters["demo"], nodes) == is_stopped


@pytest.mark.parametrize("alarms", [(), (("1", "NOSPACE"),)])
@pytest.mark.parametrize(
    ("compacted", "command"),
    [(0, "maintain demo"), (40, "maintain demo"), (41, "set-flags demo quota-backend-bytes=4GiB")],
)
def test_larger_quota_is_advised_only_for_live_data(alarms, compacted, command, tmp_path):
    full = etcd_status("1", alarms=alarms, quota_bytes=2 << 30, db_bytes=2 << 30, db_in_use_bytes=2 << 30)
    vitals = ClusterVitals({"a": MemberLatencies(database=DatabaseFigures(compact_revision=compacted))})
    findings = found(replace(HEALTHY, etcd={**HEALTHY.etcd, "a": full}, vitals=vitals), tmp_path)
    assert {each.advice.format_command() for each in findings if each.id in {"quota", "nospace"}} == {
        f"quorate {command}"
    }
