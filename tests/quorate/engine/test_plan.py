import base64
import json
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.backup.catalogue import SnapshotSource
from quorate.cluster.state import ClusterState, Lineage
from quorate.common.digest_fields import Coverage, read_digest_fields
from quorate.common.errors import NoAnswer
from quorate.engine.approved_plan import NodePlan, Step
from quorate.engine.operation_records import encode_plan, get_type_adapter
from quorate.engine.plan import Gate, HoldChoice, Plan, split_gates
from quorate.engine.step_input import ClusterStepInput
from quorate.etcd.consistency_checks import can_bump_revision, compute_revision_bump, find_wrong_revision
from quorate.etcd.members import compute_cluster_id, compute_member_id
from quorate.node.facts.probe import DirectoryState, NodeState, PathState, UnitState, parse_probe_output
from quorate.restore.canary_writes import (
    PUTS_MAX,
    PUTS_PER_S,
    UNHEARD_REVISIONS,
    UNKNOWN_REVISIONS,
    WRITTEN_REVISIONS,
    compute_revision_mark,
    find_overtaken_mark,
)
from quorate.restore.key_listing_step import keep_approved_listing
from quorate.restore.runbook import RESTORE_STEPS, plan_restore
from tests.support.backup.manifests import manifest
from tests.support.cluster.demo_cluster import LIVE, etcd_status
from tests.support.cluster.stopped_clusters import CLUSTER_DOWN, ONE_MEMBER_LEFT, RESTORABLE_NODE
from tests.support.demo_plans import plan as small_plan
from tests.support.restore.restore_request import restore_request
from tests.support.state_changes import change_state

# A version of its own minor that cannot bump, so that no other gate is shut.
OLD = change_state(
    CLUSTER_DOWN,
    nodes=dict.fromkeys("abc", replace(RESTORABLE_NODE, tools={"/usr/local/bin/etcdutl": "3.5.9"})),
    manifests=(manifest().model_copy(update={"source": SnapshotSource(name="a", id="1", version="3.5.9")}),),
)


def test_plans_of_unchanged_cluster_have_same_digest(tmp_path: Path) -> None:
    first = plan_restore(restore_request(tmp_path), CLUSTER_DOWN)
    later = plan_restore(restore_request(tmp_path, operation="restore-2"), replace(CLUSTER_DOWN, reads={}))
    assert first.chosen.digest() == later.chosen.digest()
    assert first.token != later.token


def test_different_choices_change_plan_digest(tmp_path: Path) -> None:
    first = plan_restore(restore_request(tmp_path), CLUSTER_DOWN).chosen.digest()
    others = (
        plan_restore(restore_request(tmp_path, overrides=("impostor",)), CLUSTER_DOWN),
        plan_restore(restore_request(tmp_path), change_state(CLUSTER_DOWN, manifests=(manifest(42),))),
        plan_restore(
            restore_request(tmp_path),
            replace(CLUSTER_DOWN, etcd=CLUSTER_DOWN.etcd | {"a": etcd_status("1", leader="")}),
        ),
    )
    assert len({first, *(other.chosen.digest() for other in others)}) == 4


def test_plan_keeps_digest_through_serialization() -> None:
    whole = small_plan()
    assert get_type_adapter(Plan).validate_json(encode_plan(whole)).chosen.digest() == whole.chosen.digest()


def list_added_fields(kind: type) -> list[str]:
    return [name for name, each in read_digest_fields(kind).items() if each.coverage is Coverage.UNLESS_DEFAULT]


def test_older_plan_without_new_fields_keeps_digest() -> None:
    whole = small_plan()
    steps = tuple(replace(step, admits=False, keeps=False, may_skip=False, member="") for step in RESTORE_STEPS)
    old = replace(whole, chosen=replace(whole.chosen, steps=steps))
    data = json.loads(encode_plan(old))
    for step in data["chosen"]["steps"]:
        for name in list_added_fields(Step):
            del step[name]
    for share in data["chosen"]["shares"]:
        for name in list_added_fields(NodePlan):
            del share[name]
    assert (
        get_type_adapter(Plan).validate_python(data).chosen.digest() == old.chosen.digest() != whole.chosen.digest()
    )


@pytest.mark.parametrize(
    ("flags", "ports"),
    [
        (("--listen-client-urls=https://0.0.0.0:2379,http://127.0.0.1:4001",), (11, 2379, 4001)),
        (("--listen-client-urls=https://[::]:11", "--listen-client-http-urls=http://0.0.0.0:8080"), (11, 8080)),
        ((), (11,)),
    ],
)
def test_client_firewall_covers_all_client_ports_of_etcd(
    flags: tuple[str, ...], ports: tuple[int, ...], tmp_path: Path
) -> None:
    told = UnitState("etcd.service", "loaded", argv=("/usr/bin/etcd", f"--data-dir={LIVE}", *flags))
    seen = replace(CLUSTER_DOWN, nodes=dict.fromkeys("abc", replace(RESTORABLE_NODE, units={"etcd.service": told})))
    chosen = plan_restore(restore_request(tmp_path), seen).chosen
    assert {share.clients.ports for share in chosen.shares} == {ports}


@pytest.mark.parametrize("source", ["environment", "config file"])
def test_client_firewall_covers_ports_set_outside_command_line(source: str, tmp_path: Path) -> None:
    urls = "https://0.0.0.0:2379,http://127.0.0.1:4001"
    file = base64.b64encode(f"listen-client-urls: {urls}\n".encode()).decode()
    rows = {
        "environment": f"argv\t7\tetcd\nenv\t7\tETCD_LISTEN_CLIENT_URLS={urls}\n",
        "config file": f"argv\t7\tetcd\x1f--config-file=/e.yaml\nconfig\t7\t{file}\n",
    }
    units = parse_probe_output(
        f"Id=etcd.service\nLoadState=loaded\nActiveState=active\nMainPID=7\n{rows[source]}"
    ).units
    seen = replace(CLUSTER_DOWN, nodes=dict.fromkeys("abc", replace(RESTORABLE_NODE, units=units)))
    chosen = plan_restore(restore_request(tmp_path), seen).chosen
    assert {share.clients.ports for share in chosen.shares} == {(11, 2379, 4001)}


def test_override_opens_only_named_gate(tmp_path: Path) -> None:
    healthy = replace(CLUSTER_DOWN, reads={"a": 41}, etcd=CLUSTER_DOWN.etcd | {"a": NoAnswer("x")})
    assert [gate.id for gate in plan_restore(restore_request(tmp_path), healthy).refusals] == ["quorum-healthy"]
    opened = plan_restore(restore_request(tmp_path, overrides=("quorum-healthy",)), healthy)
    assert (opened.refusals, [gate.id for gate in opened.overridden]) == ((), ["quorum-healthy"])


def test_keys_are_listed_before_the_stop_only_with_a_quorum_and_either_plan_stays_approved(tmp_path: Path) -> None:
    request = restore_request(tmp_path, overrides=("quorum-healthy",))
    down, up = plan_restore(request, CLUSTER_DOWN), plan_restore(request, replace(CLUSTER_DOWN, reads={"a": 41}))
    assert ["list" in {step.key for step in each.chosen.steps} for each in (down, up)] == [False, True]
    for approved, current in ((down, up), (up, down)):
        continued = keep_approved_listing(approved, current)
        assert (continued.chosen.digest(), continued.had_quorum) == (approved.chosen.digest(), current.had_quorum)
        (task,) = continued.build_step_inputs(continued.get_step("differ"), 1, "ann")
        assert isinstance(task, ClusterStepInput)
        assert not task.saves_keys
    shorter = replace(up, chosen=replace(up.chosen, steps=up.chosen.steps[1:]))
    assert keep_approved_listing(down, shorter) == shorter


DISK = "/mnt/etcd"


def share_of(tmp_path: Path, **seen: object) -> NodePlan:
    on_node: NodeState = replace(RESTORABLE_NODE, **seen)  # type: ignore[arg-type]
    return plan_restore(
        restore_request(tmp_path), replace(CLUSTER_DOWN, nodes=dict.fromkeys("abc", on_node))
    ).chosen.shares[0]


def path(owner: str, mode: str) -> PathState:
    return PathState("directory", owner, mode, "1", 0)


class TestDataDirectories:
    def test_planned_owner_and_mode_follow_data_directory(self, tmp_path: Path) -> None:
        lies = share_of(tmp_path, directories={LIVE: DirectoryState(LIVE)}, paths={LIVE: path("store:disk", "2750")})
        assert (lies.data_dir, lies.owner, lies.mode, lies.mounted) == (LIVE, "store:disk", "2750", False)

    def test_linked_data_directory_is_swapped_at_its_target(self, tmp_path: Path) -> None:
        link = PathState("symbolic link", "root:root", "777", "1", 9)
        paths = {LIVE: link, DISK: path("store:disk", "700")}
        lies = share_of(tmp_path, directories={LIVE: DirectoryState(DISK)}, paths=paths)
        assert (lies.owner, lies.mode) == ("store:disk", "700")
        assert lies.get_data_dir("op").kept == f"{DISK}.before-op"

    def test_mounted_data_directory_is_swapped_at_member_level(self, tmp_path: Path) -> None:
        paths = {LIVE: path("root:root", "755"), f"{LIVE}/member": path("store:disk", "750")}
        lies = share_of(tmp_path, directories={LIVE: DirectoryState(LIVE, mounted=True)}, paths=paths)
        assert (lies.owner, lies.mode) == ("store:disk", "750")
        assert lies.get_data_dir("op").staged == f"{LIVE}/member.quorate-op-g1"

    def test_linked_wal_directory_is_resolved(self, tmp_path: Path) -> None:
        settings = restore_request(tmp_path).settings
        etcd = settings.etcd.model_copy(update={"wal_dir": "/log"})
        lies = replace(
            RESTORABLE_NODE,
            spaces={LIVE: 10**12, "/log": 10**12},
            directories={LIVE: DirectoryState(LIVE), "/log": DirectoryState("/fast/log")},
            paths={LIVE: path("etcd:etcd", "700"), "/fast/log": path("etcd:etcd", "750")},
        )
        asked = restore_request(tmp_path, settings=settings.model_copy(update={"etcd": etcd}))
        share = plan_restore(asked, replace(CLUSTER_DOWN, nodes=dict.fromkeys("abc", lies))).chosen.shares[0]
        assert (share.wal_dir, share.wal_owner, share.wal_mode) == ("/fast/log", "etcd:etcd", "750")
        assert [each.live for each in share.get_data_dir("op").swapped] == ["/fast/log", LIVE]

    def test_empty_mount_point_determines_owner(self, tmp_path: Path) -> None:
        paths = {LIVE: path("store:disk", "755")}
        lies = share_of(tmp_path, directories={LIVE: DirectoryState(LIVE, mounted=True)}, paths=paths)
        assert (lies.owner, lies.mode) == ("store:disk", "700")

    def test_owner_of_missing_data_is_user_of_unit(self, tmp_path: Path) -> None:
        unit = UnitState("etcd.service", "loaded", user="store")
        lies = share_of(tmp_path, units={"etcd.service": unit}, directories={LIVE: DirectoryState(LIVE)})
        assert (lies.owner, lies.mode) == ("store:store", "700")


def test_gate_without_override_stays_closed(tmp_path: Path) -> None:
    away = replace(CLUSTER_DOWN, nodes={name: NoAnswer("no route") for name in "abc"})
    refused = plan_restore(restore_request(tmp_path, overrides=("majority-unreachable",)), away).refusals
    assert "majority-unreachable" in [gate.id for gate in refused]


class TestToolWithoutRevisionBump:
    def test_plan_with_old_tool_uses_canary_writes(self, tmp_path: Path) -> None:
        whole = plan_restore(restore_request(tmp_path), OLD)
        assert (whole.refusals, whole.chosen.bump, whole.mark) == ((), 0, 41 + UNKNOWN_REVISIONS)
        assert "100001 canary writes raise it above 41" in whole.losses[-1]
        verify = next(step for step in whole.chosen.steps if step.key == "verify")
        assert verify.patience_s > 2 * PUTS_MAX / PUTS_PER_S
        assert whole.mark > whole.high_water

    @pytest.mark.parametrize(
        ("seen", "unseen"),
        [
            (replace(OLD, etcd=ONE_MEMBER_LEFT), UNHEARD_REVISIONS),
            (replace(OLD, etcd=ONE_MEMBER_LEFT, reads={"a": 41}), WRITTEN_REVISIONS),
            (
                replace(OLD, etcd={**ONE_MEMBER_LEFT, "a": etcd_status("1", revision=30, leader="")}),
                UNKNOWN_REVISIONS,
            ),
            (OLD, UNKNOWN_REVISIONS),
        ],
    )
    def test_number_of_canary_writes_grows_with_uncertainty(self, seen: ClusterState, unseen: int) -> None:
        assert compute_revision_mark(seen) == 41 + unseen

    def test_plan_digest_ignores_target_of_canary_writes(self, tmp_path: Path) -> None:
        further = replace(OLD, etcd={**ONE_MEMBER_LEFT, "a": etcd_status("1", leader="", revision=77)})
        first, second = (
            plan_restore(restore_request(tmp_path), replace(OLD, etcd=ONE_MEMBER_LEFT)),
            plan_restore(restore_request(tmp_path), further),
        )
        assert (first.mark, second.mark) == (41 + UNHEARD_REVISIONS, 77 + UNHEARD_REVISIONS)
        assert first.chosen.digest() == second.chosen.digest()
        assert (
            first.chosen.digest()
            != plan_restore(restore_request(tmp_path), replace(CLUSTER_DOWN, etcd=ONE_MEMBER_LEFT)).chosen.digest()
        )

    def test_override_of_no_bump_plans_no_canary_writes(self, tmp_path: Path) -> None:
        far = replace(OLD, lineages=(Lineage("op", "c0", "c1", 150_000),))
        assert [gate.id for gate in plan_restore(restore_request(tmp_path), far).refusals] == ["no-bump"]
        opened = plan_restore(restore_request(tmp_path, overrides=("no-bump",)), far)
        assert (opened.refusals, opened.mark, opened.chosen.bump) == ((), 0, 0)
        assert "canary" not in " ".join(opened.losses)

    @pytest.mark.parametrize(("passed", "bumped", "floor"), [(0, 10**9, 10**9 + 41), (12_345, 0, 12_346), (0, 0, 41)])
    def test_first_write_exceeds_planned_revision_with_bump_or_canary(
        self, passed: int, bumped: int, floor: int
    ) -> None:
        step = next(step for step in RESTORE_STEPS if step.key == "verify")
        whole = replace(small_plan(), mark=passed, chosen=replace(small_plan().chosen, bump=bumped))
        (task,) = whole.build_step_inputs(step, 1, "ann")
        assert isinstance(task, ClusterStepInput)
        assert task.lowest_revision == floor
        assert find_wrong_revision(floor, floor) == ""
        assert find_wrong_revision(floor, floor - 1)

    @pytest.mark.parametrize(("now", "late"), [(0, False), (90_000, False), (90_001, True), (200_000, True)])
    def test_continued_writes_can_pass_canary_target(self, now: int, late: bool) -> None:
        assert bool(find_overtaken_mark(100_000, now)) is late


def test_restore_plan_without_control_plane_has_only_etcd_steps(tmp_path: Path) -> None:
    keys = [step.key for step in plan_restore(restore_request(tmp_path), CLUSTER_DOWN).chosen.steps]
    assert not [key for key in keys if key.endswith("-api")]


def test_start_of_restored_member_is_point_of_no_return() -> None:
    whole = small_plan()
    asked = {step.key: whole.list_hold_choices(step) for step in whole.chosen.steps}
    before = [step.key for step in RESTORE_STEPS[: [step.key for step in RESTORE_STEPS].index("start")]]
    assert all(asked[key] == () for key in before)
    assert all(HoldChoice.RETRY in asked[step.key] for step in RESTORE_STEPS if step.key not in before)


def at(key: str) -> Step:
    return next(step for step in RESTORE_STEPS if step.key == key)


def shut(plan: Plan, *, firewall: bool) -> Plan:
    """The same; node b has a firewall or none."""
    shares = tuple(
        replace(each, clients=replace(each.clients, firewall=firewall)) if each.member == "b" else each
        for each in plan.chosen.shares
    )
    return replace(plan, chosen=replace(plan.chosen, shares=shares))


class TestRollback:
    @pytest.mark.parametrize("step", RESTORE_STEPS, ids=lambda step: step.key)
    def test_rollback_is_offered_between_start_and_client_admission(self, step: Step) -> None:
        assert (HoldChoice.ROLLBACK in small_plan().list_hold_choices(step)) is (step.key in {"start", "verify"})

    def test_refused_rollback_names_writes_that_would_be_lost(self) -> None:
        assert "lose what was written since" in small_plan().explain_no_rollback(at("admit"))

    def test_rollback_is_not_offered_without_client_firewall(self) -> None:
        open_b = shut(small_plan(), firewall=False)
        assert open_b.list_hold_choices(at("start")) == (HoldChoice.RETRY, HoldChoice.ABORT)
        assert "b cannot block clients" in open_b.explain_no_rollback(at("start"))

    def test_rollback_undoes_steps_in_reverse_and_keeps_started_data(self) -> None:
        whole = small_plan()
        undone = [step.key for step in whole.list_steps_to_undo(whole.list_steps_through(at("verify")))]
        assert undone == ["start", "swap", "fence", "fence-api", "bar", "claim"]

    def test_undo_before_start_removes_staged_data(self) -> None:
        whole = small_plan()
        assert "stage" in [step.key for step in whole.list_steps_to_undo(whole.list_steps_through(at("swap")))]

    def test_older_plan_offers_no_rollback(self) -> None:
        whole = small_plan()
        steps = tuple(replace(step, admits=False, keeps=False) for step in RESTORE_STEPS)
        old = replace(whole, chosen=replace(whole.chosen, steps=steps))
        assert all(HoldChoice.ROLLBACK not in old.list_hold_choices(step) for step in steps)


@pytest.mark.parametrize("step", RESTORE_STEPS, ids=lambda step: step.key)
def test_only_independent_restore_steps_can_be_skipped(step: Step) -> None:
    """Each other is either needed by the next, or is the proof that it worked."""
    assert (HoldChoice.SKIP in small_plan().list_hold_choices(step)) is (step.key in {"kubelets", "differ"})


def test_step_can_be_skipped_only_after_point_of_no_return() -> None:
    whole = small_plan()
    steps = tuple(replace(step, may_skip=True) for step in RESTORE_STEPS)
    free = replace(whole, chosen=replace(whole.chosen, steps=steps))
    assert [HoldChoice.SKIP in free.list_hold_choices(step) for step in steps] == [
        bool(free.list_hold_choices(step)) for step in steps
    ]


def test_running_etcd_without_quorum_is_recorded_as_activating(tmp_path: Path) -> None:
    """Or an undo would wait for an etcd that was not ready before either."""
    runs = replace(RESTORABLE_NODE, units={"etcd.service": UnitState("etcd.service", "loaded", "active", pid=7)})
    seen = replace(CLUSTER_DOWN, nodes=dict.fromkeys("abc", runs))
    assert {each.etcd.before for each in plan_restore(restore_request(tmp_path), seen).chosen.shares} == {
        "activating"
    }
    served = replace(seen, reads={"a": 41})
    assert {each.etcd.before for each in plan_restore(restore_request(tmp_path), served).chosen.shares} == {"active"}


def test_every_step_that_changes_a_node_has_an_undo() -> None:
    changing = [
        step
        for step in RESTORE_STEPS
        if step.place == "node" and step.key not in {"admit", "kubelets", "unbar", "release"}
    ]
    assert all(step.undo for step in changing)


def test_planned_cluster_and_member_ids_equal_those_of_etcd() -> None:
    """Seen on etcd 3.5.30."""
    urls = [f"http://127.0.0.1:{port}" for port in (22380, 22382, 22384)]
    ids = [compute_member_id([url], "tok-orig") for url in urls]
    assert ids == ["2fde2a224670ce9a", "fabf9ac6b3d9890f", "204496080e481d58"]
    assert compute_cluster_id(ids) == "ed3a6274b1c95aae"


@given(st.integers(1, 2**40), st.integers(0, 2**41))
def test_planned_bump_exceeds_every_served_revision(snapshot: int, high_water: int) -> None:
    assert snapshot + compute_revision_bump(snapshot, high_water) > high_water
    assert compute_revision_bump(snapshot, high_water) >= 10**9


def test_continued_writes_do_not_change_planned_bump() -> None:
    """Seen on a control plane that was restored twice: an apiserver's leases alone voided every plan."""
    shown = {compute_revision_bump(100, high_water) for high_water in range(1_005_000_000, 1_005_100_000, 1000)}
    assert len(shown) == 1


def test_old_restore_tools_have_no_bump() -> None:
    versions = ("3.4.26", "3.4.27", "3.5.9", "3.5.10", "3.6.0", "3.7.1")
    assert [can_bump_revision(each) for each in versions] == [False, True, False, True, True, True]


def test_gate_that_closes_on_two_nodes_is_named_once():
    gates = (Gate("a", "x"), Gate("a", "y", overridable=False))
    assert split_gates(gates, ("a",)) == ((Gate("a", "x; y", overridable=False),), ())
