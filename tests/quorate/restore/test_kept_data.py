"""The way back after clients were let in: what an earlier restore has kept, restored as a member's own data is."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cluster.state import ClusterState, Lineage
from quorate.common.errors import BadInput, NoAnswer
from quorate.engine.plan import Plan
from quorate.etcd.database.wal import LogPosition
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import DirectoryState, NodeState, UnitState
from quorate.node.programs.temporary_etcd import DataReplay
from quorate.restore.gates import list_restore_gates
from quorate.restore.runbook import plan_restore
from quorate.restore.sources import KeptData, choose_kept_data, describe_kept_data_losses, find_kept_data
from tests.support.cluster.demo_cluster import LIVE, etcd_status, inventory
from tests.support.demo_plans import plan, plan_after_abort
from tests.support.restore.restore_request import restore_request
from tests.support.state_changes import build_state, change_state

OP = "restore-01M7ZK75000000000000000000"
KEPT = f"{LIVE}.before-{OP}"
UNIT = UnitState("etcd.service", "loaded", "active", pid=9, user="etcd", argv=("/usr/local/bin/etcd",))
NODE = NodeState(units={"etcd.service": UNIT}, kept={KEPT: 4096, f"{LIVE}.before-restore-other": 1})
SHORT, FAR = (
    LogPosition("c0", "a1", term=5, index=10, commit=10),
    LogPosition("c0", "b1", term=5, index=12, commit=12),
)


@pytest.fixture
def settings(tmp_path: Path) -> Cluster:
    return inventory(tmp_path).clusters["demo"]


def seen(**changes: object) -> ClusterState:
    base = build_state(
        nodes={"a": NODE, "b": NODE, "c": replace(NODE, kept={})},
        etcd=dict.fromkeys("abc", etcd_status(revision=1500)),
        disks={"a": SHORT, "b": FAR},
        lineages=(Lineage(OP, "c0", "c1", 1100),),
    )
    return change_state(base, **changes)  # type: ignore[arg-type]


def held(settings: Cluster, there: ClusterState, name: str = "") -> tuple[str, str]:
    source, holdings = choose_kept_data(OP, name, "demo", settings, there)
    return source.member, holdings.cluster_id


def test_kept_data_with_longest_log_is_chosen_by_default(settings: Cluster) -> None:
    assert held(settings, seen()) == ("b", "c0")
    assert held(settings, seen(), "a") == ("a", "c0")


@pytest.mark.parametrize(
    ("name", "changes", "message"),
    [
        ("c", {}, f"c has no data kept by {OP}; it is on a, b"),
        ("", {"nodes": dict.fromkeys("abc", replace(NODE, kept={})), "disks": {}}, f"no node has data of {OP}"),
        (
            "",
            {"disks": {"a": NoAnswer("no such file"), "b": LogPosition()}},
            "none of the kept write-ahead logs can be read",
        ),
        ("a", {"disks": {"b": FAR}}, "none of the kept write-ahead logs can be read"),
    ],
)
def test_restore_of_missing_kept_data_is_refused(
    name: str, changes: dict[str, object], message: str, settings: Cluster
) -> None:
    with pytest.raises(BadInput) as caught:
        choose_kept_data(OP, name, "demo", settings, seen(**changes))
    assert message in str(caught.value)
    assert caught.value.next == "quorate tidy demo"


def test_kept_data_passes_lineage_gate_without_record(settings: Cluster) -> None:
    """An operation that was aborted has left none."""
    there = seen(lineages=())
    _, holdings = choose_kept_data(OP, "b", "demo", settings, there)
    assert "lineage" not in {gate.id for gate in list_restore_gates(settings, there, holdings)}
    assert "lineage" in {gate.id for gate in list_restore_gates(settings, there, replace(holdings, operation=""))}


def test_kept_data_is_replayed_on_copy_beside_running_etcd(settings: Cluster) -> None:
    source, _ = choose_kept_data(OP, "b", "demo", settings, seen())
    assert source.scratch
    acts = DataReplay(source.scratch, "op").start(NODE, 0)
    copied = [act.argv[-2:] for act in acts if act.argv[0] == "cp"]  # type: ignore[union-attr]
    assert copied == [(f"{KEPT}/member", f"{LIVE}.quorate-op-copy.part/member")]


@pytest.mark.parametrize(
    ("wal_dir", "node", "found"),
    [
        ("", NODE, KeptData(f"{KEPT}/member", f"{KEPT}/member/wal", 4096)),
        (f"{LIVE}/log", NODE, KeptData(f"{KEPT}/member", f"{KEPT}/log", 4096)),
        ("/wal", NODE, KeptData(f"{KEPT}/member", f"/wal.before-{OP}", 4096)),
        (
            "/wal",
            NodeState(
                directories={LIVE: DirectoryState("/disk", mounted=True), "/wal": DirectoryState("/fast/wal")},
                kept={f"/disk/member.before-{OP}": 7},
            ),
            KeptData(f"/disk/member.before-{OP}", f"/fast/wal.before-{OP}", 7),
        ),
    ],
)
def test_kept_data_is_found_in_every_directory_layout(
    wal_dir: str, node: NodeState, found: KeptData, settings: Cluster
) -> None:
    whole = settings.model_copy(update={"etcd": settings.etcd.model_copy(update={"wal_dir": wal_dir or None})})
    assert find_kept_data(whole, node, OP) == found
    assert found.apart == ("" if found.wal == f"{found.member}/wal" else found.wal)


def test_restore_of_kept_data_loses_later_writes(settings: Cluster) -> None:
    source, _ = choose_kept_data(OP, "b", "demo", settings, seen())
    (loss,) = describe_kept_data_losses(source, seen())
    assert loss == (
        f"every write since {OP} admitted clients, at least 400 revisions: it started at 1100, the cluster is "
        "now at 1500"
    )
    (unknown,) = describe_kept_data_losses(source, seen(lineages=()))
    assert unknown == f"every write since {OP} admitted clients"


def test_hold_without_rollback_names_restore_of_kept_data() -> None:
    whole: Plan = plan(OP)
    step = next(each for each in whole.chosen.steps if each.key == "start-api")
    assert (
        f"`quorate plan restore demo --from-kept {OP}`; decide there whether to override its gate `claimed`"
        in whole.explain_no_rollback(step)
    )


def test_claims_of_aborted_operation_are_inherited_without_undo() -> None:
    whole = plan_after_abort()
    keys = [step.key for step in whole.chosen.steps]
    assert keys[:2] == ["inherit", "claim"]
    assert "inherit" not in [step.key for step in whole.list_steps_to_undo(whole.chosen.steps[:4])]
    assert whole.chosen.digest() != plan().chosen.digest()


@pytest.mark.parametrize(("gib", "timeout_s"), [(1, 900), (20, 6000)])
def test_replay_timeout_grows_with_size_of_kept_data(gib: int, timeout_s: float, tmp_path: Path) -> None:
    large = seen(nodes=dict.fromkeys("abc", replace(NODE, kept={KEPT: gib << 30})))
    steps = plan_restore(restore_request(tmp_path, from_kept=OP), large).chosen.steps
    assert [step.patience_s for step in steps if step.key == "replay"] == [timeout_s]
