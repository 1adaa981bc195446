"""A member that serves from deleted files is named before its next restart loses them, and can be replaced."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cluster.late_answers import is_quorum_doubtful, list_doubtful_members
from quorate.cluster.lost_data import is_data_deleted
from quorate.common.errors import NoAnswer
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.member_data import diagnose_deleted_data
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.facts.processes import PodManifest
from quorate.restore.gates import RestoreCase, check_quorum_lost
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.cluster_states import HEALTHY, node_with_etcd
from tests.support.cluster.demo_cluster import LIVE, inventory


def running_on(data_dir: str, *, data: bool) -> NodeState:
    seen = node_with_etcd(data=data)
    return replace(
        seen, units={name: replace(unit, merged_flags={"data-dir": data_dir}) for name, unit in seen.units.items()}
    )


def pod_without_data(host_path: str, state: str = "active") -> NodeState:
    argv = ("etcd", "--data-dir=/data")
    pod = PodManifest("/manifests/etcd.yaml", "etcd", "etcd", argv, (("/data", host_path),))
    return NodeState(units={"etcd.service": UnitState(pod.path, "loaded", state, argv=argv, manifest=pod)})


@pytest.mark.parametrize(
    ("seen", "deleted"),
    [
        (running_on(LIVE, data=False), True),
        (running_on(LIVE, data=True), False),
        (running_on("/elsewhere", data=False), False),  # the inventory is wrong, and the data is well
        (node_with_etcd(data=False), False),  # nothing tells where its data is
        (node_with_etcd("inactive", data=False), False),
        (running_on(f"{LIVE}/", data=False), True),
        (pod_without_data(LIVE), True),
        (pod_without_data(LIVE, "activating"), False),
        (pod_without_data("/elsewhere"), False),
        (None, False),
    ],
)
def test_deleted_data_is_detected_only_for_running_etcd(
    seen: NodeState | None, deleted: bool, tmp_path: Path
) -> None:
    assert is_data_deleted(inventory(tmp_path).clusters["demo"], seen) is deleted


@pytest.mark.parametrize(
    ("deleted", "following"),
    [
        ("c", ["quorate replace-member demo c"]),
        ("bc", ["quorate restore demo --from-member a"] * 2),
        ("abc", ["quorate restore demo --from-member a"] * 3),
    ],
)
def test_member_with_deleted_data_is_replaced_unless_quorum_needs_it(
    deleted: str, following: list[str], tmp_path: Path
) -> None:
    nodes: dict[str, NodeState | NoAnswer] = {name: running_on(LIVE, data=name not in deleted) for name in "abc"}
    settings, seen = inventory(tmp_path).clusters["demo"], replace(HEALTHY, nodes=nodes)
    assert [
        str(each.advice) for each in diagnose_deleted_data(DiagnosisContext("demo", settings, seen, BACKUP_TIME))
    ] == following
    assert (check_quorum_lost(RestoreCase(settings, seen, manifest())) == "") is (len(deleted) > 1)


def test_members_of_healthy_cluster_are_not_asked_again(tmp_path: Path) -> None:
    settings, seen = (
        inventory(tmp_path).clusters["demo"],
        replace(HEALTHY, nodes=dict.fromkeys("abc", node_with_etcd())),
    )
    assert (list_doubtful_members(settings, seen), is_quorum_doubtful(settings, seen)) == ((), False)


@pytest.mark.parametrize(
    ("silent", "state", "late", "doubtful"),
    [
        ("bc", "failed", False, True),
        ("c", "failed", False, False),
        ("bc", "failed", True, False),
        ("bc", "active", False, False),
    ],
)
def test_read_is_doubted_only_if_members_and_nodes_show_lost_majority(
    silent: str, state: str, late: bool, doubtful: bool, tmp_path: Path
) -> None:
    nodes = {**HEALTHY.nodes, **dict.fromkeys(silent, node_with_etcd(state))}
    seen = replace(
        HEALTHY, nodes=nodes, etcd={**HEALTHY.etcd, **dict.fromkeys(silent, NoAnswer("silent", late=late))}
    )
    assert is_quorum_doubtful(inventory(tmp_path).clusters["demo"], seen) is doubtful
