"""What can be done is ranked by what would be lost, and nothing is offered that would be a guess."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from quorate.cluster.state import ClusterState
from quorate.common.errors import CommandFailed, NoAnswer
from quorate.common.quantities import format_age
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.recovery_options import find_recovery_options
from quorate.diagnosis.rules import collect_findings
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.members import EtcdStatus
from quorate.node.facts.diagnostics import NodeDiagnostics
from quorate.restore.longer_timeout import LONGER_LOOK_OPTION
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.cluster_states import HEALTHY, NO_ANSWER, QUORUM_LOST, node_with_etcd
from tests.support.cluster.demo_cluster import etcd_status, inventory
from tests.support.cluster.member_states import STOPPED_NODE, cluster_of, serving_cluster_of

NO_BACKUP: dict[str, object] = {"manifests": ()}
LATE = NoAnswer("it did not answer within 10 s", late=True)
SLOW_NODE_WITHOUT_ETCD = replace(serving_cluster_of("rru"), nodes={**serving_cluster_of("rru").nodes, "c": LATE})
NO_LOG = NoAnswer("no such file", CommandFailed.kind)


def lone(member: str, revision: int = 41, term: int = 2, index: int = 50, **changes: object) -> EtcdStatus:
    return etcd_status(member, leader="", revision=revision, raft_term=term, raft_index=index, **changes)


def found(seen: ClusterState, tmp_path: Path) -> list[tuple[str, str]]:
    case = DiagnosisContext(
        "demo", inventory(tmp_path).clusters["demo"], seen, BACKUP_TIME + timedelta(hours=3, minutes=5)
    )
    return [(way.id, way.member) for way in find_recovery_options(case)]


@pytest.mark.parametrize(
    ("seen", "ranked"),
    [
        (HEALTHY, []),
        (replace(QUORUM_LOST, nodes={**QUORUM_LOST.nodes, "a": LATE}), [("from-member", "a"), ("backup", "")]),
        (cluster_of("wws", disks={"c": LATE}), [("from-member", "c"), ("backup", "")]),
        (serving_cluster_of("rrs"), [("start", "c")]),
        (serving_cluster_of("rrw"), [("replace-member", "c")]),
        (serving_cluster_of("rrc"), [("remove-cause", "c")]),
        (serving_cluster_of("rru"), [("reach", "c")]),
        (SLOW_NODE_WITHOUT_ETCD, [(LONGER_LOOK_OPTION, "c")]),
        (replace(SLOW_NODE_WITHOUT_ETCD, timeout_s=60), [("reach", "c")]),
        (serving_cluster_of("rrr"), [("look", "c")]),
        (cluster_of("sss"), [("start", "a"), ("from-member", "a"), ("backup", "")]),
        (cluster_of("wss"), [("start", "b"), ("from-member", "b"), ("backup", "")]),
        (cluster_of("wws"), [("from-member", "c"), ("backup", "")]),
        (cluster_of("wwc"), [("remove-cause", "c"), ("from-member", "c"), ("backup", "")]),
        (cluster_of("wws", disks={}), [("backup", "")]),  # its log cannot be read
        (cluster_of("wss", disks=dict.fromkeys("bc", NO_ANSWER)), [("start", "b"), ("backup", "")]),  # not yet
        (
            cluster_of("rws", (lone("1"), NO_ANSWER, NO_ANSWER), disks={"c": LogPosition("c1", "c", 3, 9, 9)}),
            [("start", "c"), ("from-member", "c"), ("backup", "")],
        ),
        (
            cluster_of("rhw", (lone("1"), NO_ANSWER, NO_ANSWER)),
            [("restart", "b"), ("from-member", "a"), ("backup", "")],
        ),
        (cluster_of("whw"), [("backup", "")]),  # it may wait for the others
        (cluster_of("www"), [("backup", "")]),
        (cluster_of("www", **NO_BACKUP), [("own-file", "")]),
        (
            cluster_of("wss", disks=dict.fromkeys("bc", NO_LOG), **NO_BACKUP),
            [("from-member", "b"), ("from-member", "c")],
        ),
        (cluster_of("rww", (lone("1"), NO_ANSWER, NO_ANSWER)), [("from-member", "a"), ("backup", "")]),
        (
            cluster_of("rww", (lone("1", revision=40), NO_ANSWER, NO_ANSWER)),
            [("backup", "")],
        ),  # which has all that a has
        (
            cluster_of("rrw", (lone("1", term=3, index=9), lone("2", term=2, index=99), NO_ANSWER)),
            [("from-member", "a"), ("backup", "")],
        ),
        (
            cluster_of("rww", (lone("1", alarms=(("1", "CORRUPT"),)), NO_ANSWER, NO_ANSWER)),
            [("backup", "")],
        ),
        (cluster_of("uus"), []),  # two that cannot be seen may be serving
        (cluster_of("uss"), [("start", "b"), ("from-member", "b"), ("backup", "")]),
        (cluster_of("rww", (lone("1"), lone("2", cluster_id="c2"), NO_ANSWER)), []),  # who is right?
        (
            serving_cluster_of("rrs", manifests=(manifest(revision=1000),)),
            [("from-member", "c"), ("backup", ""), ("suspect-state", "a")],
        ),  # an impostor
        (replace(QUORUM_LOST, nodes=dict.fromkeys("abc", node_with_etcd("inactive", claim="restore-1 4 1"))), []),
    ],
)
def test_recovery_options_are_ordered_by_loss(
    seen: ClusterState, ranked: list[tuple[str, str]], tmp_path: Path
) -> None:
    assert found(seen, tmp_path) == ranked


def test_recovery_options_show_loss_and_command(tmp_path: Path) -> None:
    settings = inventory(tmp_path).clusters["demo"]
    case = DiagnosisContext(
        "demo",
        settings,
        cluster_of("rws", (lone("1"), NO_ANSWER, NO_ANSWER)),
        BACKUP_TIME + timedelta(hours=3, minutes=5),
    )
    start, member, backup = find_recovery_options(case)
    assert (start.loses, start.command) == ("nothing", "ssh quorate@127.0.0.3 sudo systemctl start etcd.service")
    assert member.command == "quorate restore demo --from-member a"
    assert "answers at revision 41" in member.what
    assert backup.what == f"restore {manifest().id}, the newest verified backup, 3 h 5 min old"
    assert backup.loses.startswith("every write after 2026-11-21 10:45:00Z (revision 41)")


def test_recovery_commands_contain_no_override(tmp_path: Path) -> None:
    without_logs = cluster_of("wss", disks=dict.fromkeys("bc", NO_LOG), **NO_BACKUP)
    found = find_recovery_options(
        DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], without_logs, BACKUP_TIME)
    )
    assert [way.command for way in found] == [f"quorate restore demo --from-member {name}" for name in "bc"]


def test_start_command_does_not_wait_for_member_without_quorum(tmp_path: Path) -> None:
    start = find_recovery_options(
        DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], cluster_of("sss"), BACKUP_TIME)
    )[0]
    assert start.command.endswith("systemctl start --no-block etcd.service")


def test_member_without_data_leads_to_its_replacement(tmp_path: Path) -> None:
    (way,) = find_recovery_options(
        DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], serving_cluster_of("rrw"), BACKUP_TIME)
    )
    assert (way.id, way.loses, way.command) == ("replace-member", "nothing", "quorate replace-member demo c")


@pytest.mark.parametrize(
    ("message", "replaced"),
    [
        ('{"msg":"discovery failed","error":"walpb: crc mismatch: expected: 679f06f2 computed: cf124c03"}', True),
        ("panic: freepages: failed to get all reachable pages", True),
        ("etcd.service: Main process exited, code=killed, status=9/KILL", False),
    ],
)
def test_member_reporting_damaged_data_leads_to_its_replacement(message: str, replaced: bool, tmp_path: Path) -> None:
    seen = serving_cluster_of("rrs")
    there = replace(STOPPED_NODE, signs=NodeDiagnostics(words=(message,)))
    seen = replace(seen, nodes={**seen.nodes, "c": there})
    (way,) = find_recovery_options(DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], seen, BACKUP_TIME))
    assert (way.id == "replace-member") is replaced
    if replaced:
        assert "crc mismatch" in way.what or "freepages" in way.what


def test_inspect_shows_all_recovery_options_and_advises_first(tmp_path: Path) -> None:
    case = DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], cluster_of("wss"), BACKUP_TIME)
    (lost,) = collect_findings(case)
    assert (lost.id, lost.ways) == ("quorum-lost", find_recovery_options(case))
    assert str(lost.advice) == lost.ways[0].command


@pytest.mark.parametrize(
    ("seconds", "text"), [(-5, "0 s"), (59, "59 s"), (3540, "59 min"), (7260, "2 h 1 min"), (180000, "2 d 2 h")]
)
def test_age_is_formatted_in_two_units(seconds: float, text: str) -> None:
    assert format_age(seconds) == text


@pytest.mark.parametrize(
    ("state", "result", "first"),
    [("failed", "exit-code", "backup"), ("failed", "signal", "start"), ("inactive", "exit-code", "start")],
)
def test_backup_comes_first_only_if_the_last_start_has_failed_on_the_data(tmp_path, state, result, first):
    words = ("panic: assertion failed: Page expected to be: 2", f"etcd.service: Failed with result '{result}'.")
    units = {name: replace(unit, state=state) for name, unit in STOPPED_NODE.units.items()}
    node = replace(STOPPED_NODE, units=units, signs=NodeDiagnostics(words=words))
    seen = replace(cluster_of("sss"), nodes=dict.fromkeys("abc", node))
    ways = find_recovery_options(DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], seen, BACKUP_TIME))
    assert ways[0].id == first
