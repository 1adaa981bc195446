"""`quorate replace-member`: nobody is removed whom the quorum needs, and what is done is found and not done again."""

from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest
from temporalio.client import WorkflowUpdateFailedError
from temporalio.testing import ActivityEnvironment, WorkflowEnvironment

from activities.cluster.claim_scan import ClaimScan
from activities.restore.member_replacement import MemberReplacementActivities
from quorate.cluster.state import ClusterState
from quorate.common.converge import Wait
from quorate.common.errors import BadInput, Busy, Failed, NoAnswer, Refusal, Unreachable
from quorate.engine.plan import Gate, HoldChoice, Plan
from quorate.engine.step_input import ClusterStepInput
from quorate.etcd.consistency_checks import find_differing_members, has_hash_mismatch
from quorate.etcd.members import HashKV, ListedMember
from quorate.etcd.membership import (
    VoteCount,
    count_votes_without,
    find_member_row,
    find_membership_problem,
    find_new_member,
)
from quorate.node.data.data_directory import DataDir
from quorate.node.data.directory_swap import DirectoryOwnership
from quorate.node.facts.probe import NodeState, PathState, UnitState, parse_probe_output
from quorate.node.join.member_join import MemberJoin, build_joining_etcd, list_peer_tls_flags
from quorate.node.leftovers import parse_leftover_name
from quorate.restore import replace_member
from quorate.restore.adopt import find_adoption_point
from quorate.runbooks.row import Outcome
from quorate.runbooks.table import get_exit_code
from tests.fakes.etcd import FakeCluster
from tests.fakes.machine import FakeHosts
from tests.support.backup.manifests import manifest
from tests.support.cli.runbook_commands import StepRunner
from tests.support.clock import ManualClock
from tests.support.cluster.demo_cluster import LIVE, etcd_status
from tests.support.demo_plans import JOINING_ETCD, replacement_plan
from tests.support.journal import MemoryJournal
from tests.support.operations_on_fakes import OperationsOnFakes
from tests.support.restore.restore_on_fakes import resolve_hold, wait_for_hold
from tests.support.services import memory_services
from tests.support.state_changes import change_state

pytestmark = pytest.mark.slow

MINE, THEIRS = HashKV(7, 41, 3), HashKV(9, 41, 3)
ALIKE = dict.fromkeys("abc", MINE)
DIRECTORY = PathState("directory", "etcd:etcd", "700", "1", 4096)


@pytest.fixture
def fakes(temporal: WorkflowEnvironment, tmp_path: Path) -> OperationsOnFakes:
    """The etcd of member a has failed."""
    operations = OperationsOnFakes(temporal.client, tmp_path)
    operations.machines["a"].units["etcd.service"].state = "failed"
    return operations


@pytest.fixture
def offline(tmp_path: Path) -> OperationsOnFakes:
    """Without a server: only looked at and planned; all is well."""
    return OperationsOnFakes(None, tmp_path)  # type: ignore[arg-type]


@dataclass
class Seen:
    """A cluster of five members at most, as it is planned for."""

    offline: OperationsOnFakes
    names: str = "abc"
    down: str = ""
    changes: dict[str, dict[str, Any]] = field(default_factory=dict)  # of one member's etcd
    rows: tuple[ListedMember, ...] = ()
    read: str = "abcde"

    def __call__(self, **more: Any) -> ClusterState:
        members = self.offline.settings.members
        urls = {m.name: m.peer_urls for m in members}
        rows = self.rows or tuple(ListedMember(n, n, urls.get(n, (f"https://{n}:1",)), ()) for n in self.names)
        up = [name for name in self.names if name not in self.down]
        etcd = {
            name: etcd_status(name, **{"members": rows, "leader": "b", **self.changes.get(name, {})})
            if name in up
            else NoAnswer("does not answer")
            for name in self.names
        }
        reads = {name: 41 for name in up if name in self.read} if len(up) > len(self.names) // 2 else {}
        whole = replace(self.offline.seen, etcd=etcd, reads=reads)
        return change_state(whole, **more)


def planned(offline: OperationsOnFakes, seen: ClusterState, hashes: Any = ALIKE, **more: Any) -> Plan:
    return replace_member.plan_replace_member(offline.request("replace-member", **more), seen, hashes)


def shut(plan: Plan) -> list[str]:
    return [gate.id for gate in plan.refusals]


class TestGates:
    def test_dead_member_may_be_replaced_while_quorum_holds(self, offline: OperationsOnFakes) -> None:
        plan = planned(offline, Seen(offline, down="a")())
        assert (plan.refusals, plan.chosen.replaced and plan.chosen.replaced.former) == ((), "a")
        assert plan.quorum == (
            "now: 2 of 3 voters are up, 2 are needed: no other one may fail meanwhile",
            "after a is stopped: 2 of 3 voters are up, 2 are needed: no other one may fail meanwhile",
            "after it is removed: 2 of 2 voters are up, 2 are needed: no other one may fail meanwhile",
            "after it is added and joins: the same, since a learner has no vote",
            "after it is promoted: 3 of 3 voters are up, 2 are needed: 1 more may fail",
        )

    def test_replacing_healthy_member_needs_override(self, offline: OperationsOnFakes) -> None:
        plan = planned(offline, Seen(offline)())
        assert [(gate.id, gate.overridable) for gate in plan.refusals] == [("member-healthy", True)]
        assert "a: hash 7" in plan.refusals[0].evidence
        allowed = planned(offline, Seen(offline)(), overrides=("member-healthy",))
        assert (allowed.refusals, [gate.id for gate in allowed.overridden]) == ((), ["member-healthy"])

    def test_member_with_different_hash_may_be_replaced(self, offline: OperationsOnFakes) -> None:
        assert planned(offline, Seen(offline)(), {**ALIKE, "a": THEIRS}).refusals == ()

    def test_member_with_other_cluster_id_may_be_replaced(self, offline: OperationsOnFakes) -> None:
        assert planned(offline, Seen(offline, changes={"a": {"cluster_id": "c9"}})()).refusals == ()

    @pytest.mark.parametrize("down", ["ab", "bc", "abc"])
    def test_replacement_without_quorum_is_refused(self, offline: OperationsOnFakes, down: str) -> None:
        plan = planned(offline, Seen(offline, down=down)())
        assert "no-quorum" in shut(plan)
        assert not any(gate.overridable for gate in plan.refusals if gate.id in {"no-quorum", "quorum-at-risk"})

    def test_replacement_of_member_needed_for_quorum_is_refused(self, offline: OperationsOnFakes) -> None:
        """Three answer and one of the others is down: without this one a single member would be left."""
        plan = planned(offline, Seen(offline, down="c")(), overrides=("member-healthy",))
        assert Gate("quorum-at-risk", plan.refusals[0].evidence, overridable=False) in plan.refusals
        assert "1 of 2 voters are up, 2 are needed" in plan.refusals[0].evidence

    def test_five_members_allow_replacement_with_another_down_since_etcd_3_6(
        self, offline: OperationsOnFakes
    ) -> None:
        old = {name: {"version": "3.5.21"} for name in "bcde"}
        assert shut(planned(offline, Seen(offline, "abcde", down="ae", changes=old)())) == ["another-down"]
        new = {name: {"version": "3.6.14"} for name in "bcde"}
        assert shut(planned(offline, Seen(offline, "abcde", down="ae", changes=new)())) == []

    def test_replacement_is_refused_while_another_learner_exists(self, offline: OperationsOnFakes) -> None:
        rows = tuple(ListedMember(n, n, (f"https://{n}:1",), (), learner=n == "c") for n in "abc")
        assert "learner" in shut(planned(offline, Seen(offline, rows=rows, down="a")()))

    def test_learner_of_aborted_replacement_does_not_block_retry(self, offline: OperationsOnFakes) -> None:
        urls = {m.name: m.peer_urls for m in offline.settings.members}
        rows = tuple(ListedMember(n, n if n != "a" else "", urls[n], (), learner=n == "a") for n in "abc")
        plan = planned(offline, Seen(offline, rows=rows, down="a")())
        assert (shut(plan), plan.chosen.replaced and plan.chosen.replaced.former) == ([], "a")

    def test_replacement_is_refused_while_other_members_differ(self, offline: OperationsOnFakes) -> None:
        plan = planned(offline, Seen(offline, down="a")(), {"b": MINE, "c": THEIRS})
        assert [(gate.id, gate.overridable) for gate in plan.refusals] == [("members-differ", False)]

    def test_hashes_at_different_compactions_do_not_block_replacement(self, offline: OperationsOnFakes) -> None:
        assert (
            planned(
                offline, Seen(offline, down="a")(), {"b": MINE, "c": replace(THEIRS, compact_revision=5)}
            ).refusals
            == ()
        )

    def test_replacement_is_refused_during_alarm_of_other_member(self, offline: OperationsOnFakes) -> None:
        alarm = {name: {"alarms": (("c", "CORRUPT"),)} for name in "bc"}
        assert shut(planned(offline, Seen(offline, down="a", changes=alarm)())) == ["corrupt"]

    def test_corrupt_alarm_without_member_belongs_to_differing_member(self, offline: OperationsOnFakes) -> None:
        """Nobody reads under it; a majority that knows its leader is the quorum then."""
        alarm = {name: {"alarms": (("0", "CORRUPT"),)} for name in "abc"}
        seen = Seen(offline, changes=alarm, read="")()
        assert shut(planned(offline, seen, {**ALIKE, "a": THEIRS})) == []
        assert shut(planned(offline, seen, ALIKE)) == ["corrupt", "member-healthy"]

    def test_replacement_is_refused_for_impostor_or_mixed_ids(self, offline: OperationsOnFakes) -> None:
        assert "impostor" in shut(planned(offline, Seen(offline, down="a")(manifests=(manifest(revision=1000),))))
        mixed = Seen(offline, down="a", changes={"c": {"cluster_id": "c9"}})()
        assert "mixed-ids" in shut(planned(offline, mixed))

    def test_replacement_on_silent_node_is_refused(self, offline: OperationsOnFakes) -> None:
        for name in "ac":
            seen = Seen(offline, down="a")()
            seen = replace(seen, nodes={**seen.nodes, name: NoAnswer(f"{name} is away")})
            assert "node-unreachable" in shut(planned(offline, seen))

    def test_replacement_on_node_without_etcd_program_is_refused(self, offline: OperationsOnFakes) -> None:
        offline.machines["a"].units["etcd.service"].argv = ()
        assert shut(planned(offline, Seen(offline, down="a")())) == ["no-program"]

    def test_replacement_needs_disk_space_for_whole_database(self, offline: OperationsOnFakes) -> None:
        offline.machines["a"].free_bytes = 100 * 2**20
        (gate,) = planned(offline, Seen(offline, down="a")()).refusals
        assert (gate.id, gate.overridable) == ("no-space", False)

    def test_replacement_is_refused_on_nodes_claimed_by_other_operation(self, offline: OperationsOnFakes) -> None:
        offline.machines["b"].claim = ("restore-1", 4, 1)
        with pytest.raises(Busy, match="restore-1 has claimed b"):
            planned(offline, Seen(offline, down="a")())


class TestPlan:
    @pytest.mark.parametrize("pid", [7, 0], ids=["hanging", "stopped"])
    @pytest.mark.parametrize(
        "cgroup", ["kubepods.slice/cri-containerd-77aa.scope", "system.slice/etcd-events.service"]
    )
    def test_joining_member_keeps_own_flags_beside_second_etcd(
        self, offline: OperationsOnFakes, cgroup: str, pid: int
    ) -> None:
        argv = ("/usr/bin/etcd", f"--data-dir={LIVE}", "--peer-cert-file=/pki/a.crt", "--peer-key-file=/pki/a.key")
        rows = [
            "argv\t6\t/tenant/etcd\x1f--data-dir=/tenant\x1f--peer-cert-file=/tenant/peer.crt",
            f"keeper\t6\t/tenant/etcd\t/\t0::/{cgroup}",
            *(["argv\t7\t" + "\x1f".join(argv)] if pid else []),
            f"Id=etcd.service\nLoadState=loaded\nActiveState={'active' if pid else 'failed'}\nMainPID={pid}",
            f"ExecStart={{ path={argv[0]} ; argv[]={' '.join(argv)} ; x=no }}\n",
        ]
        seen = Seen(offline, down="a")()
        node = replace(seen.reachable["a"], units=parse_probe_output("\n".join(rows)).units)
        plan = planned(offline, replace(seen, nodes={**seen.nodes, "a": node}))
        assert shut(plan) == []
        assert plan.chosen.replaced
        joiner = plan.chosen.replaced.joiner
        assert joiner
        assert joiner.binary == argv[0]
        assert set(argv[2:]) <= set(joiner.flags)
        assert "tenant" not in " ".join(joiner.flags)

    def test_replacement_stops_only_etcd_of_replaced_member(self, offline: OperationsOnFakes) -> None:
        plan = planned(offline, Seen(offline, down="a")())
        assert all(share.control == () and not share.clients.firewall for share in plan.chosen.shares)
        alone = {"check", "bar", "fence", "join", "swap", "start", "unbar"}
        for step in plan.chosen.steps:
            places = [
                task.share.member
                for task in plan.build_step_inputs(step, 1, "ann")
                if not isinstance(task, ClusterStepInput)
            ]
            assert places == (["a"] if step.key in alone else ["a", "b", "c"] if step.place == "node" else [])

    def test_replacement_offers_no_rollback_after_removal(self, offline: OperationsOnFakes) -> None:
        plan = planned(offline, Seen(offline, down="a")())
        offered = {step.key: plan.list_hold_choices(step) for step in plan.chosen.steps}
        assert [key for key, choices in offered.items() if not choices] == ["claim", "check", "bar", "fence", "weigh"]
        assert {offered[key] for key in ("remove", "join", "swap", "release")} == {
            (HoldChoice.RETRY, HoldChoice.ABORT)
        }

    def test_replacement_digest_ignores_later_writes(self, offline: OperationsOnFakes) -> None:
        first = planned(offline, Seen(offline, down="a")())
        later = {name: {"revision": 99, "db_bytes": 10**7} for name in "bc"}
        second = planned(offline, Seen(offline, down="a", changes=later)(), operation="replace-member-9")
        assert first.chosen.digest() == second.chosen.digest()
        assert first.size_bytes != second.size_bytes

    def test_replacement_without_name_selects_single_differing_member(self, offline: OperationsOnFakes) -> None:
        plan = planned(offline, Seen(offline)(), {**ALIKE, "c": THEIRS}, member="")
        assert plan.chosen.replaced
        assert plan.chosen.replaced.member == "c"
        for hashes in (ALIKE, {"a": MINE, "b": THEIRS}, {}):
            with pytest.raises(BadInput, match="do not show a single differing member"):
                planned(offline, Seen(offline)(), hashes, member="")
        with pytest.raises(BadInput, match="has no member 'x'"):
            planned(offline, Seen(offline)(), member="x")

    def test_replacement_on_new_host_keeps_member_name(self, offline: OperationsOnFakes) -> None:
        rows = tuple(ListedMember(n, n, (f"https://old-{n}:1",), (f"https://old-{n}:2",)) for n in "abc")
        plan = planned(offline, Seen(offline, rows=rows, down="a")())
        assert plan.chosen.replaced
        assert plan.chosen.replaced.former == "a"
        assert any("https://old-a:1 was not fenced" in each for each in plan.afterwards)
        assert any("replace https://old-a:2 by http://127.0.0.1:11" in each for each in plan.afterwards)
        assert planned(offline, Seen(offline, down="a")()).afterwards == ()

    def test_replacement_names_unit_that_is_not_enabled(self, offline: OperationsOnFakes) -> None:
        seen = Seen(offline, down="a")()
        node = seen.nodes["a"]
        assert isinstance(node, NodeState)
        unit = replace(node.units["etcd.service"], file_state="disabled")
        plan = planned(offline, replace(seen, nodes={**seen.nodes, "a": replace(node, units={unit.unit: unit})}))
        assert plan.afterwards == (
            (
                "etcd.service is not enabled on a, so it does not start after a reboot: "
                "`ssh quorate@127.0.0.1 sudo systemctl enable etcd.service`"
            ),
        )

    def test_joining_member_gets_all_peers_and_its_certificates_as_flags(self, offline: OperationsOnFakes) -> None:
        plan = planned(offline, Seen(offline, down="a")())
        assert plan.chosen.replaced
        flags = plan.chosen.replaced.joiner.flags
        assert flags[:3] == (
            "--name=a",
            "--initial-cluster=b=https://127.0.0.2:1,c=https://127.0.0.3:1,a=https://127.0.0.1:1",
            "--initial-cluster-state=existing",
        )
        flat = {"peer-transport-security.cert-file": "/p.crt", "peer-key-file": "/p.key"}
        assert list(list_peer_tls_flags(flat)) == ["--peer-cert-file=/p.crt", "--peer-key-file=/p.key"]

    def test_tidy_recognizes_data_kept_by_replacement(self) -> None:
        operation = "replace-member-01M7ZK75000000000000000000"
        assert parse_leftover_name(f"{LIVE}.before-{operation}", LIVE) == ("before", operation)
        assert parse_leftover_name(f"{LIVE}.before-member-01M7ZK75000000000000000000", LIVE) is None


class TestMembership:
    rows = tuple(ListedMember(each, f"m{each}", (f"https://{each}",), (), learner=each == "4") for each in "1234")

    def test_quorum_count_excludes_learners_and_members_without_leader(self) -> None:
        seen = {each: etcd_status(each, leader="" if each == "2" else "1") for each in "124"}
        assert count_votes_without(self.rows, "3", seen) == VoteCount(voters=2, up=1)
        assert count_votes_without(self.rows, "9", seen) == VoteCount(voters=3, up=1)

    def test_listed_member_is_found_by_id_name_or_url(self) -> None:
        assert [row and row.id for row in (
            find_member_row(self.rows, "m2", ("https://3",), "1"),
            find_member_row(self.rows, "m2", ("https://3",)),
            find_member_row(self.rows, "x", ("https://3",)),
            find_member_row(self.rows, "x", ("https://9",)),
        )] == ["1", "2", "3", None]  # fmt: skip

    def test_removed_member_with_same_urls_is_not_the_new_one(self) -> None:
        assert find_new_member(self.rows, ("https://3",), "3") is None
        assert find_new_member(self.rows, ("https://3",), "9") == self.rows[2]

    def test_two_differing_members_do_not_show_which_is_wrong(self) -> None:
        assert find_differing_members({"a": MINE, "b": THEIRS}) == ()
        assert find_differing_members({"a": MINE, "b": THEIRS, "c": THEIRS}) == ("a",)
        assert find_differing_members({"a": NoAnswer("it does not answer"), "b": THEIRS, "c": THEIRS}) == ()
        assert has_hash_mismatch({"a": MINE, "b": THEIRS})
        assert not has_hash_mismatch({"a": MINE, "b": NoAnswer("it does not answer")})

    @pytest.mark.parametrize(
        ("changes", "message"),
        [
            ({"cluster_id": "c9"}, "different clusters: c1, c9"),
            ({"leader": ""}, "1 has no leader"),
            ({"members": ()}, "1 lists members"),
            ({"member_id": "old"}, "1 still has the id old"),
        ],
    )
    def test_incomplete_membership_is_reported(self, changes: dict[str, Any], message: str) -> None:
        members = tuple(ListedMember(each, each, (), ()) for each in "12")
        whole = {each: etcd_status(each, members=members) for each in "12"}
        assert find_membership_problem(whole, "old") == ""
        assert message in find_membership_problem({**whole, "1": replace(whole["1"], **changes)}, "old")


class TestJoining:
    def joining(self, **data: Any) -> MemberJoin:
        made = DataDir(LIVE, "replace-member-1", "/home", **data)
        wal = DirectoryOwnership("etcd:etcd") if made.wal else None
        return MemberJoin(JOINING_ETCD, "replace-member-1", made, DirectoryOwnership("etcd:etcd"), wal, 10**6)

    def seen(self, unit: str = "", *paths: str, process: str = "inactive") -> NodeState:
        units = {"etcd.service": UnitState("etcd.service", "loaded", process, pid=7 if process == "active" else 0)}
        if unit:
            pid = 0 if unit == "failed" else 8
            units[self.joining().unit] = UnitState(self.joining().unit, "loaded", unit, pid=pid)
        return NodeState(paths=dict.fromkeys(paths, DIRECTORY), units=units)

    def acts(self, seen: NodeState, **data: Any) -> list[str]:
        left = self.joining(**data).join(seen, 0)
        assert isinstance(left, tuple)
        return [act.argv[0] for act in left]

    def test_joining_member_starts_in_temporary_directory(self) -> None:
        joining = self.joining()
        assert self.acts(self.seen()) == ["sh", "install", "systemd-run"]
        assert self.acts(self.seen("active", joining.data.part))[:2] == ["systemctl", "chown"]
        assert joining.join(self.seen("", joining.data.staged), 0) == ()

    def test_etcd_that_dies_with_all_data_leaves_no_failed_unit(self) -> None:
        (act,) = self.joining().join(self.seen("failed", self.joining().data.staged), 0)
        assert act.argv == ("systemctl", "reset-failed", self.joining().unit)

    def test_interrupted_join_continues_with_its_data(self) -> None:
        assert self.acts(self.seen("", self.joining().data.part)) == ["sh", "systemd-run"]

    def test_join_is_refused_while_etcd_unit_runs(self) -> None:
        with pytest.raises(Refusal, match=r"etcd.service runs"):
            self.joining().join(self.seen(process="active"), 0)

    def test_join_is_done_after_data_was_swapped(self) -> None:
        swapped = self.seen("", f"{LIVE}.before-replace-member-1", LIVE, f"{LIVE}/member/snap/db")
        assert self.joining().join(swapped, 0) == ()

    def test_joining_etcd_is_stopped_as_soon_as_it_has_received_the_database(self) -> None:
        waiting = self.seen("activating", self.joining().data.part)
        assert isinstance(self.joining().join(waiting, 0), Wait)
        acts = self.joining().join(replace(waiting, has_received=True), 0)
        assert not isinstance(acts, Wait)
        assert acts[0].argv == ("systemctl", "stop", self.joining().unit)

    def test_join_supports_separate_wal_directory(self) -> None:
        wal = "/var/lib/wal/log"
        joining = self.joining(wal_dir=wal)
        assert joining.data.wal
        assert self.acts(self.seen(), wal_dir=wal) == ["sh", "sh", "install", "install", "systemd-run"]
        run = joining.join(self.seen(), 0)[-1]  # type: ignore[index]
        assert f"--wal-dir={wal}.quorate-replace-member-1-g1.part" in run.argv
        half = self.seen("", joining.data.part, joining.data.wal.staged)
        assert "systemd-run" not in self.acts(half, wal_dir=wal)

    def test_join_resets_failed_unit_before_retry(self) -> None:
        (act,) = self.joining().forget(self.seen("failed", self.joining().data.part))
        assert act.argv[:2] == ("systemctl", "reset-failed")
        assert self.joining().forget(self.seen("active")) == ()

    def test_replacement_is_refused_when_etcd_runs_behind_a_wrapper(self, offline: OperationsOnFakes) -> None:
        offline.machines["a"].units["etcd.service"].argv = ("/bin/sh", "-c", "exec etcd --name a")
        assert shut(planned(offline, Seen(offline, down="a")())) == ["no-program"]

    def test_join_fails_without_etcd_program(self, offline: OperationsOnFakes) -> None:
        with pytest.raises(BadInput, match="has no etcd program"):
            build_joining_etcd(offline.settings, offline.settings.members[0], NodeState(), {})

    def test_replacement_steps_survive_connection_loss_at_any_command(self, tmp_path: Path) -> None:
        """Killed before every command in turn: what is left to do is done, and never twice."""
        alone = [step for step in replace_member.REPLACE_STEPS if step.place in {"node", "member"}]
        wanted = rehearsed(tmp_path / "whole", alone, -1).machine
        for number in range(len(wanted.ran)):
            broken = rehearsed(tmp_path / str(number), alone, number).machine
            assert broken.files == wanted.files, broken.ran
            assert broken.directories == wanted.directories
            assert {name: unit.state for name, unit in broken.units.items()} == {
                name: unit.state for name, unit in wanted.units.items()
            }


def rehearsed(root: Path, steps: list[Any], dies_at: int) -> StepRunner:
    whole = StepRunner(root, plan=replacement_plan())
    whole.machine.dies_at = dies_at
    for step in steps:
        try:
            whole.run(step, step.verb)
        except Unreachable:
            whole.run(step, step.verb)
    return whole


@dataclass
class MembershipSteps:
    """The verbs about members, on in-memory members: a makes room."""

    cluster: FakeCluster = field(default_factory=lambda: FakeCluster(leader="b", silent={"a"}))
    clock: ManualClock = field(default_factory=ManualClock)
    notes: MemoryJournal = field(default_factory=MemoryJournal)

    @property
    def replacing(self) -> MemberReplacementActivities:
        return MemberReplacementActivities(
            memory_services(lambda _: self.notes, etcds=self.cluster, clock=self.clock)
        )

    def run(self, key: str) -> dict[str, str]:
        whole = replacement_plan()
        urls = ("https://a:2380",)
        shares = tuple(replace(s, peer_urls=urls) if s.member == "a" else s for s in whole.chosen.shares)
        made = whole.chosen.replaced
        assert made
        chosen = replace(whole.chosen, shares=shares, replaced=replace(made, former="a"))
        whole = replace(whole, chosen=chosen)
        step = whole.get_step(key)
        (task,) = whole.build_step_inputs(step, 3, "ann")
        return ActivityEnvironment().run(getattr(self.replacing, step.verb.partition(".")[2]), task).facts

    def joins(self) -> None:
        """The learner has published itself."""
        at = self.cluster.joined[-1]
        self.cluster.joined[-1] = replace(at, name="a")
        self.cluster.ids["a"] = at.id
        self.cluster.silent.clear()


class TestMembers:
    def test_member_is_removed_added_and_promoted_once_despite_retries(self) -> None:
        membership = MembershipSteps()
        assert membership.run("weigh")["votes"].startswith("2 of 2")
        for _ in range(2):
            assert membership.run("remove") == {"removed": "a"}
            new = membership.run("add")["member_id"]
        membership.cluster.lag = 3
        for _ in range(2):
            assert membership.run("promote") == {"member_id": new}
        assert [act.partition(": ")[2] for act in membership.notes.acts if "ActRun" in act] == [
            "etcd member remove a -> ActRun",
            "etcd member add --learner https://a:2380 -> ActRun",
            f"etcd member promote {new} -> ActRun",
        ]
        assert [row.learner for row in membership.cluster.members()] == [False, False, False]

    @pytest.mark.parametrize("step", ["weigh", "remove"])
    def test_replacement_stops_before_removal_that_would_lose_quorum(self, step: str) -> None:
        membership = MembershipSteps()
        membership.cluster.silent = {"a", "c"}
        with pytest.raises(Unreachable, match="without a the quorum would be lost: 1 of 2"):
            membership.run(step)

    @pytest.mark.parametrize("step", ["add", "promote"])
    def test_replacement_is_refused_if_the_removed_member_is_back(self, step: str) -> None:
        membership = MembershipSteps()
        membership.run("remove")
        membership.cluster.left.clear()
        with pytest.raises(Refusal, match="is in the cluster again"):
            membership.run(step)
        assert not membership.cluster.joined

    def test_learner_that_never_catches_up_fails_promotion(self) -> None:
        membership = MembershipSteps()
        membership.run("remove")
        membership.run("add")
        membership.cluster.lag = 10**6
        with pytest.raises(Failed, match="in sync with leader"):
            membership.run("promote")

    def test_replacement_is_not_verified_while_members_differ(self) -> None:
        membership = self.whole()
        membership.cluster.hashes["a"] = 1
        with pytest.raises(Failed, match="the members differ"):
            membership.run("verify")

    def test_replacement_is_not_verified_while_member_is_a_learner(self) -> None:
        membership = MembershipSteps()
        membership.run("remove")
        membership.run("add")
        membership.cluster.silent.clear()
        with pytest.raises(Failed, match="this is not the expected cluster"):
            membership.run("verify")

    def whole(self) -> MembershipSteps:
        """Replaced; the in-memory members go by their names, so the newcomer takes the place of the first."""
        membership = MembershipSteps()
        membership.run("remove")
        membership.run("add")
        membership.run("promote")
        new = membership.cluster.joined.pop()
        membership.cluster.left.clear()
        membership.cluster.ids["a"] = new.id
        membership.cluster.silent.clear()
        return membership

    def test_only_alarm_of_replaced_member_is_disarmed(self) -> None:
        membership = self.whole()
        membership.cluster.alarms = (("a", "NOSPACE"), ("b", "NOSPACE"))
        facts = membership.run("verify")
        assert (facts["cleared"], membership.cluster.alarms) == ("a NOSPACE", (("b", "NOSPACE"),))

    def test_nospace_is_disarmed_together_with_corrupt(self) -> None:
        membership = self.whole()
        membership.cluster.alarms = (("a", "CORRUPT"), ("b", "NOSPACE"))
        facts = membership.run("verify")
        assert (facts["cleared"], membership.cluster.alarms) == ("a CORRUPT, b NOSPACE", ())
        assert membership.cluster.keys() == {}  # the canary is gone


@pytest.mark.server
class TestReplaceMember:
    async def test_replaced_member_gets_data_from_others_and_old_data_is_kept(self, fakes: OperationsOnFakes) -> None:
        others = {name: state for name, state in fakes.state.items() if name != "a"}
        async with fakes.worker():
            result = await fakes.run("replace-member")
        assert (result.outcome, get_exit_code(result), result.member) == ("replaced", 0, "a"), result.error
        assert fakes.live["a"] == "what the others send"
        kept = f"{LIVE}.before-{result.operation}/member/snap/db"
        assert fakes.machines["a"].files[kept] == "the old data of a"
        assert fakes.units["a"] == ("active", "active", "inactive")
        assert {name: state for name, state in fakes.state.items() if name != "a"} == others
        assert [machine.claim for machine in fakes.machines.values()] == [None] * 3
        assert not [path for path in fakes.machines["a"].files if "00-quorate-fence" in path]

    @pytest.mark.parametrize(
        "where",
        [
            "etcd --version",
            "validating peerURLs",
            "install -D -m 0644 /dev/stdin",
            "! systemctl start etcd",
            "weigh",
        ],
    )
    async def test_replacement_failing_before_removal_is_undone(self, fakes: OperationsOnFakes, where: str) -> None:
        before = fakes.state
        if where == "weigh":
            fakes.cluster.wrong["members.weigh"] = "the quorum would be lost"
        else:
            fakes.machines["a"].breaks = where
        async with fakes.worker():
            result = await fakes.run("replace-member")
        assert (result.outcome, get_exit_code(result)) == (Outcome.UNDONE, 9)
        state = {unit: "inactive" if seen == "failed" else seen for unit, seen in before["a"][2].items()}
        assert fakes.state["a"][:2] == before["a"][:2]
        assert fakes.state["a"][2] in (before["a"][2], state)

    async def test_replacement_failing_after_removal_holds_and_continues(self, fakes: OperationsOnFakes) -> None:
        fakes.machines["a"].breaks = "systemd-run --quiet --no-block"
        async with fakes.worker():
            handle = await fakes.start("replace-member")
            hold = await wait_for_hold(handle)
            assert (hold.step, hold.choices) == ("join", (HoldChoice.RETRY, HoldChoice.ABORT))
            with pytest.raises(WorkflowUpdateFailedError) as refused:
                await handle.execute_update("cancel", "ann")
            assert "the member was removed" in str(refused.value.cause)
            assert hold.where == (f"a: the previous data is in {LIVE}",)
            assert any("cannot rejoin under its old id" in note for note in hold.notes)
            fakes.machines["a"].breaks = ""
            await resolve_hold(handle, hold.number, HoldChoice.RETRY)
            result = await handle.result()
        assert result.outcome == "replaced"
        assert fakes.live["a"] == "what the others send"

    async def test_aborted_replacement_leaves_member_fenced_and_names_data_location(
        self, fakes: OperationsOnFakes
    ) -> None:
        fakes.cluster.wrong["members.promote"] = "it does not catch up"
        async with fakes.worker():
            handle = await fakes.start("replace-member")
            hold = await wait_for_hold(handle)
            await resolve_hold(handle, hold.number, HoldChoice.ABORT)
            result = await handle.result()
        assert (result.outcome, get_exit_code(result)) == (Outcome.HELD, 10)
        operation = result.operation
        assert result.where == (f"a: the previous data is in {LIVE}.before-{operation}, the restored data in {LIVE}",)
        claimed = [machine.claim and machine.claim[0] for machine in fakes.machines.values()]
        assert claimed == [operation] * 3

    async def test_orphaned_replacement_is_adopted_and_completed(self, fakes: OperationsOnFakes) -> None:
        async with fakes.worker():
            fakes.machines["a"].stalls = "systemd-run --quiet --no-block"
            handle = await fakes.start("replace-member")
            while not fakes.machines["a"].frozen.wait(0):
                await handle.query("progress")
            await handle.terminate("everything of ours is gone")
            found = find_adoption_point(ClaimScan(FakeHosts(fakes.machines)).found("demo", fakes.settings), "demo")
            assert (found.plan.chosen.runbook, found.step) == ("replace-member", "join")
            handle = await fakes.start("replace-member", adopted=found)
            hold = await wait_for_hold(handle)
            assert hold.choices == (HoldChoice.RETRY, HoldChoice.ABORT)
            fakes.machines["a"].thaw.set()
            await resolve_hold(handle, 1, HoldChoice.RETRY)
            assert (await handle.result()).outcome == "replaced"
        assert fakes.live["a"] == "what the others send"

    async def test_replacement_is_refused_by_closed_gate(self, fakes: OperationsOnFakes) -> None:
        fakes.machines["a"].units["etcd.service"].state = "active"
        before = fakes.state
        async with fakes.worker():
            result = await fakes.run("replace-member")
        assert (result.outcome, get_exit_code(result)) == (Outcome.REFUSED, 4)
        assert result.error
        assert result.error.message.startswith("member-healthy: ")
        assert fakes.state == before
