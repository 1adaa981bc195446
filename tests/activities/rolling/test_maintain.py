"""`quorate maintain`: what it refuses, and what it does to in-memory members."""

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from temporalio.testing import ActivityEnvironment

from activities.adapters.etcd.metrics import EtcdMetrics
from activities.rolling.member_maintenance import MaintenanceActivities
from activities.rolling.rolling_cluster import RollingServices
from quorate.cluster.state import ClusterState
from quorate.common.errors import Busy, DidNotConverge, Failed, NoAnswer, NoSpace
from quorate.engine.gates import UNCOMPARED
from quorate.engine.plan import Plan
from quorate.etcd.members import EtcdTarget, HashKV, ListedMember
from quorate.etcd.revision_clock import RevisionSample
from quorate.inventory.machines import Kubernetes
from quorate.node.facts.probe import NodeState
from quorate.node.facts.processes import PodManifest
from quorate.ports import EtcdClients
from quorate.rolling.maintain import MAINTAIN_STEPS, RUNBOOK, plan_maintain
from tests.fakes.disks import FakeDisks
from tests.fakes.etcd import CLUSTER, FakeCluster
from tests.fakes.machine import FakeHosts, Machine, Unit
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.backup.backup_steps import BackupRun
from tests.support.backup.manifests import manifest
from tests.support.clock import ManualClock
from tests.support.cluster.demo_cluster import etcd_status
from tests.support.demo_plans import plan
from tests.support.etcd.etcd_processes import ETCD_CLIENTS, FileSecrets
from tests.support.etcd.full_etcd import full_cluster
from tests.support.journal import MemoryJournal
from tests.support.operations_on_fakes import OperationsOnFakes
from tests.support.restore.restore_on_fakes import healthy_machine
from tests.support.rolling.rolling_states import API_UNIT, OUTSIDE
from tests.support.services import memory_services
from tests.support.state_changes import change_state

MIB = 1 << 20
REAL_DISKS = EtcdMetrics(FileSecrets())
SIZES = {"db_bytes": 700 * MIB, "db_in_use_bytes": 40 * MIB}
ALIKE = dict.fromkeys("abc", HashKV(7, 41, 3))


@pytest.fixture
def world(tmp_path: Path) -> OperationsOnFakes:
    return OperationsOnFakes(None, tmp_path)  # type: ignore[arg-type]


def survey(world: OperationsOnFakes, *, down: str = "", **changes: Any) -> ClusterState:
    """Three members whose databases are mostly free pages."""
    rows = tuple(ListedMember(m.name, m.name, m.peer_urls, m.client_urls) for m in world.settings.members)
    etcd = {
        name: NoAnswer(f"{name} does not answer")
        if name in down
        else etcd_status(name, **{"members": rows, "leader": "b", **SIZES, **changes})
        for name in "abc"
    }
    return replace(world.seen, etcd=etcd, reads={name: 41 for name in "abc" if name not in down})


def planned(world: OperationsOnFakes, seen: ClusterState, *, hashes: Any = ALIKE, **request: Any) -> Plan:
    return plan_maintain(world.request("maintain", **{"overrides": (), **request}), seen, hashes)


def refusals(plan: Plan) -> list[str]:
    return [gate.id for gate in plan.refusals]


NOSPACE = (("a", "NOSPACE"),)


class TestGates:
    def test_a_healthy_cluster_with_free_pages_gets_a_step_for_each_member(self, world: OperationsOnFakes) -> None:
        made = planned(world, survey(world))
        assert refusals(made) == []
        keys = [step.key for step in made.chosen.steps]
        defrag = ["defrag:a", "defrag:b", "defrag:c"]
        assert keys == ["claim", "backup", "compact", *defrag, "disarm", "verify", "ready", "release"]

    def test_an_election_between_plan_and_approval_changes_no_digest(self, world: OperationsOnFakes) -> None:
        digests = {planned(world, survey(world, leader=name)).chosen.digest() for name in "abc"}
        assert len(digests) == 1

    @pytest.mark.parametrize(
        ("changes", "gate"),
        [
            ({"alarms": (("c", "CORRUPT"),)}, "corrupt"),
            ({"alarms": (*NOSPACE, ("c", "CORRUPT"))}, "corrupt"),
            ({"version": "3.5.4"}, "defrag-unsound"),
            ({"db_in_use_bytes": 500 * MIB}, "not-worth-it"),
            ({"down": "c"}, "member-down"),
        ],
    )
    def test_it_refuses(self, world: OperationsOnFakes, changes: dict[str, Any], gate: str) -> None:
        assert refusals(planned(world, survey(world, **changes))) == [gate]

    def test_database_near_its_quota_is_maintained_although_little_is_free(self, world: OperationsOnFakes) -> None:
        seen = survey(world, db_bytes=105 * MIB, db_in_use_bytes=102 * MIB, quota_bytes=128 * MIB)
        assert refusals(planned(world, seen)) == []

    def test_small_database_is_shown_in_kib(self, world: OperationsOnFakes) -> None:
        (gate,) = planned(world, survey(world, db_bytes=600 << 10, db_in_use_bytes=500 << 10)).refusals
        assert "a uses 500 KiB of 600 KiB" in gate.evidence

    def test_members_that_differ_are_not_touched(self, world: OperationsOnFakes) -> None:
        made = planned(world, survey(world), hashes={**ALIKE, "c": HashKV(8, 41, 3)})
        assert refusals(made) == ["members-differ"]

    def test_a_disk_without_room_for_the_copy_cannot_be_overridden(self, world: OperationsOnFakes) -> None:
        world.machines["b"].free_bytes = 43 * MIB
        (gate,) = planned(world, survey(world), overrides=("no-room",)).refusals
        assert (gate.id, gate.overridable) == ("no-room", False)
        assert "43 MiB are free at /var/lib/etcd/default on b, 44 MiB are needed" in gate.evidence

    def test_under_nospace_old_revisions_need_no_room(self, world: OperationsOnFakes) -> None:
        world.machines["b"].free_bytes = 43 * MIB
        assert refusals(planned(world, survey(world, alarms=NOSPACE))) == []
        world.machines["b"].free_bytes = 3 * MIB
        assert refusals(planned(world, survey(world, alarms=NOSPACE))) == ["no-room"]

    def test_a_member_that_is_down_gives_way_to_space_under_nospace_alone(self, world: OperationsOnFakes) -> None:
        override = {"overrides": ("member-down",)}
        assert refusals(planned(world, survey(world, down="c"), **override)) == ["member-down"]
        made = planned(world, survey(world, down="c", alarms=NOSPACE), **override)
        assert refusals(made) == []
        assert [step.member for step in made.chosen.steps if step.member] == ["a", "b"]

    def test_under_nospace_little_free_space_is_no_reason_to_refuse(self, world: OperationsOnFakes) -> None:
        assert refusals(planned(world, survey(world, alarms=NOSPACE, db_in_use_bytes=690 * MIB))) == []

    def test_without_a_store_a_person_decides_to_go_on_without_a_backup(self, world: OperationsOnFakes) -> None:
        seen = change_state(survey(world), store_error="the bucket does not answer", asked_at=4e9)
        assert refusals(planned(world, seen)) == ["no-backup"]
        made = planned(world, seen, overrides=("no-backup",))
        assert refusals(made) == []
        assert "backup" not in [step.key for step in made.chosen.steps]

    def test_a_backup_of_the_last_hour_is_enough(self, world: OperationsOnFakes) -> None:
        recent = manifest()
        seen = change_state(survey(world, cluster_id=recent.cluster_id), manifests=(recent,))
        young = replace(seen, asked_at=recent.created_at.timestamp() + 3500)
        assert (refusals(planned(world, young)), planned(world, young).recent_backup) == ([], recent.id)
        old = replace(seen, asked_at=recent.created_at.timestamp() + 3700)
        assert not planned(world, old).recent_backup

    def test_a_liveness_probe_that_gives_up_too_soon_is_named(self, world: OperationsOnFakes) -> None:
        seen = survey(world, db_bytes=8000 * MIB, db_in_use_bytes=2000 * MIB)
        node = seen.nodes["a"]
        assert isinstance(node, NodeState)
        pod = PodManifest("/etcd.yaml", "etcd", "etcd", ("etcd",), probe_s=70.0)
        unit = replace(node.units["etcd.service"], manifest=pod)
        seen = replace(seen, nodes={**seen.nodes, "a": replace(node, units={"etcd.service": unit})})
        (gate,) = planned(world, seen).refusals
        assert (gate.id, gate.evidence) == (
            "probe-kills",
            "a: up to 100 s, and its liveness probe gives up after 70 s",
        )

    def test_nodes_that_another_operation_has_claimed_are_left_to_it(self, world: OperationsOnFakes) -> None:
        world.machines["b"].claim = ("restore-1", 4, 1)
        with pytest.raises(Busy, match="restore-1 has claimed b"):
            planned(world, survey(world))


@pytest.mark.parametrize("away", [False, True])
def test_machine_of_an_api_server_is_surveyed_and_may_be_away(world: OperationsOnFakes, away: bool) -> None:
    servers = ",".join(each.client_urls[0] for each in world.settings.members)
    unit = Unit(argv=("kube-apiserver", f"--etcd-servers={servers}"))
    hosts = FakeHosts({"api": Machine("api", units={API_UNIT: unit}, away=away)})
    surveyor = SimpleNamespace(survey=lambda *_: survey(world), etcds=FakeCluster(revision=50))
    settings = world.settings.model_copy(update={"kubernetes": Kubernetes.model_validate(OUTSIDE)})
    request = replace(world.request("maintain", overrides=()), settings=settings)
    made = replace(world.planning, surveyor=surveyor, hosts=hosts).maintain(request)
    assert (refusals(made), made.get_step("defrag:b").detail is None) == ([], away)


class TestHashes:
    """The plan compares all members. A member that is hashed takes no write."""

    def hash_all(
        self, world: OperationsOnFakes, hashing: Callable[[HashKV], HashKV], *, may_scan: bool = True, **changes: Any
    ) -> Plan:
        surveyor = SimpleNamespace(
            survey=lambda *_: survey(world, **changes), etcds=FakeCluster(hashing=hashing, revision=50)
        )
        planning = replace(world.planning, surveyor=surveyor)  # type: ignore[arg-type]
        return planning.maintain(world.request("maintain", overrides=(), may_scan=may_scan))

    def test_plan_that_is_only_shown_hashes_no_large_member_and_says_so(self, world: OperationsOnFakes) -> None:
        hashed = []
        shown = self.hash_all(world, hashed.append, may_scan=False)
        assert (refusals(shown), hashed) == ([], [])
        assert [line for line in shown.seen if line.startswith("a, b, c: not compared")]
        assert shown.chosen.digest() == self.hash_all(world, lambda found: found).chosen.digest()

    @pytest.mark.parametrize(("actor", "scans"), [("ann", 3), ("schedule", 0), ("remedy:fragmented", 0)])
    def test_daemon_hashes_large_members_only_for_a_person(self, world: OperationsOnFakes, actor, scans) -> None:
        hashed = []
        etcds = FakeCluster(hashing=lambda found: hashed.append(found) or found, revision=50)
        planning = replace(world.planning, surveyor=SimpleNamespace(survey=lambda *_: survey(world), etcds=etcds))
        plan = planning.make_activity(RUNBOOK, SimpleNamespace(take_plan=lambda _: None))
        made = ActivityEnvironment().run(plan, replace(world.request("maintain", overrides=()), actor=actor))
        assert (len(hashed), made.is_automatic) == (scans, not scans)

    def test_under_nospace_no_hash_delays_the_first_write(self, world: OperationsOnFakes) -> None:
        hashed = []
        assert refusals(self.hash_all(world, hashed.append, alarms=NOSPACE)) == []
        assert hashed == []

    def test_members_that_take_writes_are_hashed_one_after_another(self, world: OperationsOnFakes) -> None:
        alone, hashed = threading.Lock(), []

        def hashing(found: HashKV) -> HashKV:
            assert alone.acquire(blocking=False)
            time.sleep(0.02)
            alone.release()
            hashed.append(found)
            return found

        assert refusals(self.hash_all(world, hashing)) == []
        assert len(hashed) == 3


@dataclass
class MemorySamples:
    samples: tuple[RevisionSample, ...] = ()

    def since(self, _cluster: str, at: float) -> tuple[RevisionSample, ...]:
        return tuple(each for each in self.samples if each.heard >= at)


@dataclass
class Bench:
    """The steps on in-memory members. Member a leads; each database has 90 MiB of free pages."""

    cluster: FakeCluster = field(
        default_factory=lambda: FakeCluster(
            sizes=dict.fromkeys("abc", (100 * MIB, 10 * MIB)), quota_bytes=100 * MIB, revision=50
        )
    )
    clock: Any = field(default_factory=ManualClock)
    notes: MemoryJournal = field(default_factory=MemoryJournal)
    disks: Any = field(default_factory=FakeDisks)
    hosts: FakeHosts = field(default_factory=lambda: FakeHosts({name: healthy_machine(name) for name in "abc"}))
    samples: MemorySamples = field(default_factory=MemorySamples)
    store: MemoryStore = field(default_factory=MemoryStore)
    etcds: EtcdClients | None = None  # real members in the place of `cluster`
    targets: dict[str, EtcdTarget] = field(default_factory=dict)

    @property
    def activities(self) -> MaintenanceActivities:
        services = memory_services(
            lambda _: self.notes,
            hosts=self.hosts,
            etcds=self.etcds or self.cluster,
            clock=self.clock,
            stores=MemoryStores(self.store),
        )
        return MaintenanceActivities(RollingServices(services, self.disks, None), self.samples)  # type: ignore[arg-type]

    @property
    def plan(self) -> Plan:
        whole = plan("maintain-1")
        steps = [step for step in MAINTAIN_STEPS if step.key != "defrag"]
        template = next(step for step in MAINTAIN_STEPS if step.key == "defrag")
        members = [replace(template, key=f"defrag:{name}", member=name) for name in "abc"]
        shares = tuple(replace(s, target=self.targets.get(s.member, s.target)) for s in whole.chosen.shares)
        return replace(whole, chosen=replace(whole.chosen, steps=(*steps, *members), shares=shares))

    def run(self, key: str, actor: str = "ann") -> dict[str, str]:
        step = self.plan.get_step(key)
        (task,) = self.plan.build_step_inputs(step, 3, actor)
        run: Callable[..., Any] = getattr(self.activities, step.verb.partition(".")[2])
        facts: dict[str, str] = ActivityEnvironment().run(run, task).facts
        return facts

    @property
    def acts(self) -> list[str]:
        return [act.partition(": ")[2].partition(" ->")[0] for act in self.notes.acts if "etcd" in act]


class TestDefragmentation:
    def test_the_leader_hands_over_before_it_is_blocked(self) -> None:
        bench = Bench()
        facts = bench.run("defrag:a")
        assert bench.acts == ["etcd move-leader b", "etcd defrag"]
        assert (int(facts["before_bytes"]) // MIB, int(facts["after_bytes"]) // MIB) == (100, 10)

    def test_it_hands_over_to_a_member_that_is_done(self) -> None:
        bench = Bench()
        bench.cluster.leader = "c"
        bench.run("defrag:c")
        assert bench.cluster.leader == "a"

    def test_a_repeated_step_does_not_block_the_member_again(self) -> None:
        bench = Bench()
        bench.run("defrag:b")
        assert bench.run("defrag:b")["before_bytes"] == str(10 * MIB)
        assert bench.cluster.defragmented == ["b"]

    @pytest.mark.slow
    def test_a_repeated_step_waits_for_the_call_that_goes_on_at_the_member(self) -> None:
        bench = Bench()
        bench.disks.defragmenting = {"b"}
        wait = bench.clock.sleep

        def sleep(seconds: float, /) -> None:
            wait(seconds)
            if bench.clock.now > 1_800_000_000.0 + 600:  # longer than it waits for a silent member
                bench.disks.defragmenting.clear()
                bench.cluster.sizes["b"] = (10 * MIB, 10 * MIB)

        bench.clock.sleep = sleep
        bench.run("defrag:b")
        assert bench.cluster.defragmented == []

    def test_the_second_member_waits_until_all_have_served_for_ten_seconds(self) -> None:
        bench = Bench()
        before = bench.clock.now
        bench.run("defrag:a")
        assert bench.clock.now - before < 10
        before = bench.clock.now
        bench.run("defrag:b")
        assert bench.clock.now - before >= 10

    def test_under_nospace_the_next_member_does_not_wait(self) -> None:
        bench = Bench()
        bench.cluster.alarms = (("a", "NOSPACE"),)
        before = bench.clock.now
        bench.run("defrag:b")
        assert bench.clock.now - before < 2
        assert bench.cluster.defragmented == ["b"]

    def test_no_member_is_blocked_while_another_one_is_silent(self) -> None:
        bench = Bench()
        bench.cluster.silent = {"a"}
        with pytest.raises(DidNotConverge, match="a does not answer: .*; no other member was touched"):
            bench.run("defrag:b")
        assert bench.cluster.defragmented == []

    def test_a_disk_that_has_filled_up_since_the_plan_is_noticed(self) -> None:
        bench = Bench()
        bench.hosts.machines["b"].free_bytes = 5 * MIB
        with pytest.raises(NoSpace, match="b has 5 MiB free, and its defragmentation needs 11 MiB"):
            bench.run("defrag:b")
        assert bench.cluster.defragmented == []

    def test_the_claim_of_the_node_tells_an_adoption_which_member_it_was(self) -> None:
        bench = Bench()
        bench.hosts.machines["b"].claim = ("maintain-1", 1, 1)
        bench.run("defrag:b")
        assert bench.hosts.machines["b"].at.startswith("defrag:b ")


class TestCompaction:
    def test_ten_minutes_of_history_stay(self) -> None:
        bench = Bench()
        bench.samples.samples = (RevisionSample(0, bench.clock.now - 700, CLUSTER, 30),)
        assert bench.run("compact") == {"compacted": "30"}
        assert bench.cluster.compacted == 30

    def test_under_nospace_all_of_it_goes(self) -> None:
        bench = Bench()
        bench.cluster.alarms = (("a", "NOSPACE"),)
        assert bench.run("compact") == {"compacted": "50"}
        preload = "dd if=/var/lib/etcd/default/member/snap/db of=/dev/null bs=1048576"
        assert bench.acts == [*[preload] * 3, "etcd compact 49", "etcd compact 50"]


@pytest.mark.server
@pytest.mark.parametrize(
    "minor", ["3.6", pytest.param("3.5", marks=pytest.mark.long), pytest.param("3.4", marks=pytest.mark.long)]
)
def test_real_members_that_refuse_every_write_take_them_again(minor: str, tmp_path: Path) -> None:
    with full_cluster(minor, tmp_path / "etcd") as full:
        bench = Bench(
            etcds=ETCD_CLIENTS,
            disks=REAL_DISKS,
            clock=time,
            targets={each.name: each.target for each in full.members},
        )
        for key in ("compact", "defrag:a", "defrag:b", "defrag:c", "disarm", "verify"):
            facts = bench.run(key)
            if "after_bytes" in facts:
                assert int(facts["after_bytes"]) < int(facts["before_bytes"]) / 2
        assert sum(act == "etcd defrag" for act in bench.acts) == 3
        for member in full.members:
            with member.at() as etcd:
                etcd.put("new", b"")
                assert (etcd.get("kept"), etcd.look().alarms) == (b"a value", ())


class TestAlarm:
    def test_nospace_is_disarmed_and_corrupt_stays(self) -> None:
        bench = Bench()
        bench.cluster.sizes = dict.fromkeys("abc", (10 * MIB, 10 * MIB))
        bench.cluster.alarms = (("a", "NOSPACE"), ("a", "CORRUPT"))
        assert bench.run("disarm") == {"disarmed": "a NOSPACE"}
        assert bench.cluster.alarms == (("a", "CORRUPT"),)
        assert bench.cluster.keys() == {}  # what was written through each member is deleted again

    def test_it_stays_while_a_member_that_was_skipped_fills_its_quota(self) -> None:
        bench = Bench()
        bench.cluster.alarms = (("a", "NOSPACE"),)
        bench.cluster.sizes["a"] = bench.cluster.sizes["b"] = (10 * MIB, 10 * MIB)
        with pytest.raises(DidNotConverge, match="c was not defragmented"):
            bench.run("disarm")
        assert bench.cluster.alarms == (("a", "NOSPACE"),)

    @pytest.mark.parametrize(("used", "fact", "alarms"), [(95, "full", (("a", "NOSPACE"),)), (85, "tight", ())])
    def test_keys_that_fill_the_quota_are_named(self, used: int, fact: str, alarms: tuple[Any, ...]) -> None:
        bench = Bench()
        bench.cluster.alarms = (("a", "NOSPACE"),)
        bench.cluster.sizes = dict.fromkeys("abc", (used * MIB, used * MIB))
        with bench.cluster.at(EtcdTarget("a", "memory")) as etcd:
            etcd.put("/registry/events/shop/one", bytes(80 * MIB))
            etcd.put("/registry/leases/shop/one", b"small")
        text = (
            f"a uses {used} MiB of its quota of 100 MiB for data that is not deleted: events about 80 MiB in 1 keys"
        )
        assert bench.run("disarm")[fact].startswith(text)
        assert bench.cluster.alarms == alarms

    @pytest.mark.parametrize("actor", ["remedy:nospace", "schedule"])
    def test_automatic_maintenance_takes_the_keys_from_the_newest_backup(self, actor: str) -> None:
        bench = Bench()
        bench.cluster.add("/registry/events/shop/one", b"v")
        assert "its keys were not listed" in bench.run("disarm", actor)["tight"]
        backup = BackupRun(bench.cluster, bench.store, name=bench.plan.chosen.cluster)
        backup.carry_out()
        bench.cluster.add("/registry/events/shop/two", b"v")
        assert bench.run("disarm", actor)["tight"].endswith(
            f"{backup.manifest().id} has 1 keys under /registry/events/"
        )

    def test_without_the_alarm_a_file_that_stays_full_is_only_reported(self) -> None:
        bench = Bench()
        assert (list(bench.run("disarm")), bench.acts) == (["tight", "db_bytes"], [])


@pytest.mark.parametrize("actor", ["remedy:fragmented", "schedule"])
def test_automatic_maintenance_compares_only_small_databases_and_says_so(actor: str) -> None:
    bench = Bench()
    assert bench.run("verify", actor) == {"uncompared": UNCOMPARED}
    bench.cluster.sizes = {}
    assert bench.run("verify", actor)["hash_kv"]


def test_members_that_differ_afterwards_are_told() -> None:
    bench = Bench()
    assert bench.run("verify")["hash_kv"]
    bench.cluster.hashes["b"] = 1
    with pytest.raises(Failed, match="the members differ"):
        bench.run("verify")
