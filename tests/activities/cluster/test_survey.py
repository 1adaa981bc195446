"""From a backup to the plan that restores it, on machines and in-memory members."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from itertools import count
from pathlib import Path

import pytest

from activities.cluster.cached_backup_index import CachedBackupIndex
from activities.cluster.survey import MANIFESTS_READ, SurveyTimeouts, has_too_few_running
from quorate.backup.catalogue import find_snapshot_directory, select_newest_manifests
from quorate.backup.marks import Mark, MarkKind, write_mark
from quorate.cluster.data_source import STREAM
from quorate.cluster.state import NOT_ASKED, ClusterState, LastWrites, OutageDetails, RestoreChecks
from quorate.common.advice import Advice
from quorate.common.errors import Archived, Denied, NoAnswer, QuorateError, Unreachable
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.operation_records import encode_result
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Gate, Plan
from quorate.etcd.members import EtcdStatus, EtcdTarget
from quorate.inventory.machines import Jump, Kubernetes
from quorate.inventory.stores import Store as StoreSettings
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.processes import KUBELET_UNIT
from quorate.ports import EtcdClient, ObjectStore
from quorate.remote.command import Node
from quorate.restore.gates import RestoreCase, check_quorum_lost
from quorate.runbooks.row import Outcome
from tests.fakes.etcd import FakeCluster
from tests.fakes.machine import FakeHosts, Unit
from tests.fakes.memory import PlainMemory
from tests.fakes.store import MemoryStores
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.backup.signing import SIGNING_KEY, sign_anew
from tests.support.clock import ManualClock
from tests.support.cluster.demo_cluster import LIVE, SNAPSHOT_BYTES, inventory
from tests.support.cluster.surveyed_cluster import ETCD_ARGV, SurveyedCluster, surveyed

__all__ = ["surveyed"]
pytestmark = pytest.mark.slow

HALF = ("/usr/bin/etcd", "--quota-backend-bytes=4294967296", "--initial-cluster-state=existing")


def test_unchanged_cluster_closes_no_restore_gate(surveyed: SurveyedCluster) -> None:
    assert surveyed.plan().refusals == ()


def test_plan_and_its_ways_give_the_same_loss_after_a_slow_survey(tmp_path: Path) -> None:
    def check_kubeconfig_slowly(_: str) -> str:
        time.sleep(1)  # the loss is printed in whole seconds
        return ""

    surveyed = SurveyedCluster(tmp_path, clock=ManualClock(time.time() - 5))
    whole = inventory(surveyed.root)
    kubernetes = Kubernetes(kubeconfig="file:/there", api_urls=("https://127.0.0.1:6443",))
    demo = whole.clusters["demo"].model_copy(update={"kubernetes": kubernetes})
    surveyed.backup_run.cluster.silent = {"a", "b", "c"}
    surveyor = replace(surveyed.surveyor(), explain_unusable_kubeconfig=check_kubeconfig_slowly)
    plan = surveyor.plan(OperationRequest("restore-1", "demo", demo, whole.stores["here"], "ann", RestoreOptions()))
    (way,) = (each for each in plan.ways if each.id == "backup")
    assert plan.losses[0].endswith(" s of writes so far")
    assert way.loses.startswith(plan.losses[0])
    assert "at most 11 min" in plan.age_losses(plan.surveyed_at + 600).losses[0]  # the bound is rounded up


def test_changed_etcd_flag_refuses_restore_without_override(surveyed: SurveyedCluster) -> None:
    surveyed.runs(HALF, "b")
    evidence = "b: --quota-backend-bytes is 4294967296, at the backup it was 8589934592"
    assert surveyed.plan().refusals == (Gate("config-differs", evidence),)
    assert surveyed.plan("config-differs").refusals == ()


def test_unusable_kubeconfig_refuses_restore(surveyed: SurveyedCluster) -> None:
    whole = inventory(surveyed.root)
    kubernetes = Kubernetes(kubeconfig="file:/gone", api_urls=("https://127.0.0.1:6443",))
    demo = whole.clusters["demo"].model_copy(update={"kubernetes": kubernetes})
    surveyor = replace(surveyed.surveyor(), explain_unusable_kubeconfig="{} is not there".format)
    plan = surveyor.plan(OperationRequest("restore-1", "demo", demo, whole.stores["here"], "ann", RestoreOptions()))
    gates = {gate.id: gate.evidence for gate in plan.refusals}
    assert gates["no-kubeconfig"] == "the API servers could not be verified: file:/gone is not there"


@pytest.mark.parametrize(("serves", "refused"), [(True, True), (False, False)])
def test_missing_api_right_refuses_restore(surveyed: SurveyedCluster, serves: bool, refused: bool) -> None:
    whole = inventory(surveyed.root)
    kubernetes = Kubernetes(kubeconfig="file:/there", api_urls=("https://127.0.0.1:6443",))
    demo = whole.clusters["demo"].model_copy(update={"kubernetes": kubernetes})
    if not serves:
        surveyed.backup_run.cluster.silent = {"a", "b", "c"}
    surveyor = replace(
        surveyed.surveyor(), explain_missing_rights=lambda name, _: f"{name} does not allow this user to list nodes"
    )
    plan = surveyor.plan(OperationRequest("restore-1", "demo", demo, whole.stores["here"], "ann", RestoreOptions()))
    gates = {gate.id: gate.evidence for gate in plan.refusals}
    assert ("does not allow this user to list nodes" in gates.get("no-kubeconfig", "")) is refused


def test_archived_snapshot_refuses_restore_and_names_retrieval_command(
    surveyed: SurveyedCluster,
) -> None:
    def archived(key: str, data: bytes) -> bytes:
        if key.endswith("snapshot.db.zst"):
            raise Archived(f"get {key}: it is in GLACIER", next=Advice("aws s3api restore-object"))
        return data

    surveyed.store.gives_back = archived
    gates = {gate.id: gate.evidence for gate in surveyed.plan().refusals}
    assert gates["sealed"].endswith("it is in GLACIER (`aws s3api restore-object`)")


class TestForwarding:
    """Where sshd forwards no port to etcd, which a verification needs."""

    FORBIDDEN = "its sshd does not forward"

    def plan(self, surveyed: SurveyedCluster, *, answers: bool = True, forward: bool = False) -> Plan:
        whole = inventory(surveyed.root)
        demo = whole.clusters["demo"]
        demo = demo.model_copy(update={"ssh": demo.ssh.model_copy(update={"forward": forward})})
        surveyor = replace(
            surveyed.surveyor(), explain_refused_forwarding=lambda node, *_: f"{node.name}: {self.FORBIDDEN}"
        )
        if not answers:
            surveyor = replace(surveyor, etcds=Slow(surveyed.backup_run.cluster, "b", 99))
        return surveyor.plan(
            OperationRequest("restore-1", "demo", demo, whole.stores["here"], "ann", RestoreOptions())
        )

    def test_restore_without_ssh_forwarding_verifies_members_directly(self, surveyed: SurveyedCluster) -> None:
        for machine in surveyed.backup_run.machines.values():
            machine.files["/usr/sbin/nft"] = ""
        plan = self.plan(surveyed)
        assert "not-forwarded" not in {gate.id for gate in plan.refusals}

    def test_member_unreachable_without_ssh_forwarding_refuses_restore(
        self, surveyed: SurveyedCluster, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setattr("activities.restore.survey.can_connect", lambda url: False)
        (gate,) = [gate for gate in self.plan(surveyed, answers=False).refusals if gate.id == "not-forwarded"]
        assert gate.evidence == f"b: {self.FORBIDDEN}, and this machine cannot reach it directly"
        assert not gate.overridable


@dataclass
class Slow:
    """A cluster one of whose members answers only when it has been asked so often."""

    cluster: FakeCluster
    member: str
    silences: int

    @contextmanager
    def at(self, target: EtcdTarget) -> Iterator[EtcdClient]:
        if target.name == self.member and self.silences:
            self.silences -= 1
            raise Unreachable("it did not answer in time")
        with self.cluster.at(target) as etcd:
            yield etcd


def test_survey_asks_slow_running_member_again(surveyed: SurveyedCluster) -> None:
    whole, cluster = inventory(surveyed.root), surveyed.backup_run.cluster
    cluster.silent, cluster.leader = {"a", "c"}, ""
    surveyed.backup_run.machines["b"].units["etcd.service"] = Unit(argv=ETCD_ARGV, ports=(1, 11))
    surveyed.backup_run.machines["b"].files[f"{LIVE}/member/snap/db"] = "a database"
    surveyor = replace(surveyed.surveyor(), etcds=(slow := Slow(cluster, "b", 6)))
    request = OperationRequest(
        "restore-1", "demo", whole.clusters["demo"], whole.stores["here"], "ann", RestoreOptions(from_member="b")
    )
    source = surveyor.plan(request).chosen.source
    assert source
    assert (source.member, source.how) == ("b", STREAM)
    assert slow.silences == 0


@dataclass
class Starting(FakeHosts):
    """Their kubelets are up when they have been looked at so often."""

    looks: int = 0

    def survey(self, node: Node, look: Probe) -> NodeState:
        self.looks -= 1
        seen = FakeHosts.survey(self, node, look)
        unit = UnitState(KUBELET_UNIT, "loaded", "activating", "auto-restart")
        return replace(seen, units={**seen.units, KUBELET_UNIT: unit}) if self.looks > 0 else seen


def test_survey_waits_for_starting_kubelet(surveyed: SurveyedCluster) -> None:
    hosts, whole = Starting(surveyed.backup_run.machines, looks=5), inventory(surveyed.root)
    request = OperationRequest(
        "restore-1", "demo", whole.clusters["demo"], whole.stores["here"], "ann", RestoreOptions()
    )
    plan = surveyed.surveyor(hosts).plan(request)
    assert hosts.looks <= 0
    assert [gate.id for gate in plan.refusals] == ["quorum-healthy"]


@dataclass
class ExitingMembers:
    """A cluster in which some members exit when all have answered the first queries."""

    cluster: FakeCluster
    exiting: str
    answers: list[str] = field(default_factory=list)
    have_exited: threading.Event = field(default_factory=threading.Event)

    @contextmanager
    def at(self, target: EtcdTarget) -> Iterator[EtcdClient]:
        with self.cluster.at(target) as etcd:
            yield etcd
        self.answers.append(target.name)
        if len(self.answers) >= 2 * len(self.cluster.names):
            self.cluster.silent = set(self.exiting)
            self.cluster.leader = "" if len(self.exiting) > 1 else "a"
            self.have_exited.set()


@dataclass
class LateHosts(FakeHosts):
    may_answer: threading.Event

    def survey(self, node: Node, look: Probe) -> NodeState:
        assert self.may_answer.wait(20)
        return FakeHosts.survey(self, node, look)


@pytest.mark.parametrize("state", ["failed", "active"], ids=["exit before the probe", "exit during the probe"])
@pytest.mark.parametrize(("exiting", "serving"), [("bc", ""), ("abc", ""), ("c", "ab"), ("", "abc")])
def test_members_that_exit_during_survey_do_not_count_for_quorum(
    surveyed: SurveyedCluster, state: str, exiting: str, serving: str
) -> None:
    """The nodes say the same in each case, so only the members can open the gate."""
    for machine in surveyed.backup_run.machines.values():
        machine.units["etcd.service"] = Unit(state)
    members, whole = ExitingMembers(surveyed.backup_run.cluster, exiting), inventory(surveyed.root)
    surveyor = replace(surveyed.surveyor(LateHosts(surveyed.backup_run.machines, members.have_exited)), etcds=members)
    seen = surveyor.survey("demo", whole.clusters["demo"], whole.stores["here"])
    assert bool(check_quorum_lost(RestoreCase(whole.clusters["demo"], seen, manifest()))) is bool(serving)
    assert (set(seen.reads), set(seen.answering)) == (set(serving), set("abc") - set(exiting))


def test_etcd_flags_missing_in_backup_are_not_compared(surveyed: SurveyedCluster) -> None:
    surveyed.backup_run.machines["b"].away = True
    surveyed.backup_run.clock.now += 60
    surveyed.backup_run.carry_out()
    surveyed.backup_run.machines["b"].away = False
    surveyed.runs(HALF, "b")
    assert surveyed.plan().refusals == ()


@dataclass
class Watched(FakeHosts):
    looks: list[tuple[str, Probe]] = field(default_factory=list)

    def survey(self, node: Node, look: Probe) -> NodeState:
        self.looks.append((node.name, look))
        return FakeHosts.survey(self, node, look)


@pytest.mark.parametrize(("silent", "dialled"), [((), {}), (("a", "b", "c"), {"a": "bc", "c": "ab"})])
def test_nodes_dial_each_other_only_without_served_reads(
    surveyed: SurveyedCluster, silent: tuple[str, ...], dialled: dict[str, str]
) -> None:
    """A connection that says nothing leaves a line in the log of a member that works."""
    surveyed.backup_run.cluster.silent = set(silent)
    surveyed.backup_run.machines["b"].away = True
    hosts, whole = Watched(surveyed.backup_run.machines), inventory(surveyed.root)
    surveyed.surveyor(hosts).survey("demo", whole.clusters["demo"], whole.stores["here"])
    ports = {
        "a": ("127.0.0.1:1", "127.0.0.1:11"),
        "b": ("127.0.0.2:1", "127.0.0.2:11"),
        "c": ("127.0.0.3:1", "127.0.0.3:11"),
    }
    found = {name: look.dials for name, look in hosts.looks if look.dials}
    assert found == {name: tuple(at for other in others for at in ports[other]) for name, others in dialled.items()}


@pytest.mark.parametrize("has_ended", [False, True])
def test_refusal_counts_only_if_the_member_still_listens(surveyed: SurveyedCluster, *, has_ended: bool) -> None:
    dialled: list[str] = []

    class Refusing(FakeHosts):
        def survey(self, node: Node, look: Probe) -> NodeState:
            dialled.extend(look.dials)
            listening = frozenset(() if has_ended and dialled else (1, 11))
            return replace(
                FakeHosts.survey(self, node, look), listening=listening, dials=dict.fromkeys(look.dials, "refused")
            )

    surveyed.backup_run.cluster.silent = set("abc")
    hosts, whole = Refusing(surveyed.backup_run.machines), inventory(surveyed.root)
    seen = surveyed.surveyor(hosts).survey("demo", whole.clusters["demo"], whole.stores["here"])
    assert len(seen.outage.dials["a"]) == (0 if has_ended else 4)


@pytest.mark.parametrize("second_result", ["open", "silent"])
def test_silence_of_a_connection_counts_only_if_it_repeats(surveyed: SurveyedCluster, second_result: str) -> None:
    dialled: set[str] = set()

    class Busy(FakeHosts):
        def survey(self, node: Node, look: Probe) -> NodeState:
            result = second_result if node.name in dialled else "silent"
            dialled.update([node.name] if look.dials else [])
            return replace(FakeHosts.survey(self, node, look), dials=dict.fromkeys(look.dials, result))

    surveyed.backup_run.cluster.silent = set("abc")
    hosts, whole = Busy(surveyed.backup_run.machines), inventory(surveyed.root)
    seen = surveyed.surveyor(hosts).survey("demo", whole.clusters["demo"], whole.stores["here"])
    assert list(seen.outage.dials["a"].values()) == [second_result] * 4


def test_survey_finds_own_address_behind_jump_host(surveyed: SurveyedCluster) -> None:
    """A node sees the jump host; where etcd is reached directly it sees us too."""
    whole = inventory(surveyed.root)
    plain = whole.clusters["demo"]
    surveyor = surveyed.surveyor()
    jumping = plain.model_copy(update={"ssh": plain.ssh.model_copy(update={"jump": Jump(host="10.0.0.8")})})
    direct, by_jump = (surveyor.survey("demo", each, whole.stores["here"]).own_addresses for each in (plain, jumping))
    assert (direct, "127.0.0.1" in by_jump) == (NOT_ASKED, True)


def test_survey_tells_empty_answers_from_failed_and_unasked_ones(surveyed: SurveyedCluster) -> None:
    whole = inventory(surveyed.root)
    cluster, store = whole.clusters["demo"], whole.stores["here"]
    healthy = surveyed.surveyor().survey("demo", cluster, store)
    assert (healthy.outage, healthy.writes, healthy.restore) == (OutageDetails(), LastWrites(), RestoreChecks())
    assert (healthy.clock, healthy.writes.samples) == ({}, NOT_ASKED)

    def fail(*_):
        raise Unreachable("the file is damaged")

    surveyed.backup_run.cluster.silent = {"a", "b", "c"}
    assert surveyed.surveyor().survey("demo", cluster, store).writes.samples == ()
    damaged = replace(surveyed.surveyor(), read_clock=fail, read_samples=fail).survey("demo", cluster, store)
    assert damaged.clock == damaged.writes.samples == NoAnswer("the file is damaged")


def test_survey_records_why_member_serves_no_read(surveyed: SurveyedCluster) -> None:
    surveyed.backup_run.cluster.silent = {"b"}
    whole = inventory(surveyed.root)
    seen = surveyed.surveyor().survey("demo", whole.clusters["demo"], whole.stores["here"])
    assert sorted(seen.reads) == ["a", "c"]
    assert seen.read_errors == {"b": "b: failed to connect"}


def test_survey_does_not_wait_for_reads_without_possible_quorum(surveyed: SurveyedCluster) -> None:
    """One answers and has no leader; the others have ended, as their own nodes say."""
    whole, waiting = inventory(surveyed.root), threading.Event()
    cluster = surveyed.backup_run.cluster
    cluster.leader, cluster.silent = "", {"b", "c"}
    surveyor = surveyed.surveyor()
    object.__setattr__(surveyor, "_read_revision", lambda _: waiting.wait(20))
    for name in ("b", "c"):
        surveyed.backup_run.machines[name].units["etcd.service"] = Unit(state="failed", argv=ETCD_ARGV)
    began = time.monotonic()
    try:
        seen = surveyor.survey("demo", whole.clusters["demo"], whole.stores["here"])
    finally:
        waiting.set()
    assert time.monotonic() - began < 10
    assert not seen.has_quorum
    assert seen.read_errors["a"] == "too few members run for a quorum"


@dataclass
class Electing:
    """A cluster whose leader has just died; it votes when it has been asked so often for a read."""

    cluster: FakeCluster
    refusals: int
    kind: type[QuorateError] = Unreachable

    @contextmanager
    def at(self, target: EtcdTarget) -> Iterator[EtcdClient]:
        with self.cluster.at(target) as etcd:
            yield Elected(self, etcd)


@dataclass
class Elected:
    electing: Electing
    etcd: EtcdClient

    def look(self) -> EtcdStatus:
        return self.etcd.look()

    def hash_kv(self, revision: int):
        return self.etcd.hash_kv(revision)

    def linearizable_revision(self) -> int:
        if self.electing.refusals:
            self.electing.refusals -= 1
            raise self.electing.kind("etcdserver: leader changed")
        self.electing.cluster.leader = "b"
        return self.etcd.linearizable_revision()


@pytest.mark.parametrize(("refusals", "leader"), [(6, "b"), (9999, "")])
def test_survey_waits_for_election_before_quorum_counts_as_lost(
    surveyed: SurveyedCluster, refusals: int, leader: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The leader was killed a moment ago: the others answer, and know of nobody who leads."""
    monkeypatch.setattr("activities.cluster.survey.ELECTION_S", 1.0)
    whole, cluster = inventory(surveyed.root), surveyed.backup_run.cluster
    cluster.leader, cluster.silent = "", {"a"}
    surveyor = replace(surveyed.surveyor(), etcds=Electing(cluster, refusals))
    seen = surveyor.survey("demo", whole.clusters["demo"], whole.stores["here"])
    assert seen.has_quorum is bool(leader)
    assert set(seen.reads) <= {"b", "c"}
    assert {each.leader for each in seen.answering.values()} == {cluster.id_of(leader)}


def test_survey_waits_for_a_leader_under_the_alarm_corrupt_without_a_read(surveyed, monkeypatch) -> None:
    whole, cluster, looks = inventory(surveyed.root), surveyed.backup_run.cluster, count()
    cluster.leader, cluster.silent, cluster.alarms = "", {"a"}, (("a", "CORRUPT"),)

    def look(self):
        cluster.leader = "b" if next(looks) >= 5 else ""
        return self.etcd.look()

    monkeypatch.setattr(Elected, "look", look)
    surveyor = replace(surveyed.surveyor(), etcds=Electing(cluster, 9999))
    seen = surveyor.survey("demo", whole.clusters["demo"], whole.stores["here"])
    assert (seen.has_quorum, seen.has_majority) == (False, True)


@pytest.mark.parametrize(("alarms", "kind"), [((("a", "CORRUPT"),), Unreachable), ((), Denied)])
def test_survey_does_not_wait_for_election_during_alarm_or_refusal(
    surveyed: SurveyedCluster, alarms: tuple[tuple[str, str], ...], kind: type[QuorateError]
) -> None:
    whole, cluster = inventory(surveyed.root), surveyed.backup_run.cluster
    cluster.alarms = alarms
    surveyor = replace(surveyed.surveyor(), etcds=(electing := Electing(cluster, 9999, kind)))
    seen = surveyor.survey("demo", whole.clusters["demo"], whole.stores["here"])
    assert not seen.has_quorum
    assert 9999 - electing.refusals == len(cluster.names)


@pytest.mark.parametrize(
    ("states", "away", "few"),
    [
        (("active", "failed", "failed"), "", True),
        (("active", "active", "failed"), "", False),
        (("failed", "failed", "failed"), "", True),
        (("failed", "failed", "failed"), "b", True),
        (("active", "failed", "failed"), "b", False),  # b may run where nobody can look
        (("failed", "activating", "activating"), "", False),
    ],
)
def test_unreachable_member_counts_as_possibly_running(
    states: tuple[str, ...], away: str, few: bool, tmp_path: Path
) -> None:
    units = {
        name: UnitState("etcd.service", "loaded", state, pid=int(state == "active"))
        for name, state in zip("abc", states, strict=True)
    }
    nodes: dict[str, NodeState | NoAnswer] = {
        name: NoAnswer("no route") if name == away else NodeState(units={"etcd.service": unit})
        for name, unit in units.items()
    }
    heard: dict[str, EtcdStatus | NoAnswer] = dict.fromkeys("abc", NoAnswer("refused"))
    assert has_too_few_running(inventory(tmp_path).clusters["demo"], nodes, heard) is few


class TestThousandsOfBackups:
    """A look at a cluster, such as the first screen, reads the newest of what is remembered."""

    MANY = 1100

    def looked(self, surveyed: SurveyedCluster, *, within_s: float) -> ClusterState:
        whole = inventory(surveyed.root)
        clock = ManualClock(2e9).time  # after all backups
        surveyor = replace(
            surveyed.surveyor(),
            open_backup_index=lambda at, name: CachedBackupIndex(self.memory, at.place, name, clock),
        )
        return replace(surveyor, within_s=within_s).survey("demo", whole.clusters["demo"], whole.stores["here"])

    @pytest.fixture
    def full(self, tmp_path: Path) -> SurveyedCluster:
        self.memory = PlainMemory()
        surveyed = SurveyedCluster(tmp_path)
        for each in map(sign_anew, map(manifest, range(41, 41 + self.MANY))):
            surveyed.store.objects |= {each.key: SNAPSHOT_BYTES, each.manifest_key: each.encode()}
        return surveyed

    def test_survey_reads_newest_of_many_backups_and_counts_others(self, full: SurveyedCluster) -> None:
        whole = self.looked(full, within_s=0)
        assert (len(whole.manifests), whole.backups.older_count) == (self.MANY + 1, 0)
        found = self.looked(full, within_s=150)
        assert (len(found.manifests), found.backups.older_count) == (MANIFESTS_READ, self.MANY + 1 - MANIFESTS_READ)
        assert found.counting[-1] == whole.counting[-1]
        assert found.backups.compared_at

    def test_survey_reads_restore_records_listed_in_cached_index(self, full: SurveyedCluster) -> None:
        self.looked(full, within_s=0)
        done = OperationResult(
            "restore-1", Outcome.RESTORED, "demo/x-41", 41, cluster_id="c2", previous_cluster_id="c0"
        )
        full.store.objects["demo/operations/restore-1/outcome.json"] = encode_result(done).encode()
        assert self.looked(full, within_s=150).lineages == ()
        whole = self.looked(full, within_s=0)
        assert [each.operation for each in whole.lineages] == ["restore-1"]
        assert self.looked(full, within_s=150).lineages == whole.lineages

    def test_survey_reads_all_backups_when_newest_are_quarantined(self, full: SurveyedCluster) -> None:
        for each in select_newest_manifests(full.store.ls("demo/"), MANIFESTS_READ):
            write_mark(
                full.store,
                Mark(
                    find_snapshot_directory(each.key), MarkKind.QUARANTINED, BACKUP_TIME, "ada", "verify-1", "damaged"
                ),
                SIGNING_KEY,
            )
        whole = self.looked(full, within_s=0)
        found = self.looked(full, within_s=150)
        assert (found.manifests, found.backups.older_count) == (whole.manifests, 0)
        assert len(found.counting) == self.MANY + 1 - MANIFESTS_READ


@dataclass
class Hanging(FakeHosts):
    """Some of its machines let nobody in, and refuse nobody."""

    hanging: tuple[str, ...] = ()
    over: threading.Event = field(default_factory=threading.Event)

    def survey(self, node: Node, look: Probe) -> NodeState:
        if node.name in self.hanging:
            self.over.wait(30)
        return FakeHosts.survey(self, node, look)


def test_survey_ends_in_time_with_hanging_nodes(surveyed: SurveyedCluster) -> None:
    """Two of three nodes hang, and their members with them; what the third says is told all the same."""
    whole, hosts = inventory(surveyed.root), Hanging(surveyed.backup_run.machines, ("b", "c"))
    surveyed.backup_run.cluster.silent, surveyed.backup_run.cluster.leader = {"b", "c"}, ""
    surveyor = replace(surveyed.surveyor(hosts), timeouts=SurveyTimeouts(0.5, 1.0, 1.0, 0.5))
    object.__setattr__(surveyor, "_read_revision", lambda _: hosts.over.wait(30))
    began = time.monotonic()
    try:
        seen = surveyor.survey("demo", whole.clusters["demo"], whole.stores["here"])
        took_s = time.monotonic() - began
    finally:
        hosts.over.set()
    assert took_s < 10
    assert list(seen.reachable) == ["a"]
    assert seen.unreachable["b"] == NoAnswer("b did not answer within 1 s")
    assert seen.read_errors["a"] == "a did not answer within 0.5 s"
    assert not seen.has_quorum
    assert seen.manifests


def test_survey_names_what_it_waits_for(surveyed: SurveyedCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("activities.cluster.survey.LATE_S", 0.3)
    whole, hosts, told = inventory(surveyed.root), Hanging(surveyed.backup_run.machines, ("b", "c")), list[str]()

    def tell(text: str) -> None:
        told.append(text)
        hosts.over.set()

    surveyor = replace(surveyed.surveyor(hosts), report_progress=tell)
    seen = surveyor.survey("demo", whole.clusters["demo"], whole.stores["here"])
    assert told == ["still waiting for b, c"]
    assert sorted(seen.reachable) == ["a", "b", "c"]
    surveyor.survey("demo", whole.clusters["demo"], whole.stores["here"])
    assert len(told) == 1


class Away(MemoryStores):
    """It refuses nobody, and says nothing."""

    def at(self, settings: StoreSettings) -> ObjectStore:
        time.sleep(5)
        raise Unreachable("the store does not answer")


@pytest.mark.parametrize("before", [True, False])
def test_survey_waits_for_slow_store_only_before_first_index(surveyed: SurveyedCluster, before: bool) -> None:
    """Whoever reads ten thousand manifests for the first time is not cut off; whoever has read them needs the new."""
    whole, memory = inventory(surveyed.root), PlainMemory()
    cluster, store = whole.clusters["demo"], whole.stores["here"]
    surveyor = replace(
        surveyed.surveyor(),
        open_backup_index=lambda settings, name: CachedBackupIndex(memory, settings.place, name),
        timeouts=SurveyTimeouts(0.5, 1.0, 0.5, 0.5),
    )
    if before:
        assert surveyor.survey("demo", cluster, store).store_error == ""
    away = replace(surveyor, stores=Away(surveyed.store))
    said = away.survey("demo", cluster, store).store_error
    assert said == ("the store did not answer within 0.5 s" if before else "the store does not answer")
