"""When a restore starts one member first, in which order it works, and what its digest covers."""

from dataclasses import replace

import pytest

from quorate.cluster.data_source import IN_PLACE
from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer
from quorate.common.link import Link
from quorate.engine.operation_records import encode_plan
from quorate.engine.plan import HoldChoice, Plan
from quorate.etcd.database.wal import LogPosition
from quorate.node.data.data_directory import DataDir
from quorate.node.facts.probe import NodeState
from quorate.restore.adopt import ClaimRecord, NodeTraces, find_adoption_point
from quorate.restore.durations import RestoreVolume, is_link_the_limit
from quorate.restore.first_member import (
    can_start_one_member,
    describe_advanced_logs,
    is_single_member_safe,
    plan_first_member,
)
from quorate.restore.runbook import build_restore_context
from tests.support.cluster.demo_cluster import LIVE, etcd_status
from tests.support.node.data_directories import (
    DATA_DIR,
    DATA_DIR_WITH_WAL,
    OPERATION_HOME,
    existing_directories,
    machine_with,
    run_attempt,
)
from tests.support.restore.lost_quorum import DATABASE, POSITION, SILENCE, WHOLE, LostQuorum
from tests.support.state_changes import change_state

MIB = 1 << 20
MOUNTED = DataDir(f"{LIVE}/member", "op", OPERATION_HOME, mounted=True)
JOIN = ("add", "join", "swap", "start", "promote", "start-api", "unbar")


@pytest.fixture
def lost() -> LostQuorum:
    return LostQuorum()


@pytest.fixture
def plan(lost: LostQuorum) -> Plan:
    return lost.plan_one_first()


def change_node(state: ClusterState, name: str, **changes: object) -> ClusterState:
    return replace(state, nodes={**state.nodes, name: replace(state.reachable[name], **changes)})


def list_keys(plan: Plan) -> list[str]:
    return [step.key for step in plan.chosen.steps]


def list_nodes(plan: Plan, key: str) -> str:
    return "".join(each.member for each in plan.list_step_nodes(plan.get_step(key)))


class TestChoiceOfTheWay:
    def test_member_with_the_data_is_the_first(self, lost: LostQuorum) -> None:
        chosen = lost.plan_one_first(from_member="b").chosen
        assert (chosen.source.how, chosen.first_member.member) == (IN_PLACE, "b")
        assert [each.member for each in chosen.first_member.waiting] == ["a", "c"]

    @pytest.mark.parametrize(
        ("link", "nodes", "is_limit"),
        [
            (Link(), 3, False),
            (Link(0.001, 1000 * MIB), 3, False),
            (Link(0.3, 2 * MIB), 3, True),
            (Link(0.3, 2 * MIB), 1, False),
        ],
    )
    def test_link_is_the_limit_only_if_further_nodes_wait_for_it(
        self, link: Link, nodes: int, is_limit: bool
    ) -> None:
        assert is_link_the_limit(RestoreVolume(500 * MIB, 100 * MIB, nodes), link) is is_limit

    def test_cluster_with_a_quorum_keeps_its_order(self, lost: LostQuorum) -> None:
        members = {name: etcd_status(number) for name, number in zip("abc", "123", strict=True)}
        state = change_state(lost.survey(), etcd=members, reads=dict.fromkeys("abc", 41))
        assert (lost.plan_one_first(state), lost.plan_one_first(state, from_member="")) == (None, None)

    def test_kept_data_is_copied_off_its_node(self, lost: LostQuorum) -> None:
        context = build_restore_context(lost.build_request(from_member="b"), lost.survey())
        kept = replace(context, source=replace(context.source, operation="restore-0"))
        assert plan_first_member(lost.plan_usual_way(from_member="b"), kept) is None

    @pytest.mark.parametrize("log", [NoAnswer("no such file"), LogPosition()], ids=["missing", "empty"])
    @pytest.mark.parametrize("name", ["a", "b"], ids=["answering", "stopped"])
    def test_member_without_a_log_is_copied_off_its_node(self, lost: LostQuorum, name: str, log: object) -> None:
        assert lost.plan_one_first(change_state(lost.survey(), disks={name: log}), from_member=name) is None

    def test_member_whose_files_were_deleted_is_copied_off_its_node(self, lost: LostQuorum) -> None:
        del lost.machines["a"].files[DATABASE]
        assert lost.plan_one_first() is None
        assert list_keys(lost.plan_usual_way()).index("take") < list_keys(lost.plan_usual_way()).index("fence")

    @pytest.mark.parametrize(
        ("name", "changes"),
        [
            ("a", {"spaces": {LIVE: 200 * MIB}}),
            ("b", {"is_sudo_logged": True}),
            ("c", {"tools": {"/usr/local/bin/etcdutl": "3.5.9"}}),
        ],
        ids=["full disk", "logging sudo", "tool that cannot raise the revision"],
    )
    def test_hindered_node_makes_all_members_start_together(self, lost: LostQuorum, name: str, changes: dict) -> None:
        assert lost.plan_one_first(change_node(lost.survey(), name, **changes)) is None

    def test_node_without_the_room_to_join_gets_no_plan_that_runs(self, lost: LostQuorum) -> None:
        plan = lost.plan_one_first(change_node(lost.survey(), "c", spaces={LIVE: MIB}))
        assert plan is None or plan.refusals

    def test_node_without_the_program_to_join_makes_all_members_start_together(self, lost: LostQuorum) -> None:
        lost.machines["c"].units["etcd.service"].argv = ("/opt/wrapper.sh",)
        assert lost.plan_one_first() is None

    @pytest.mark.parametrize("name", ["k3s", "rke2", "k0s"])
    def test_servers_of_a_distribution_start_together(self, lost: LostQuorum, name: str) -> None:
        settings = WHOLE.cluster("demo").model_copy(update={"distribution": name})
        assert not can_start_one_member(settings, lost.survey())

    @pytest.mark.parametrize(
        ("version", "is_safe"),
        [("3.4.20", False), ("3.4.21", True), ("3.5.4", False), ("3.5.5", True), ("3.6.0", True), ("3.7.0", True)],
    )
    def test_etcd_that_confirms_unwritten_data_does_not_run_alone(
        self, lost: LostQuorum, version: str, is_safe: bool
    ) -> None:
        members = {"a": etcd_status(leader="", version=version), "b": SILENCE, "c": SILENCE}
        assert is_single_member_safe(version) is is_safe
        assert bool(lost.plan_one_first(change_state(lost.survey(), etcd=members))) is is_safe


class TestOrder:
    def test_only_the_first_member_stands_before_the_clients(self, plan: Plan) -> None:
        assert list_keys(plan) == [
            *("claim", "bar", "ask", "fence-api", "fence", "stage", "logs", "swap", "start", "verify", "admit"),
            *("start-api", "ready", "check:b", "check:c"),
            *(f"{key}:{name}" for name in "bc" for key in JOIN),
            *("agree", "verify-api", "kubelets", "differ", "unbar", "release"),
        ]

    def test_backup_is_staged_on_one_node_before_anything_stops(self, lost: LostQuorum) -> None:
        plan = lost.plan_one_first(from_member="")
        assert list_keys(plan)[:7] == ["claim", "stage", "bar", "fence-api", "fence", "logs", "swap"]
        assert (list_nodes(plan, "stage"), plan.initial_cluster) == ("a", "a=https://10.0.0.1:1")

    def test_all_nodes_set_their_data_aside_and_only_the_first_is_unbarred_at_the_end(self, plan: Plan) -> None:
        nodes = {key: list_nodes(plan, key) for key in ("fence", "stage", "swap", "start", "unbar", "release")}
        assert nodes == {"fence": "abc", "stage": "a", "swap": "abc", "start": "a", "unbar": "a", "release": "abc"}

    def test_api_server_that_reaches_the_first_member_starts_before_its_own_joins(self, lost: LostQuorum) -> None:
        servers = "--etcd-servers=http://10.0.0.1:11,http://10.0.0.3:11"
        lost.machines["c"].units["kube-apiserver.service"].argv = ("/usr/local/bin/kube-apiserver", servers)
        plan = lost.plan_one_first()
        assert list_nodes(plan, "start-api") == "ac"
        assert plan.list_api_urls(plan.get_step("ready")) == ("https://10.0.0.1:6443", "https://10.0.0.3:6443")

    def test_password_is_tried_on_the_built_data_before_the_swap(self, lost: LostQuorum) -> None:
        settings = WHOLE.cluster("demo")
        etcd = settings.etcd.model_validate(
            {"data_dir": LIVE, "auth": {"user": "root", "password": "file:/password"}}
        )
        plan = lost.plan_one_first(settings=settings.model_copy(update={"etcd": etcd}))
        assert list_keys(plan)[5:11] == ["stage", "logs", "rehearse", "log-in", "strike", "swap"]
        assert (list_nodes(plan, "rehearse"), plan.list_hold_choices(plan.get_step("log-in"))) == ("a", ())

    def test_only_a_lost_node_is_blocked(self, lost: LostQuorum) -> None:
        state = replace(lost.survey(), nodes={**lost.survey().nodes, "c": SILENCE})
        plan = lost.plan_one_first(state, without=("c",))
        assert plan.chosen.absent.addresses == ("10.0.0.3",)
        assert [key for key in list_keys(plan) if key.startswith("promote")] == ["promote:b"]

    def test_rollback_ends_when_clients_are_let_in(self, plan: Plan) -> None:
        steps = [step.key for step in plan.chosen.steps if HoldChoice.ROLLBACK in plan.list_hold_choices(step)]
        assert steps == ["start", "verify"]

    @pytest.mark.parametrize(("left_out", "names"), [((), {"a", "b", "c"}), (("b",), {"a", "c"})])
    def test_learner_names_exactly_the_members_that_the_cluster_has(
        self, plan: Plan, left_out: tuple[str, ...], names: set[str]
    ) -> None:
        def list_named(key: str) -> set[str]:
            (task,) = replace(plan, left_out=left_out).build_step_inputs(plan.get_step(key), 1, "ann")
            (flag,) = (each for each in task.replaced.joiner.flags if each.startswith("--initial-cluster="))
            return {each.partition("=")[0] for each in flag.partition("=")[2].split(",")}

        assert (list_named("join:b"), list_named("join:c")) == ({"a", "b"}, names)


class TestDigest:
    @pytest.mark.parametrize("member", ["a", ""], ids=["member", "backup"])
    def test_digest_covers_the_way(self, lost: LostQuorum, member: str) -> None:
        chosen = lost.plan_one_first(from_member=member).chosen
        others = (lost.plan_usual_way(from_member=member).chosen, replace(chosen, first_member=None))
        assert chosen.digest() not in {each.digest() for each in others}

    @pytest.mark.parametrize("state", ["inactive", "failed", "activating"])
    def test_digest_stays_when_the_survivor_no_longer_answers(self, lost: LostQuorum, plan: Plan, state: str) -> None:
        lost.machines["a"].units["etcd.service"].state = state
        assert lost.plan_one_first().chosen.digest() == plan.chosen.digest()


@pytest.mark.parametrize(
    ("name", "stopped", "is_advanced"),
    [
        ("a", POSITION, False),
        ("a", replace(POSITION, index=53), False),
        ("b", POSITION, False),
        ("c", POSITION, False),
        ("c", LogPosition("e1", "9", term=1, index=90, commit=90), False),
        ("a", replace(POSITION, term=3, index=51), True),
        ("a", replace(POSITION, index=51, commit=51), True),
        ("c", replace(POSITION, term=3), True),
    ],
    ids=[
        "unchanged",
        "appended without a quorum",
        "caught up with the leader",
        "unseen and level",
        "empty new member",
        "new term",
        "new commit",
        "unseen and ahead",
    ],
)
def test_log_counts_as_advanced_only_if_that_needs_a_quorum(
    name: str, stopped: LogPosition, is_advanced: bool
) -> None:
    planned = {"a": replace(POSITION, commit=49), "b": replace(POSITION, index=47, commit=47)}
    assert (name in describe_advanced_logs(planned, {name: stopped})) is is_advanced


@pytest.mark.parametrize("data", [DATA_DIR, DATA_DIR_WITH_WAL, MOUNTED], ids=["plain", "separate log", "mount point"])
class TestDataOfWaitingNode:
    @staticmethod
    def find(data: DataDir, *names: str, has_database: bool = False) -> NodeState:
        paths = [getattr(each, name) for each in data.swapped for name in names]
        return existing_directories(*paths, *[data.live_database] * has_database)

    @pytest.mark.parametrize("has_data", [True, False])
    def test_data_that_was_set_aside_comes_back(self, data: DataDir, has_data: bool) -> None:
        machine = machine_with(data)
        machine.directories |= {each.live for each in data.swapped if has_data}
        machine.files = {f"{each.live}/file": "old" for each in data.swapped if has_data}
        before = dict(machine.files)
        run_attempt(machine, data, lambda seen, _: data.set_aside(seen), 1)
        assert [(machine.exists(each.live), machine.exists(each.kept)) for each in data.swapped] == [
            (False, True)
        ] * len(data.swapped)
        run_attempt(machine, data, data.put_back, 2)
        assert (machine.files, any(machine.exists(each.kept) for each in data.swapped)) == (before, False)

    def test_only_a_database_counts_as_new_data(self, data: DataDir) -> None:
        assert data.has_new_data(self.find(data, "kept", "staged"))
        assert data.has_new_data(self.find(data, "kept", "live", has_database=True))
        assert not data.has_new_data(self.find(data, "kept"))
        assert not data.has_new_data(self.find(data, "kept", "live"))  # a boot has created the directory again
        assert not data.has_new_data(self.find(data, "live", has_database=True))

    def test_withdrawal_empties_the_place_and_keeps_the_old_data(self, data: DataDir) -> None:
        machine = machine_with(data, *(path for each in data.swapped for path in (each.live, each.kept, each.part)))
        run_attempt(machine, data, lambda seen, _: data.withdraw(seen), 1)
        for each in data.swapped:
            names = {name for name in ("live", "kept", "staged", "part") if machine.exists(getattr(each, name))}
            assert names == {"kept", "staged"}

    def test_withdrawal_never_moves_data_that_was_not_set_aside(self, data: DataDir) -> None:
        assert data.withdraw(self.find(data, "live", has_database=True)) == ()


@pytest.mark.parametrize("skipped", [(), ("c",)])
def test_adoption_takes_only_a_noted_skip_for_one_and_not_a_silent_voter(
    plan: Plan, skipped: tuple[str, ...]
) -> None:
    claims = {"a": ClaimRecord(plan.operation, 30, 1, "release", "nodes.release")}
    traces = NodeTraces(claims, encode_plan(plan), skipped=skipped)
    assert find_adoption_point(traces, "demo").plan.left_out == skipped


@pytest.mark.parametrize(
    ("answered", "on_disk", "bump"),
    [
        pytest.param(3_000_000_044, 0, 1_000_000_000, id="member that answers"),
        pytest.param(0, 3_000_000_040, 1_000_000_000, id="stopped member"),
        pytest.param(0, 40, 3_010_000_000, id="member from before three restores"),
        pytest.param(0, 0, 3_010_000_000, id="unknown revision"),
    ],
)
def test_member_of_a_restored_cluster_is_raised_only_as_far_as_needed(
    lost: LostQuorum, answered: int, on_disk: int, bump: int
) -> None:
    state = change_state(
        lost.survey(),
        etcd={"a": etcd_status(leader="", revision=answered) if answered else SILENCE, "b": SILENCE, "c": SILENCE},
        disks={"a": replace(POSITION, applied_revision=on_disk)},
        clock={"c1": 3_000_000_044},
    )
    assert lost.plan_one_first(state).chosen.bump == bump


@pytest.mark.parametrize(("shown_bump", "bump"), [(1_030_000_000, 1_030_000_000), (10, 1_000_000_000)])
def test_shown_plan_keeps_its_raise_while_that_is_enough(lost: LostQuorum, shown_bump: int, bump: int) -> None:
    shown = replace(lost.plan_usual_way().chosen, bump=shown_bump)
    assert lost.plan_usual_way(shown=shown).chosen.bump == bump
