"""Where authentication is enabled: who logs in to what is staged, where, and why nobody can."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cluster.data_source import REPLAY, STAGED, MemberHoldings, find_member_source
from quorate.cluster.state import ClusterState
from quorate.common.errors import LoginRefused, NoAnswer
from quorate.engine.step_input import NodeStepInput
from quorate.etcd.database.wal import LogPosition
from quorate.inventory.machines import Auth
from quorate.inventory.models import Cluster
from quorate.node.data.data_directory import DataDir
from quorate.node.facts.probe import NodeState, PathState
from quorate.node.programs.temporary_etcd import TemporaryEtcd
from quorate.restore.environment_gates import choose_rehearsal_source
from quorate.restore.gates import list_restore_gates
from quorate.restore.runbook import REHEARSAL_STEPS, RESTORE_STEPS, plan_restore, select_restore_steps
from tests.support.backup.manifests import manifest
from tests.support.cluster.demo_cluster import LIVE, etcd_status, inventory
from tests.support.cluster.stopped_clusters import CLUSTER_DOWN, RESTORABLE_NODE, cluster_down_with
from tests.support.demo_plans import plan, plan_with_authentication
from tests.support.restore.restore_request import restore_request
from tests.support.state_changes import change_state

AUTH = Auth(user="root", password="file:/etc/quorate/root.password")
THEN = manifest().model_copy(update={"auth": True})
PROGRAMLESS = replace(RESTORABLE_NODE, units={})


def settings(root: Path, *, auth: Auth | None = None) -> Cluster:
    cluster = inventory(root).clusters["demo"]
    return cluster.model_copy(update={"etcd": cluster.etcd.model_copy(update={"auth": auth, "tls": None})})


def said(seen: ClusterState, cluster: Cluster) -> str:
    return "; ".join(gate.evidence for gate in list_restore_gates(cluster, seen, THEN) if gate.id == "auth-unproved")


def test_login_rehearsal_uses_first_node_with_etcd_program(tmp_path: Path) -> None:
    seen = replace(CLUSTER_DOWN, nodes={"a": NoAnswer("no route"), "b": PROGRAMLESS, "c": RESTORABLE_NODE})
    trial = choose_rehearsal_source(settings(tmp_path, auth=AUTH), seen, manifest())
    assert trial
    assert (trial.member, trial.how) == ("c", STAGED)
    assert trial.scratch
    assert trial.scratch.binary == "/usr/bin/etcd"


def test_login_rehearsal_is_skipped_without_authentication(tmp_path: Path) -> None:
    assert choose_rehearsal_source(settings(tmp_path), CLUSTER_DOWN, manifest()) is None
    assert choose_rehearsal_source(settings(tmp_path), CLUSTER_DOWN, THEN)
    assert choose_rehearsal_source(settings(tmp_path, auth=AUTH), CLUSTER_DOWN, MemberHoldings("a", "c1")) is None


@pytest.mark.parametrize(
    ("seen", "auth", "reason"),
    [
        (CLUSTER_DOWN, AUTH, ""),
        (CLUSTER_DOWN, None, "the inventory has no etcd.auth"),
        (replace(CLUSTER_DOWN, nodes=dict.fromkeys("abc", PROGRAMLESS)), AUTH, "no node has an etcd program"),
        (
            replace(
                CLUSTER_DOWN,
                etcd={**CLUSTER_DOWN.etcd, "b": NoAnswer("Status of b: user name is empty", LoginRefused.kind)},
            ),
            AUTH,
            "b refused the login, so it is unknown whether the cluster serves: Status of b: user name is empty",
        ),
    ],
)
def test_impossible_login_rehearsal_closes_gate_with_reason(
    seen: ClusterState, auth: Auth | None, reason: str, tmp_path: Path
) -> None:
    found = said(seen, settings(tmp_path, auth=auth))
    assert reason in found
    assert bool(reason) == bool(found)


@pytest.mark.parametrize(
    "etcd", [etcd_status(leader=""), NoAnswer("the login timed out", late=True)], ids=["answers", "needs a login"]
)
def test_running_survivor_is_stopped_and_replayed_if_it_needs_a_password(etcd, tmp_path: Path) -> None:
    database = PathState("regular file", "etcd:etcd", "600", "1", 4096)
    node = replace(RESTORABLE_NODE, paths={f"{LIVE}/member/snap/db": database})
    log = LogPosition(etcd_status().cluster_id, "a1", term=5, index=950, commit=950)
    seen = change_state(cluster_down_with(a=node), etcd={**CLUSTER_DOWN.etcd, "a": etcd}, disks={"a": log})
    cluster = settings(tmp_path, auth=AUTH)
    source, _ = find_member_source("a", "demo", cluster, seen)
    keys = [step.key for step in select_restore_steps(cluster, source)]
    assert (source.how, keys[keys.index("replay") - 1]) == (REPLAY, "stop-source")


def test_login_rehearsal_needs_disk_space_only_on_its_node(tmp_path: Path) -> None:
    cluster, node = settings(tmp_path, auth=AUTH), replace(RESTORABLE_NODE, spaces={LIVE: 210 << 20})
    seen = replace(CLUSTER_DOWN, nodes=dict.fromkeys("abc", node))
    big = manifest().model_copy(update={"size_bytes": 20 << 20})
    evidence = [gate.evidence for gate in list_restore_gates(cluster, seen, big) if gate.id == "no-space"]
    assert [each.count(" MiB free at ") for each in evidence] in ([1], [3])
    assert not evidence or "20 MiB more on a" in evidence[0]


def test_login_rehearsal_ends_before_cluster_is_stopped(tmp_path: Path) -> None:
    cluster = settings(tmp_path, auth=AUTH)
    trial = choose_rehearsal_source(cluster, CLUSTER_DOWN, manifest())
    keys = [step.key for step in select_restore_steps(cluster, trial=trial)]
    at = keys.index("compare")
    assert keys[at : at + 5] == ["compare", "rehearse", "log-in", "strike", "list"]


def test_login_rehearsal_runs_on_copy_of_staged_data() -> None:
    whole = plan_with_authentication()
    (task,) = whole.build_step_inputs(REHEARSAL_STEPS[0], 4, "ann")
    assert isinstance(task, NodeStepInput)
    replay = task.data_replay
    assert replay.scratch.source == f"{task.data_dir.staged}/member"
    assert f"--data-dir={replay.copy}" in replay.scratch.argv(task.operation)
    assert not replay.copy.startswith(task.data_dir.staged)


@pytest.mark.parametrize(
    ("data", "member", "log"),
    [
        (DataDir("/d", "op", "/q"), "/d.quorate-op-g1/member", ""),
        (DataDir("/d/member", "op", "/q", mounted=True), "/d/member.quorate-op-g1", ""),
        (DataDir("/d", "op", "/q", wal_dir="/w"), "/d.quorate-op-g1/member", "/w.quorate-op-g1"),
        (DataDir("/d", "op", "/q", wal_dir="/d/log"), "/d.quorate-op-g1/member", "/d.quorate-op-g1/log"),
    ],
)
def test_login_rehearsal_finds_staged_data_in_every_layout(data: DataDir, member: str, log: str) -> None:
    assert (data.member, data.log) == (member, log)


def test_plan_digest_ignores_unused_login_rehearsal() -> None:
    chosen = plan().chosen
    assert "rehearsal" not in chosen.dump_approved_fields()
    assert "user" not in chosen.dump_approved_fields()["shares"][0]["target"]
    assert chosen.steps == RESTORE_STEPS


def test_login_rehearsal_works_while_member_runs() -> None:
    scratch = TemporaryEtcd("etcd.service", "/usr/bin/etcd", "a", "etcd", LIVE, member=f"{LIVE}.quorate-op-g1/member")
    (task,) = plan_with_authentication().build_step_inputs(REHEARSAL_STEPS[0], 4, "ann")
    assert isinstance(task, NodeStepInput)
    assert replace(task.data_replay, scratch=scratch).start(NodeState(units=RESTORABLE_NODE.units), 0)


@pytest.mark.parametrize(("gib", "timeout_s"), [(1, 900), (20, 6000)])
def test_login_rehearsal_timeout_grows_with_snapshot_size(gib: int, timeout_s: float, tmp_path: Path) -> None:
    seen = change_state(CLUSTER_DOWN, manifests=(THEN.model_copy(update={"size_bytes": gib << 30}),))
    steps = plan_restore(restore_request(tmp_path, settings=settings(tmp_path, auth=AUTH)), seen).chosen.steps
    assert [step.patience_s for step in steps if step.key == "rehearse"] == [timeout_s]
