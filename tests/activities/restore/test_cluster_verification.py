"""The restored cluster is proved before anybody is admitted, on in-memory members."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace

import pytest
from temporalio.testing import ActivityEnvironment

from activities.restore.cluster_verification import ClusterActivities
from quorate.common.converge import Receipt
from quorate.common.errors import Corrupt, DidNotConverge, Failed, NotForwarded, Refusal, Unreachable
from quorate.engine.step_input import ClusterStepInput
from quorate.etcd.members import HashKV, compute_cluster_id, compute_member_id
from quorate.node.data.data_directory import DataDir, NodeClaim
from quorate.node.supervision.distribution_unit import K3sUnit
from quorate.remote.command import Node
from quorate.restore.canary_writes import CANARY_S
from tests.fakes.etcd import FakeCluster, FakeEtcd
from tests.fakes.machine import FakeHosts, Machine
from tests.support.clock import ManualClock
from tests.support.cluster.demo_cluster import LIVE
from tests.support.demo_plans import plan
from tests.support.journal import MemoryJournal
from tests.support.restore.restore_on_fakes import healthy_machine
from tests.support.services import memory_services

STATUS = '{"hash":1,"revision":41,"totalKey":20}'
MARK = 12_345
CANARY = "quorate/canary/restore-1"


class Tunnels:
    @contextmanager
    def tunnel(self, node: Node, host: str, port: int) -> Iterator[str]:
        yield f"{host}:{port}"


class NoTunnels:
    """As of an sshd with `AllowTcpForwarding no`."""

    @contextmanager
    def tunnel(self, node: Node, host: str, port: int) -> Iterator[str]:
        raise NotForwarded(f"{node.name} does not forward to {host}:{port}")
        yield ""


def restored(keys: int = 20) -> FakeCluster:
    """As the snapshot of tests/support/demo_plans.py comes back without a bump: 20 keys at revision 41."""
    shares = plan().chosen.shares
    ids = {share.member: compute_member_id(share.peer_urls, plan().token) for share in shares}
    cluster = FakeCluster(id=compute_cluster_id(ids.values()), ids=ids)
    for number in range(keys):
        cluster.add(f"/registry/{number}", b"v")
    while cluster.revision < 41:
        cluster.add("/registry/0", b"again")
    return cluster


@dataclass
class StoppedMembers:
    machines: dict[str, Machine]

    def __contains__(self, name: str) -> bool:
        return self.machines[name].units["etcd.service"].state != "active"


def swapped_machine(name: str) -> Machine:
    machine = healthy_machine(name)
    machine.directories.add(f"{LIVE}.before-restore-1")
    machine.tables.add("inet quorate")
    return machine


@dataclass
class RestoredCluster:
    cluster: FakeCluster = field(default_factory=restored)
    mark: int = MARK
    bump: int = 0
    machines: dict[str, Machine] = field(default_factory=lambda: {name: swapped_machine(name) for name in "abc"})
    notes: MemoryJournal = field(default_factory=MemoryJournal)
    clock: ManualClock = field(default_factory=ManualClock)
    beats: list[str] = field(default_factory=list)

    @property
    def members(self) -> ClusterActivities:
        hosts, tick = FakeHosts(self.machines), self.beats.append
        services = memory_services(self.journal, hosts=hosts, etcds=self.cluster, clock=self.clock, tick=tick)
        return ClusterActivities(services, Tunnels())

    def journal(self, _: str) -> MemoryJournal:
        return self.notes

    def task(self, key: str) -> ClusterStepInput:
        whole = plan()
        whole = replace(whole, mark=self.mark, chosen=replace(whole.chosen, bump=self.bump))
        step = next(step for step in whole.chosen.steps if step.key == key)
        step = replace(step, patience_s=step.patience_s + (CANARY_S if self.mark else 0))
        (task,) = whole.build_step_inputs(step, 9, "ann")
        assert isinstance(task, ClusterStepInput)
        return task

    def verify(self) -> Receipt:
        return ActivityEnvironment().run(self.members.verify, self.task("verify"))

    def compare(self) -> Receipt:
        for name, machine in self.machines.items():
            share = next(share for share in plan().chosen.shares if share.member == name)
            home = NodeClaim(share.node.lock_dir, share.node.cluster, "restore-1").home
            machine.files[DataDir(share.data_dir, "restore-1", home).digest] = STATUS
        return ActivityEnvironment().run(self.members.same, self.task("compare"))


@pytest.mark.parametrize("last_content", ["records", "other records"])
def test_nodes_with_different_checksums_are_compared_by_content(last_content: str) -> None:
    restored_cluster = RestoredCluster(mark=0)
    task = restored_cluster.task("compare")
    for number, (share, content) in enumerate(zip(task.shares, ("records", "records", last_content), strict=True)):
        data, files = share.get_data_dir(task.operation), restored_cluster.machines[share.member].files
        files[data.digest], files[f"{data.member}/snap/db"] = f"{number} 4096", content
    if last_content == "records":
        assert '"hash"' in ActivityEnvironment().run(restored_cluster.members.same, task).facts["staged"]
    else:
        with pytest.raises(Corrupt, match="the nodes staged different content"):
            ActivityEnvironment().run(restored_cluster.members.same, task)


def test_members_are_verified_directly_without_ssh_forwarding() -> None:
    restored_cluster = RestoredCluster()
    members = replace(restored_cluster.members, tunnels=NoTunnels())
    assert ActivityEnvironment().run(members.verify, restored_cluster.task("verify")).facts["served_revision"]


@pytest.mark.parametrize("is_compacted", [False, True])
def test_distribution_is_verified_although_its_control_plane_has_written(is_compacted: bool) -> None:
    restored_cluster = RestoredCluster(mark=0)
    written = restored_cluster.cluster.add("/registry/leases/new", b"v")
    restored_cluster.cluster.compacted = written if is_compacted else 0
    task = restored_cluster.task("verify")
    shares = tuple(replace(each, etcd=K3sUnit("etcd", "k3s.service"), control=()) for each in task.shares)
    facts = ActivityEnvironment().run(restored_cluster.members.verify, replace(task, shares=shares)).facts
    assert (int(facts["served_revision"]), "uncounted" in facts) == (written + 1, is_compacted)


@pytest.mark.parametrize("member", ["a", "b", "c"])
def test_restored_member_with_another_hash_fails_verification(member: str) -> None:
    restored_cluster = RestoredCluster(mark=0)
    restored_cluster.cluster.hashes[member] = 7
    with pytest.raises(Failed, match="the members differ"):
        restored_cluster.verify()


class TestCanaryWrites:
    def test_canary_writes_pass_and_compact_all_served_revisions(self) -> None:
        restored_cluster = RestoredCluster()
        facts = restored_cluster.verify().facts
        assert int(facts["served_revision"]) > MARK
        assert restored_cluster.cluster.compacted == MARK + 1
        assert restored_cluster.beats
        with pytest.raises(Failed, match="compacted"):
            restored_cluster.cluster.keys(MARK)

    def test_canary_writes_are_two_audit_records_and_leave_no_key(self) -> None:
        restored_cluster = RestoredCluster()
        restored_cluster.verify()
        assert restored_cluster.notes.acts[:2] == [
            f"verify a: etcd put {CANARY} until {MARK} -> ActRun",
            f"verify a: etcd compact {MARK + 1} -> ActRun",
        ]
        assert len(restored_cluster.cluster.keys()) == 20

    def test_member_hashes_are_compared_while_canary_key_exists(self) -> None:
        restored_cluster, live = RestoredCluster(), list[bool]()

        def hashing(found: HashKV) -> HashKV:
            live.append(restored_cluster.cluster.keys().get(CANARY) is not None)
            return found

        restored_cluster.cluster.hashing = hashing
        restored_cluster.verify()
        assert live == [True, True, True]

    def test_interrupted_canary_writes_are_continued(self) -> None:
        restored_cluster = RestoredCluster()
        for _ in range(5000):
            restored_cluster.cluster.add(CANARY, b"")
        assert int(restored_cluster.verify().facts["served_revision"]) == MARK + 2

    def test_verification_completes_after_death_past_target_revision(self) -> None:
        restored_cluster = RestoredCluster()
        restored_cluster.verify()
        restored_cluster.cluster.add(CANARY, b"a")  # died before its delete
        assert int(restored_cluster.verify().facts["served_revision"]) > MARK

    def test_missing_keys_are_noticed_past_target_revision(self) -> None:
        restored_cluster = RestoredCluster()
        restored_cluster.verify()
        restored_cluster.cluster.add("/registry/7", None)
        with pytest.raises(Failed, match="keys are missing: : 19 of 20"):
            restored_cluster.verify()

    def test_canary_writes_do_not_start_on_wrong_snapshot(self) -> None:
        restored_cluster = RestoredCluster(restored(19))
        with pytest.raises(Failed, match="keys are missing"):
            restored_cluster.verify()
        assert restored_cluster.cluster.revision == 41

    def test_slow_canary_writes_report_progress_at_deadline(self, monkeypatch: pytest.MonkeyPatch) -> None:
        restored_cluster = RestoredCluster()
        put = FakeEtcd.put

        def slowly(etcd: FakeEtcd, key: str, value: bytes) -> int:
            restored_cluster.clock.now += 0.1
            return put(etcd, key, value)

        monkeypatch.setattr(FakeEtcd, "put", slowly)
        with pytest.raises(DidNotConverge, match=rf"was reached at revision 8000 of {MARK}; a retry continues"):
            restored_cluster.verify()

    def test_silent_member_is_not_given_time_of_canary_writes(self, monkeypatch: pytest.MonkeyPatch) -> None:
        restored_cluster = RestoredCluster()
        monkeypatch.setattr("activities.restore.cluster_verification.POLL_S", 5.0)
        began = restored_cluster.clock.monotonic()
        restored_cluster.cluster.silent = {"a", "b", "c"}
        with pytest.raises(Unreachable):
            restored_cluster.verify()
        assert restored_cluster.clock.monotonic() - began < 2 * 120

    def test_no_canary_writes_after_revision_bump(self) -> None:
        restored_cluster = RestoredCluster(mark=0, bump=10**9)
        restored_cluster.cluster.revision += 10**9
        assert restored_cluster.verify().facts["served_revision"] == str(10**9 + 42)
        assert not [act for act in restored_cluster.notes.acts if "until" in act or "compact" in act]

    def test_missing_revision_bump_is_noticed(self) -> None:
        with pytest.raises(Failed, match="the revision is too low: the first write got revision 42"):
            RestoredCluster(mark=0, bump=10**9).verify()


class TestMemberComparison:
    def test_cluster_at_planned_revision_may_be_stopped(self) -> None:
        assert RestoredCluster().compare().facts == {"staged": STATUS}

    def test_cluster_far_past_planned_revision_is_not_stopped(self) -> None:
        restored_cluster = RestoredCluster()
        while restored_cluster.cluster.revision < MARK:
            restored_cluster.cluster.add("/registry/0", b"more")
        with pytest.raises(Refusal, match=f"is now at revision {MARK}, too close to {MARK}.*nothing was stopped"):
            restored_cluster.compare()
        assert RestoredCluster(restored_cluster.cluster, mark=0, bump=10**9).compare()

    def test_silent_members_do_not_prevent_the_stop(self) -> None:
        restored_cluster = RestoredCluster()
        restored_cluster.cluster.silent = {"a", "b", "c"}
        assert restored_cluster.compare()

    def test_member_that_has_stopped_is_started_again(self) -> None:
        restored_cluster = RestoredCluster(mark=0)
        machine = restored_cluster.machines["b"]
        machine.units["etcd.service"].state = "inactive"
        machine.files["/var/lib/quorate/fence/etcd.service"] = ""
        restored_cluster.cluster.silent = StoppedMembers(restored_cluster.machines)
        began = restored_cluster.clock.monotonic()
        assert restored_cluster.verify().facts["served_revision"] == "42"
        assert restored_cluster.clock.monotonic() - began < 10
        assert not machine.exists("/var/lib/quorate/fence/etcd.service")

    def test_member_that_does_not_start_again_is_named_at_once(self) -> None:
        restored_cluster = RestoredCluster(mark=0)
        restored_cluster.machines["b"].units["etcd.service"].state = "failed"
        restored_cluster.machines["b"].breaks = "systemctl start"
        restored_cluster.cluster.silent = {"b"}
        began = restored_cluster.clock.monotonic()
        with pytest.raises(DidNotConverge, match=r"^b: etcd has stopped, and does not start again: .*it is broken"):
            restored_cluster.verify()
        assert restored_cluster.clock.monotonic() - began < 10

    def test_restored_cluster_without_leader_fails_verification(self) -> None:
        restored_cluster = RestoredCluster()
        restored_cluster.cluster.leader = ""
        with pytest.raises(Unreachable):
            restored_cluster.verify()
