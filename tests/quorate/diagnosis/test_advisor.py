"""The one next command: it follows from the causes, and works with the daemon as it is."""

from dataclasses import replace

import pytest

from quorate.cluster.history import find_foreign_members
from quorate.cluster.state import ClusterState, LastWrites
from quorate.common.advice import advise
from quorate.common.errors import NoAnswer, Unreachable
from quorate.continuous.follower_state import ChainEnd, FollowerState
from quorate.diagnosis.advisor import CONSEQUENCES, RUNNING_DAEMON, DaemonPresence, choose_next, list_causes
from quorate.diagnosis.context import DiagnosisContext, FailedRestore
from quorate.diagnosis.daemon_absence import add_missing_daemon, advise_adoption
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.rules import collect_findings
from quorate.diagnosis.way_out import WayOut
from quorate.etcd.members import ListedMember
from quorate.node.controllers import SCRIPT
from quorate.node.facts.probe import PathState
from quorate.node.supervision.log_errors import find_last_end, reports_damage
from quorate.runbooks.table import NODE_COMMANDS, list_runbooks
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cli.page_ids import list_findings
from tests.support.cluster.cluster_states import HEALTHY, NO_ANSWER, QUORUM_LOST, WIPED_NODE, node_with_etcd
from tests.support.cluster.demo_cluster import LIVE, etcd_status, inventory
from tests.support.monitoring.sample_fleet import get_demo_settings
from tests.support.state_changes import change_state

EMBEDDED = DaemonPresence(is_running=False, is_started_by_restore=True)
SERVICE = DaemonPresence(is_running=False)
FROM_SURVIVOR = "quorate restore demo --from-member a"


def diagnose(seen: ClusterState, **context) -> tuple[Finding, ...]:
    return collect_findings(DiagnosisContext("demo", get_demo_settings(), seen, BACKUP_TIME, **context))


def test_every_runbook_that_changes_nodes_is_known_to_need_the_daemon():
    assert {each.name for each in list_runbooks() if each.changes_nodes} == NODE_COMMANDS


@pytest.mark.slow
def test_consequences_name_only_findings_that_exist():
    assert {*CONSEQUENCES, *(each for ids in CONSEQUENCES.values() for each in ids)} <= list_findings()


@pytest.mark.parametrize(
    ("daemon", "line"),
    [
        (RUNNING_DAEMON, FROM_SURVIVOR),
        (EMBEDDED, FROM_SURVIVOR),
        (SERVICE, f"quorate up --detach  # no daemon runs; then: {FROM_SURVIVOR}"),
    ],
)
def test_lost_quorum_leads_to_the_survivor_with_or_without_a_daemon(daemon, line):
    assert str(choose_next(add_missing_daemon(diagnose(QUORUM_LOST), has_schedule=True), daemon)) == line


def test_writes_in_the_spool_of_a_dead_daemon_are_stored_before_a_restore():
    spool = Finding("log-not-offsite", "WARN", "the store lacks 1 MiB", "", advise("doctor", "demo"))
    assert choose_next((*diagnose(QUORUM_LOST), spool), EMBEDDED).format_command() == "quorate up --detach"


@pytest.mark.parametrize(("error", "is_damage"), [("invalid database", True), ("permission denied", False)])
def test_panic_is_judged_by_the_error_that_etcd_has_logged_before_it(error, is_damage):
    logged = f'{{"level":"panic","msg":"failed to open database","error":"{error}"}}'
    assert reports_damage(find_last_end((logged, "panic: failed to open database"))) is is_damage


def test_start_of_a_stopped_member_needs_no_daemon():
    stopped = replace(QUORUM_LOST, nodes={**QUORUM_LOST.nodes, "b": node_with_etcd("inactive")})
    assert "systemctl start" in str(choose_next(diagnose(stopped), SERVICE))


def test_schedule_without_a_daemon_is_a_finding_and_explains_a_late_backup():
    late = Finding("backup-late", "WARN", "the newest backup is too old", "", advise("backup", "demo"))
    assert [each.id for each in list_causes(add_missing_daemon((late,), has_schedule=True))] == ["no-daemon"]
    assert add_missing_daemon((), has_schedule=False) == ()


def test_dead_cluster_without_a_backup_leads_to_a_snapshot_file():
    dead = change_state(
        QUORUM_LOST, nodes=dict.fromkeys("abc", WIPED_NODE), etcd=dict.fromkeys("abc", NO_ANSWER), manifests=()
    )
    findings = diagnose(dead)
    assert choose_next(findings, EMBEDDED).format_command() == "quorate restore demo --snapshot FILE"
    assert "restore demo --snapshot FILE" in next(each for each in findings if each.id == "no-backup").evidence
    assert [each.id for each in list_causes(add_missing_daemon(findings, has_schedule=True))] == ["quorum-lost"]


def test_member_with_only_the_database_of_a_failed_start_is_not_started():
    failed = {**QUORUM_LOST.nodes, "b": node_with_etcd("failed")}
    (lost,) = diagnose(change_state(QUORUM_LOST, nodes=failed, blank_members=("b",)))
    assert str(lost.advice) == FROM_SURVIVOR
    assert ("b", "etcd has failed, and its database is empty") in lost.facts


@pytest.mark.parametrize(
    ("state", "command"),
    [("failed", "quorate restore demo --snapshot FILE"), ("inactive", "quorate scale demo --dry-run")],
    ids=["the others try to start", "the others are new"],
)
def test_first_node_that_serves_alone_may_have_begun_anew(state, command):
    first = get_demo_settings().members[0]
    alone = etcd_status("1", members=(ListedMember("1", first.name, first.peer_urls, ()),))
    seen = change_state(
        HEALTHY,
        nodes={"a": node_with_etcd(), "b": node_with_etcd(state), "c": node_with_etcd(state)},
        etcd={"a": alone, "b": NO_ANSWER, "c": NO_ANSWER},
        reads={"a": 41},
        manifests=(),
    )
    assert next(each for each in diagnose(seen) if each.id == "not-a-member").advice.format_command() == command


@pytest.mark.parametrize(
    ("failures", "command"),
    [
        ((FailedRestore("restore-1", "a", is_damage=False),), FROM_SURVIVOR),
        ((FailedRestore("restore-1", "a", is_damage=True),), "quorate restore demo --snapshot latest"),
        ((FailedRestore("restore-1", "a", is_damage=False),) * 2, "quorate restore demo --snapshot latest"),
    ],
    ids=["one failure", "damaged data", "two failures"],
)
def test_member_whose_data_could_not_be_restored_is_given_up(failures, command):
    (lost,) = diagnose(QUORUM_LOST, failed_restores=failures)
    assert (str(lost.advice), lost.ways[0].member) == (command, "" if failures[0].is_damage else "a")
    assert "restore-1 has just failed" in lost.evidence


def test_gate_of_the_source_is_named_before_the_restore():
    full = {name: replace(node, spaces={LIVE: 70 << 20}) for name, node in QUORUM_LOST.reachable.items()}
    lost = next(each for each in diagnose(replace(QUORUM_LOST, nodes=full)) if each.id == "quorum-lost")
    assert (lost.advice.format_command(), str(lost.advice.then)) == ("quorate page no-space", FROM_SURVIVOR)


def test_gate_of_a_replacement_is_named_before_it(tmp_path):
    members = get_demo_settings().members
    rows = tuple(ListedMember(str(number), each.name, each.peer_urls, ()) for number, each in enumerate(members, 1))
    seen = replace(
        HEALTHY,
        nodes={"a": NO_ANSWER, "b": node_with_etcd(), "c": WIPED_NODE},
        etcd={"a": etcd_status("1", members=rows), "b": etcd_status("2", members=rows), "c": NO_ANSWER},
        reads={"a": 41, "b": 41},
    )
    advice = choose_next(diagnose(seen, store=inventory(tmp_path).stores["here"]), RUNNING_DAEMON)
    assert advice.format_command() == "quorate page node-unreachable"
    assert str(advice.then) == "quorate replace-member demo c"


@pytest.mark.parametrize(("waited", "command"), [(False, "quorate inspect demo --wait"), (True, "quorate page")])
def test_replacement_waits_once_for_another_member_that_restarts(tmp_path, waited, command):
    seen = replace(
        HEALTHY,
        nodes={"a": node_with_etcd(), "b": node_with_etcd(), "c": WIPED_NODE},
        etcd={"a": NoAnswer("refused", Unreachable.kind), "b": HEALTHY.etcd["b"], "c": NO_ANSWER},
        reads={"b": 41},
    )
    store = inventory(tmp_path).stores["here"]
    case = DiagnosisContext("demo", get_demo_settings(), seen, BACKUP_TIME, store=store, waited=waited)
    lost = Finding("member-lost", "FAIL", "c is lost", "", advise("replace-member", "demo", "c"))
    assert str(WayOut(case, case, (lost,)).correct_finding(lost).advice).startswith(command)


def test_claim_that_the_daemon_does_not_run_leads_to_adoption():
    claimed = replace(HEALTHY, nodes=dict.fromkeys("abc", node_with_etcd(claim="restore-1 4 1")))
    findings = advise_adoption(diagnose(claimed), "demo", "restore-1")
    assert choose_next(findings, RUNNING_DAEMON).format_command() == "quorate adopt demo"


@pytest.mark.parametrize(
    ("script", "evidence"),
    [
        ("# due 1300 { start; }", "they start by themselves at 00:21:40 UTC"),
        ("# due 900 { start; }", f"their timer is overdue; to start one, run `sh {SCRIPT}` as root on its node"),
        ("{ start; }", "a timer on each node starts them by itself"),
    ],
)
def test_interrupted_undelete_is_named_with_its_timer(script, evidence):
    node = node_with_etcd()
    paths = {**node.paths, SCRIPT: PathState("regular file", "root:root", "644", "1", 9)}
    paused = replace(node, now=1000.0, paths=paths, texts={SCRIPT: script})
    findings = add_missing_daemon(diagnose(replace(HEALTHY, nodes=dict.fromkeys("abc", paused))), has_schedule=False)
    assert [(each.message, each.evidence) for each in findings] == [
        ("an undelete was interrupted: the controller managers on a, b, c are stopped", evidence)
    ]
    assert choose_next(findings, EMBEDDED).format_command() == "quorate up --detach"


def build_refilled_cluster(found_after_s: float) -> ClusterState:
    """The cluster was wiped at revision 50, and the empty one has reached revision 101."""
    etcd = {name: etcd_status(str(number), revision=101) for number, name in enumerate("abc", 1)}
    chain = f"20261121T104500Z-{manifest().cluster_id}"
    gap = ChainEnd(chain, 50, "lower-revision", "wiped", BACKUP_TIME.timestamp() + found_after_s)
    writes = LastWrites(follower=FollowerState("demo", gaps=(gap,)))
    return replace(HEALTHY, etcd=etcd, reads=dict.fromkeys("abc", 101), writes=writes)


def test_wipe_in_the_change_log_stays_a_finding_until_a_later_backup_counts():
    assert [each.id for each in diagnose(build_refilled_cluster(60))] == ["impostor"]
    assert diagnose(build_refilled_cluster(-60)) == ()


def test_member_that_has_kept_the_data_from_before_a_wipe_is_not_foreign():
    seen = build_refilled_cluster(60)
    seen = replace(seen, etcd={**seen.etcd, "c": etcd_status("3", revision=51, leader="")})
    assert sorted(find_foreign_members(seen)) == ["a", "b"]
