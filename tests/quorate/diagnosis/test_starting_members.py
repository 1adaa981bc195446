"""After a reboot members are silent for a moment: a restore would throw away what they hold."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer, TlsRefused
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.recovery_options import find_recovery_options
from quorate.diagnosis.rules import collect_findings
from quorate.diagnosis.startup import describe_awaited, may_soon_serve
from quorate.etcd.database.wal import LogPosition
from quorate.node.facts.diagnostics import NodeDiagnostics
from quorate.node.facts.probe import NodeState, PathState, UnitState
from quorate.node.supervision.systemd import SystemdUnit
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.demo_cluster import LIVE, etcd_status, inventory
from tests.support.cluster.member_states import serving_cluster_of
from tests.support.state_changes import build_state

DB = {f"{LIVE}/member/snap/db": PathState("regular file", "etcd:etcd", "600", "1", 1)}
SILENT = NoAnswer("it did not answer in time")


def node(state: str, *, data: bool = True, said: str = "") -> NodeState:
    units = {"etcd.service": UnitState("etcd.service", "loaded", state, pid=int(state == "active"))}
    return NodeState(units=units, paths=DB if data else {}, signs=NodeDiagnostics(words=(said,) if said else ()))


UP, STARTS, DOWN = node("active"), node("activating"), node("inactive")
WIPED = node("activating", data=False)
TORN = node("activating", said="panic: invalid database")


@pytest.mark.parametrize(
    ("nodes", "soon"),
    [
        ((UP, STARTS, WIPED), True),
        ((UP, DOWN, WIPED), False),
        ((STARTS, TORN, TORN), False),
        ((STARTS, WIPED, WIPED), False),
    ],
)
def test_survey_waits_for_starting_members_that_can_form_quorum(
    nodes: tuple[NodeState, ...], soon: bool, tmp_path: Path
) -> None:
    cluster = inventory(tmp_path).clusters["demo"]
    seen = ClusterState(nodes=dict(zip("abc", nodes, strict=True)), etcd=dict.fromkeys("abc", SILENT))
    assert may_soon_serve(cluster, seen) is soon


def test_starting_member_data_is_preferred_to_older_backup(tmp_path: Path) -> None:
    """The others are wiped; it was restarted a moment ago."""
    cluster = inventory(tmp_path).clusters["demo"]
    seen = build_state(
        nodes={"a": WIPED, "b": WIPED, "c": UP},
        etcd=dict.fromkeys("abc", SILENT),
        manifests=(manifest(800, "c0"),),
        disks={"c": LogPosition("c0", "3", 2, 900, 900, 850)},
    )
    found = find_recovery_options(DiagnosisContext("demo", cluster, seen, BACKUP_TIME))
    assert [(way.id, way.command) for way in found] == [
        ("freeze", "quorate freeze demo"),
        ("backup", "quorate restore demo --snapshot latest"),
    ]


def test_frozen_single_survivor_is_used_as_restore_source(tmp_path: Path) -> None:
    """Alone it would answer nobody again."""
    cluster = inventory(tmp_path).clusters["demo"]
    bar = SystemdUnit("etcd", "etcd.service")
    unit = UnitState("etcd.service", "loaded", "inactive", argv=("/usr/bin/etcd",), drop_ins=(bar.drop_in,))
    flag = {bar.flag: PathState("regular file", "root:root", "600", "1", 0)}
    frozen = NodeState(units={"etcd.service": unit}, paths={**DB, **flag})
    seen = build_state(
        nodes={"a": replace(frozen, paths=flag), "b": replace(frozen, paths=flag), "c": frozen},
        etcd=dict.fromkeys("abc", SILENT),
        manifests=(manifest(800, "c0"),),
        disks={"c": LogPosition("c0", "3", 2, 900, 900, 850)},
    )
    findings = collect_findings(DiagnosisContext("demo", cluster, seen, BACKUP_TIME))
    assert {str(each.advice) for each in findings} == {"quorate restore demo --from-member c"}
    assert "a, b have no data, and the other members are no quorum" in findings[0].evidence


def test_members_refusing_client_do_not_count_as_starting(tmp_path: Path) -> None:
    cluster = inventory(tmp_path).clusters["demo"]
    lone = etcd_status("a", leader="")
    seen = ClusterState(nodes={"a": UP, "b": STARTS, "c": DOWN}, etcd={"a": lone, "b": SILENT, "c": SILENT})
    assert may_soon_serve(cluster, seen)
    refused = NoAnswer("it refuses the client certificate", TlsRefused.kind)
    assert not may_soon_serve(cluster, replace(seen, etcd={**seen.etcd, "b": refused}))
    assert not may_soon_serve(cluster, replace(seen, reads={"a": 5}))


KILLED = node("activating", said='{"level":"error","msg":"Health check error"}')
FAILING = node("activating", said='{"level":"fatal","msg":"discovery failed"}')


@pytest.mark.parametrize(
    ("nodes", "waited", "command", "awaited"),
    [
        ((KILLED, KILLED, KILLED), False, "quorate inspect demo --wait", "etcd on a, etcd on b, etcd on c"),
        ((UP, STARTS, WIPED), False, "quorate inspect demo --wait", "etcd on a, etcd on b"),
        ((KILLED, KILLED, KILLED), True, "quorate freeze demo", ""),
        ((FAILING, FAILING, FAILING), False, "quorate freeze demo", ""),
        ((KILLED, WIPED, WIPED), False, "quorate freeze demo", ""),
    ],
)
def test_restarting_majority_is_awaited_once_before_a_freeze(nodes, waited, command, awaited, tmp_path: Path) -> None:
    seen = build_state(
        nodes=dict(zip("abc", nodes, strict=True)),
        etcd=dict.fromkeys("abc", SILENT),
        manifests=(manifest(800, "c0"),),
        disks={"a": LogPosition("c0", "3", 2, 900, 900, 850)},
    )
    case = DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], seen, BACKUP_TIME, waited)
    assert (str(collect_findings(case)[0].advice), describe_awaited(case)) == (command, awaited)


@pytest.mark.parametrize(
    ("third", "waited", "way"), [(KILLED, False, "wait"), (KILLED, True, "look"), (FAILING, False, "look")]
)
def test_restarting_member_is_awaited_once_before_its_log_is_read(third, waited, way, tmp_path: Path) -> None:
    seen = serving_cluster_of("rrr")
    seen = replace(seen, nodes={**seen.nodes, "c": third})
    case = DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], seen, BACKUP_TIME, waited)
    assert [each.id for each in find_recovery_options(case)] == [way]
