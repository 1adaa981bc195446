"""Copies of the database are reported after `keep`, on members and on nodes that have left."""

import shlex
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from quorate.cluster.state import ClusterState
from quorate.common.errors import BadInput, NoAnswer
from quorate.common.operation_ids import format_operation_id
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.kept_data import RecordedNode, build_former_node_finding, decide_old_paths, has_left
from quorate.diagnosis.rules import collect_findings
from quorate.engine.operation_records import encode_plan
from quorate.engine.record_layout import CLUSTER_FILE
from quorate.node.facts.probe import DirectoryState, NodeState
from quorate.rolling.membership_gates import MembershipContext
from quorate.rolling.scale import plan_scale
from tests.support.backup.manifests import BACKUP_TIME
from tests.support.cluster.cluster_states import DATABASE_PATHS, NO_ANSWER
from tests.support.cluster.demo_cluster import LIVE
from tests.support.daemon.edited_inventory import format_inventory
from tests.support.rolling.rolling_states import entry, etcd_node, observe, request, settings
from worker.inventory_file import load_settings
from worker.service.operations.steering import accept_regressions
from worker.state.recorded_nodes import RecordedNodes

DAY_S, NOW = 86400.0, BACKUP_TIME.timestamp() + 60


def name_operation(kind: str, days_ago: float) -> str:
    return format_operation_id(kind, int(1000 * (NOW - days_ago * DAY_S)), 0)


def build_case(names: str, seen: ClusterState) -> DiagnosisContext:
    return DiagnosisContext("demo", settings(names), seen, datetime.fromtimestamp(NOW, UTC))


def record_removal(state: Path, operation: str, seen: ClusterState) -> RecordedNodes:
    directory = state / "operations" / operation
    directory.mkdir(parents=True)
    (directory / CLUSTER_FILE).write_text("demo")
    plan = plan_scale(MembershipContext(request(settings(), remove=("c",)), seen, {}))
    (directory / "plan.json").write_text(encode_plan(plan))
    return RecordedNodes(state / "operations", state)


SCALE = name_operation("scale", 100)
COPY = f"{LIVE}.before-{name_operation('restore', 200)}"
FORMER = RecordedNode("c", SCALE, "10.0.0.3", machine="m", directories=(LIVE,), cluster_id="c1")


@pytest.mark.parametrize(("days", "is_reported"), [(29, False), (31, True)])
def test_copy_on_a_member_is_reported_after_keep_also_behind_a_link(days: int, *, is_reported: bool) -> None:
    path = f"/data/etcd.before-{name_operation('restore', days)}"
    kept = {path: 1, "/data/etcd.before-my-own": 1}
    node = replace(etcd_node("b"), kept=kept, directories={LIVE: DirectoryState("/data/etcd")})
    found = [
        each for each in collect_findings(build_case("abc", observe(nodes={"b": node}))) if each.id == "kept-data"
    ]
    assert [(each.evidence, str(each.advice)) for each in found] == [(f"b:{path}", "quorate tidy demo")] * is_reported


def test_removed_node_is_found_in_the_records_after_keep(tmp_path: Path) -> None:
    records, case = record_removal(tmp_path, SCALE, observe()), build_case("ab", observe("ab"))
    assert records.list_overdue("demo", 101 * DAY_S, NOW) == records.list_overdue("other", DAY_S, NOW) == ()
    (former,) = (each for each in records.list_overdue("demo", 30 * DAY_S, NOW) if has_left(each, case))
    assert (former.name, former.host, former.directories) == ("c", "10.0.0.3", (LIVE,))
    assert not has_left(former, build_case("ab", observe("abc")))  # somebody has added it again by hand


def test_node_that_was_silent_at_its_removal_is_remembered_until_a_person_accepts_it(tmp_path: Path) -> None:
    records = record_removal(tmp_path, SCALE, observe(down="c", nodes={"c": NO_ANSWER}))
    top = {"state_dir": str(tmp_path), "stores": {"here": {"directory": str(tmp_path / "store")}}}
    (tmp_path / "quorate.yaml").write_text(format_inventory(top, members=[entry("a"), entry("b")], keep="1s"))
    assert RecordedNode("c", SCALE) in records.list_overdue("demo", DAY_S, NOW)
    accepted = accept_regressions(load_settings(tmp_path / "quorate.yaml"), SCALE)
    assert accepted == ["the former node c may still have a copy of the database"]
    assert [each.name for each in records.list_overdue("demo", DAY_S, NOW)] == ["a", "b"]
    with pytest.raises(BadInput):
        accept_regressions(load_settings(tmp_path / "quorate.yaml"), SCALE)


@pytest.mark.parametrize(
    ("machine", "cluster_id", "is_running", "paths"),
    [
        ("m", "c1", False, (COPY, f"{LIVE}/member")),
        ("m", "ff", False, (COPY,)),
        ("m", "", False, None),
        ("m", "c1", True, None),
        ("new", "c1", False, ()),
    ],
    ids=["our data", "it has joined another cluster", "no log", "etcd runs", "installed again"],
)
def test_data_directory_of_a_former_node_is_offered_for_removal_only_if_it_is_ours_and_idle(
    machine: str, cluster_id: str, *, is_running: bool, paths: tuple[str, ...] | None
) -> None:
    node = NodeState(machine=machine, paths=DATABASE_PATHS, kept={COPY: 1})
    found = decide_old_paths(FORMER, node, data_cluster_id=cluster_id, own_ids=(), is_running=is_running)
    assert (None if isinstance(found, NoAnswer) else found) == paths


def test_finding_about_a_former_node_has_the_command_that_ends_it() -> None:
    case = build_case("ab", observe("ab"))
    *_, script = shlex.split(str(build_former_node_finding(case, FORMER, ("/my data/member",)).advice))
    assert shlex.split(*shlex.split(script)) == ["rm", "-rf", "--", "/my data/member"]
    assert build_former_node_finding(case, FORMER, NO_ANSWER).advice.format_command() == f"quorate accept {SCALE}"
    after_the_backup = replace(FORMER, operation=name_operation("scale", 0))
    assert build_former_node_finding(case, after_the_backup, (COPY,)).advice.format_command() == "quorate backup demo"
