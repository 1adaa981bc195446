"""What is restored: which member, how its data is had, and what taking it leaves behind."""

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cluster.data_source import (
    BARE,
    REPLAY,
    STREAM,
    MemberSource,
    describe_member_losses,
    find_member_source,
    find_newer_members,
)
from quorate.cluster.state import ClusterState
from quorate.common.converge import Wait
from quorate.common.errors import BadInput, CommandFailed, NoAnswer, Refusal
from quorate.engine.approved_plan import Step
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.etcd.database.wal import LogPosition
from quorate.inventory.models import Cluster
from quorate.inventory.stores import Store
from quorate.node.facts.probe import DirectoryState, NodeState, PathState, UnitState
from quorate.node.programs.temporary_etcd import DataReplay, list_client_tls_flags
from quorate.restore import runbook
from quorate.restore.gates import list_restore_gates
from quorate.restore.runbook import MEMBER_SNAPSHOT_STEPS, RESTORE_STEPS, order_restore_steps
from tests.support.cluster.demo_cluster import LIVE, etcd_status, inventory
from tests.support.demo_plans import TEMPORARY_ETCD, plan, plan_from_member
from tests.support.state_changes import build_state, change_state

DB = PathState("regular file", "etcd:etcd", "600", "1", 4096)
UNIT = UnitState("etcd.service", "loaded", "inactive", user="etcd", argv=("/usr/local/bin/etcd", "--cert-file=/c"))
HERE = LogPosition("c1", "a1", term=5, index=950, commit=948)


def node(**changes: object) -> NodeState:
    base = NodeState(
        paths={f"{LIVE}/member/snap/db": DB},
        units={"etcd.service": UNIT},
        tools={"/usr/local/bin/etcdutl": "3.6.14"},
    )
    return replace(base, **changes)  # type: ignore[arg-type]


def seen(**changes: object) -> ClusterState:
    silent = NoAnswer("connection refused")
    base = build_state(
        nodes={"a": node(), "b": node(), "c": silent},
        etcd=dict.fromkeys("abc", silent),
        disks={"a": HERE, "b": HERE},
    )
    return change_state(base, **changes)  # type: ignore[arg-type]


@pytest.fixture
def settings(tmp_path: Path) -> Cluster:
    return inventory(tmp_path).clusters["demo"]


def test_answering_member_is_streamed(settings: Cluster) -> None:
    source, holdings = find_member_source(
        "a", "demo", settings, seen(etcd={"a": etcd_status(leader="", revision=77)})
    )
    assert (source, holdings.revision, holdings.version) == (MemberSource("a", STREAM), 77, "3.6.14")


def test_stopped_member_is_replayed_with_its_own_program(settings: Cluster) -> None:
    source, holdings = find_member_source("a", "demo", settings, seen())
    assert source.how == REPLAY
    assert source.scratch
    assert (source.scratch.binary, source.scratch.user, source.scratch.tls) == (
        "/usr/local/bin/etcd",
        "etcd",
        ("--cert-file=/c",),
    )
    assert (holdings.cluster_id, holdings.revision, holdings.version) == ("c1", 0, "3.6.14")


@pytest.mark.parametrize(
    ("name", "changes", "message"),
    [
        ("x", {}, "demo has no member 'x'; members: a, b, c"),
        ("c", {}, "the node of c cannot be inspected: connection refused"),
        (
            "a",
            {"nodes": {"a": node(units={"etcd.service": replace(UNIT, pid=7)})}, "reads": {"b": 9}},
            "stop it first",
        ),
        ("a", {"nodes": {"a": node(paths={})}}, f"no database in {LIVE}"),
        ("a", {"nodes": {"a": node(units={"etcd.service": replace(UNIT, argv=())})}}, "has no etcd program"),
    ],
)
def test_unusable_member_source_is_refused_with_reason(
    name: str, changes: dict[str, object], message: str, settings: Cluster
) -> None:
    with pytest.raises(BadInput) as caught:
        find_member_source(name, "demo", settings, seen(**changes))
    assert message in str(caught.value)


@pytest.mark.parametrize(
    ("disks", "why"),
    [
        ({}, "not found"),
        ({"a": LogPosition()}, "it is not a write-ahead log of etcd"),
        ({"a": NoAnswer("no such file")}, "no such file"),
    ],
)
def test_member_source_without_log_closes_gate(disks: dict[str, object], why: str, settings: Cluster) -> None:
    there = seen(disks=disks)
    source, holdings = find_member_source("a", "demo", settings, there)
    gates = {gate.id: gate for gate in list_restore_gates(settings, there, holdings)}
    assert (source.how, holdings.cluster_id, "lineage" in gates) == (BARE, "", False)
    assert f"log of a cannot be read ({why})" in gates["wal-not-replayed"].evidence
    assert gates["wal-not-replayed"].overridable
    assert any(
        "writes that only the log of a had" in loss for loss in describe_member_losses(source, holdings, there)
    )
    sound = find_member_source("a", "demo", settings, seen())[1]
    assert "wal-not-replayed" not in {gate.id for gate in list_restore_gates(settings, seen(), sound)}


def test_member_source_with_shorter_log_closes_gate() -> None:
    ahead = seen(disks={"a": HERE, "b": replace(HERE, term=6, index=3)})
    assert find_newer_members("a", ahead) == (
        "b has entries up to index 3 of term 6, a has entries up to index 950 of term 5"
    )
    assert find_newer_members("b", ahead) == find_newer_members("a", seen()) == ""


def test_member_source_losses_name_uncommitted_entries_and_silent_members(settings: Cluster) -> None:
    source, holdings = find_member_source("a", "demo", settings, seen())
    losses = " ".join(describe_member_losses(source, holdings, seen()))
    assert "the last 2 entries of the log of a (index 949 to 950), which may hold writes" in losses
    assert "writes that only c may have" in losses
    one = " ".join(describe_member_losses(source, holdings, seen(disks={"a": replace(HERE, commit=949)})))
    assert "the last entry of the log of a (index 950), which may hold writes" in one


def keys(steps: tuple[Step, ...]) -> list[str]:
    return [step.key for step in steps]


def test_member_snapshot_is_taken_after_api_servers_stop() -> None:
    order = keys(plan_from_member().chosen.steps)
    assert order[:7] == ["claim", "bar", "fence-api", "replay", "take", "forget", "stage"]
    assert keys(plan_from_member(STREAM).chosen.steps)[:5] == ["claim", "bar", "fence-api", "take", "stage"]
    assert sorted(order) == sorted(keys((*RESTORE_STEPS, *MEMBER_SNAPSHOT_STEPS)))
    assert order_restore_steps(RESTORE_STEPS, None) == RESTORE_STEPS


def test_replay_runs_only_on_source_member() -> None:
    whole = plan_from_member()
    assert [task.share.member for task in whole.build_step_inputs(MEMBER_SNAPSHOT_STEPS[0], 1, "ann")] == ["a"]  # type: ignore[union-attr]
    assert plan().chosen.digest() != whole.chosen.digest()


@pytest.mark.parametrize(("gib", "least_s"), [(1, 900), (20, 6000)])
def test_replay_timeout_grows_with_database_size(gib: int, least_s: float, settings: Cluster) -> None:
    """And systemd, which would end a start after 90 s, sets no limit."""
    large = node(paths={f"{LIVE}/member/snap/db": replace(DB, size_bytes=gib * 2**30)})
    whole = seen(nodes={"a": large, "b": large, "c": NoAnswer("connection refused")})
    request = OperationRequest("op", "demo", settings, Store(directory="/s"), "ann", RestoreOptions(from_member="a"))
    steps = {step.key: step for step in runbook.plan_restore(request, whole).chosen.steps}
    assert steps["replay"].patience_s == least_s
    (run,) = DATA_REPLAY.start(here(STOPPED, LIVE, COPY), 0)  # type: ignore[misc]
    assert "--property=TimeoutStartSec=infinity" in run.argv


DATA_REPLAY = DataReplay(TEMPORARY_ETCD, "op")
COPY, PART = DATA_REPLAY.copy, DATA_REPLAY.part
STOPPED = {"etcd.service": UNIT}


def scratch(state: str) -> dict[str, UnitState]:
    return {**STOPPED, DATA_REPLAY.unit: UnitState(DATA_REPLAY.unit, "loaded", state, pid=int(state == "active"))}


def here(units: dict[str, UnitState], *paths: str, ports: tuple[int, ...] = ()) -> NodeState:
    return NodeState(paths=dict.fromkeys(paths, DB), units=units, listening=frozenset(ports))


def test_replay_copies_data_then_starts_temporary_etcd() -> None:
    first = DATA_REPLAY.start(here(STOPPED, LIVE), 0)
    assert isinstance(first, tuple)
    assert [act.argv[0] for act in first] == ["rm", "sh", "mkdir", "chown", "cp", "mv"]
    (run,) = DATA_REPLAY.start(here(STOPPED, LIVE, COPY), 0)  # type: ignore[misc]
    assert run.argv[0] == "systemd-run"
    assert {"--force-new-cluster", f"--property=WorkingDirectory={COPY}"} <= set(run.argv)
    assert isinstance(DATA_REPLAY.start(here(scratch("activating"), LIVE, COPY), 0), Wait)
    assert DATA_REPLAY.start(here(scratch("active"), LIVE, COPY, ports=(12379,)), 0) == ()


def test_replay_without_log_restores_database_by_tool() -> None:
    bare = DataReplay(TEMPORARY_ETCD, "op", "/t/etcdutl")
    acts = bare.start(here(STOPPED, LIVE), 0)
    assert isinstance(acts, tuple)
    assert [act.argv[0] for act in acts] == ["rm", "sh", "/t/etcdutl", "chown", "sh", "mv"]
    assert acts[2].argv[3:5] == (f"{LIVE}/member/snap/db", "--skip-hash-check")
    assert bare.start(here(STOPPED, LIVE, COPY), 0) == DATA_REPLAY.start(here(STOPPED, LIVE, COPY), 0)


@pytest.mark.parametrize(
    ("lines", "is_damage"),
    [
        ("panic: assertion failed: Page expected to be: 2, but self identifies as 0", True),
        ("unexpected fault address 0x7f0000001000", True),
        ('{"level":"fatal","msg":"discovery failed","error":"listen tcp: address already in use"}', False),
        ('{"level":"panic","msg":"failed to recover v3 backend","error":"no space left on device"}', False),
        ("", False),
    ],
)
def test_failed_replay_is_damage_only_if_etcd_says_so(lines: str, is_damage: bool) -> None:
    assert bool(DATA_REPLAY.explain_failure("a", lines)) is is_damage


def test_replay_copies_separate_wal_directory() -> None:
    apart = DataReplay(replace(TEMPORARY_ETCD, wal_dir="/wal"), "op")
    acts = apart.start(here(STOPPED, LIVE), 0)
    assert ("cp", "-aL", "--reflink=auto", "/wal", f"{PART}/member/wal") in [act.argv for act in acts]  # type: ignore[union-attr]


def test_replay_copies_linked_wal_directory(tmp_path: Path) -> None:
    """By a real shell: `cp -a` alone would copy the link, and etcd would then write into the member's own log."""
    fast, live = tmp_path / "fast", tmp_path / "etcd"
    (live / "member" / "snap").mkdir(parents=True)
    fast.mkdir()
    (fast / "0.wal").write_text("the log")
    (live / "member" / "wal").symlink_to(fast)
    acts = DataReplay(replace(TEMPORARY_ETCD, data_dir=str(live)), "op").start(here(STOPPED, str(live)), 0)
    assert not isinstance(acts, Wait)
    for act in acts:
        subprocess.run(act.argv, check=True, timeout=20)
    copied = tmp_path / "etcd.quorate-op-copy" / "member" / "wal"
    assert (copied.is_symlink(), (copied / "0.wal").read_text()) == (False, "the log")


@pytest.mark.parametrize(
    ("where", "copy"),
    [
        (None, f"{LIVE}.quorate-op-copy"),
        (DirectoryState(LIVE), f"{LIVE}.quorate-op-copy"),
        (DirectoryState("/disk/etcd"), "/disk/etcd.quorate-op-copy"),
        (DirectoryState(LIVE, mounted=True), f"{LIVE}/member.quorate-op-copy"),
    ],
)
def test_replay_copy_is_on_same_filesystem_as_data(
    where: DirectoryState | None, copy: str, settings: Cluster
) -> None:
    on_node = node(directories={LIVE: where} if where else {})
    source, _ = find_member_source("a", "demo", settings, seen(nodes={"a": on_node}))
    assert source.scratch
    assert source.scratch.copy("op") == copy


def test_replay_refuses_data_of_running_member() -> None:
    with pytest.raises(Refusal, match="runs by now, so its data cannot be copied"):
        DATA_REPLAY.start(here({"etcd.service": replace(UNIT, state="active", pid=7)}, LIVE), 0)


def test_failed_temporary_etcd_fails_replay() -> None:
    with pytest.raises(CommandFailed, match="does not run on a copy"):
        DATA_REPLAY.start(here(scratch("failed"), LIVE, COPY), 0)


@pytest.mark.parametrize(
    ("units", "paths", "verbs"),
    [
        (STOPPED, (), []),
        (STOPPED, (PART,), ["rm"]),
        (scratch("active"), (COPY,), ["systemctl", "rm"]),
        (scratch("failed"), (COPY, PART), ["systemctl", "rm"]),
    ],
)
def test_replay_leftovers_are_removed(units: dict[str, UnitState], paths: tuple[str, ...], verbs: list[str]) -> None:
    acts = DATA_REPLAY.forget(here(units, LIVE, *paths), 0)
    assert [act.argv[0] for act in acts] == verbs  # type: ignore[union-attr]
    assert all(LIVE not in act.argv for act in acts)  # type: ignore[union-attr]


def test_client_certificate_is_found_in_flags_and_config_file() -> None:
    assert list_client_tls_flags({"client-transport-security.cert-file": "/c", "name": "a"}) == ("--cert-file=/c",)
    assert list_client_tls_flags({"trusted-ca-file": "/ca"}) == ()
