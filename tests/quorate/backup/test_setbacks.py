"""Data that has gone back behind Quorate's records stays suspect until a restore or an accepted backup."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from activities.backup.setback_check import FOLLOWER_WAIT_S, SetbackCheck
from quorate.backup.catalogue import (
    BackupIndex,
    Setback,
    Verification,
    find_newest_backup,
    load_backup_index,
    load_manifests,
)
from quorate.backup.marks import UNMARKED, MarkKind
from quorate.backup.retention import RetentionContext, decide_retention
from quorate.cluster.records import ClusterRecords
from quorate.cluster.state import Lineage
from quorate.common.converge import Receipt
from quorate.common.errors import NoAnswer, Unreachable
from quorate.continuous.follower_state import ChainEnd, FollowerState
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.recovery_options import advise_restore_despite_claim
from quorate.diagnosis.rules import collect_findings
from quorate.engine.operation import OperationResult, StepRecord
from quorate.engine.operation_records import encode_result
from quorate.engine.step_results import KeyListing
from quorate.etcd.data_loss import LossAccount
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.revision_clock import RevisionSample
from quorate.inventory.backup_policy import Retention
from quorate.node.facts.probe import NodeState, PathState, UnitState
from quorate.node.supervision.systemd import SystemdUnit
from quorate.restore.durations import close_loss_account
from quorate.runbooks.row import Outcome
from tests.fakes.etcd import CLUSTER, FakeCluster
from tests.support.backup.backup_steps import BackupRun
from tests.support.backup.manifests import BACKUP_TIME, manifest, prod_manifest, store_with
from tests.support.cluster.cluster_states import HEALTHY, node_with_etcd
from tests.support.cluster.demo_cluster import LIVE, inventory
from tests.support.demo_plans import plan
from tests.support.monitoring.daemon_metrics import MonitoredCluster
from tests.support.state_changes import build_state, change_state
from worker.daemon.monitoring.backup_watches import SetbackWatch

CHAIN = f"000001-20270115T080000Z-{CLUSTER}"
BUMPED = 10**9


class Backups(BackupRun):
    """Backups of one name, a minute apart, with what the daemon's machine has recorded."""

    follower = note = None
    heights = ()  # of the revision clock: time, cluster id and revision

    @property
    def snapshots(self):
        def read_clock(_cluster, since):
            return {id_: revision for at, id_, revision in self.heights if at >= since}

        notes = {"read_note": lambda _cluster: self.note, "keep_note": lambda _, note: setattr(self, "note", note)}
        return replace(super().snapshots, setbacks=SetbackCheck(lambda _cluster: self.follower, read_clock, **notes))

    def take(self, revision, cluster_id=CLUSTER, accepted=""):
        self.clock.now += 60
        self.cluster, self.accepted = FakeCluster(id=cluster_id, revision=revision - 1), accepted
        self.cluster.add("/key", b"value")
        return self.carry_out().outcome

    def follow(self, revision, **more):
        now = self.clock.now + 30
        self.follower = FollowerState("prod", now, CHAIN, "a", stored_revision=revision, stored_at=now, **more)

    def restore(self, before, after, *, admit="done", outcome=Outcome.RESTORED):
        self.clock.now += 60
        steps, name = (StepRecord("admit", "a", admit, self.clock.now),), f"restore-{self.clock.now:.0f}"
        result = OperationResult(
            name, outcome, "prod/x", 1, steps=steps, cluster_id=after, previous_cluster_id=before
        )
        self.store.objects[f"prod/operations/{name}/outcome.json"] = encode_result(result).encode()

    @property
    def latest(self):
        return find_newest_backup(load_manifests(self.store, "prod"), ()).revision


@pytest.fixture
def backups():
    made = Backups()
    assert made.take(300) == "verified"
    return made


def test_backups_stay_suspect_after_the_cluster_has_passed_the_revision_of_the_log(backups):
    backups.follow(500)
    assert backups.take(310) == "suspect"
    backups.follower = backups.note = None  # as on another machine: only the store remembers
    assert (backups.take(900), backups.latest) == ("suspect", 300)
    assert load_manifests(backups.store, "prod")[-1].setback == Setback(CLUSTER, 500)


@pytest.mark.parametrize("cluster_id", [CLUSTER, "ab"])
def test_backups_stay_suspect_if_no_store_shows_the_first_suspect_one(backups, cluster_id):
    before = dict(backups.store.objects)
    assert backups.take(200, cluster_id) == "suspect"
    backups.store.objects = before
    assert (backups.take(400, cluster_id), backups.latest) == ("suspect", 300)
    assert backups.take(410, cluster_id, accepted="it is rebuilt") == "degraded"
    assert backups.take(420, cluster_id) == "verified"


@pytest.mark.parametrize("is_only_lagging", [False, True])
def test_daemon_remembers_a_setback_although_its_extra_backup_fails(tmp_path, is_only_lagging):
    site = MonitoredCluster(tmp_path)
    site.keep(manifest(300).model_copy(update={"created_at": datetime(2026, 1, 1, tzinfo=UTC)}))
    site.cluster.revision = 400 if is_only_lagging else 200
    site.cluster.behind = dict.fromkeys("abc", 200 * is_only_lagging)
    exporter = site.exporter()
    exporter.look()
    (monitor,) = exporter.monitor.clusters
    SetbackWatch(monitor, None, lambda start: start.close()).back_up_if_behind()
    note = monitor.wiring.noted_setbacks.read("demo")
    counting = (monitor.measured_backup,)
    setback = ClusterRecords(counting, counting, noted_setback=note).find_setback("c1", 400)
    assert setback == (None if is_only_lagging else Setback("c1", 300))


def test_other_data_under_a_known_revision_is_suspect(backups):
    backups.follow(900, gaps=(ChainEnd(CHAIN, 500, "other-content", "", backups.clock.now + 20),))
    assert backups.take(900) == "suspect"


def test_log_that_has_grown_since_the_member_was_chosen_proves_nothing(backups):
    backups.take(400)
    backups.clock.now += 60
    task = replace(backups.chosen(), turn=2, step="stream")
    backups.follow(backups.cluster.add("/later", b"x"))
    assert backups.environment.run(backups.snapshots.stream, task).setback is None


def test_backup_waits_a_limited_time_for_a_follower_that_watches_no_member(backups):
    began = backups.clock.now
    backups.follower = FollowerState("prod", began, CHAIN)
    backups.chosen()
    assert backups.clock.now - began == pytest.approx(FOLLOWER_WAIT_S, abs=0.5)


@pytest.mark.parametrize("cluster_id", [CLUSTER, "ab"])
def test_accepted_backup_is_the_new_reference(backups, cluster_id):
    backups.heights = ((backups.clock.now + 30, CLUSTER, 5000),)
    backups.follow(5000)
    assert backups.take(20, cluster_id) == "suspect"
    assert backups.take(30, cluster_id, accepted="it is rebuilt") == "degraded"
    assert (backups.take(40, cluster_id), backups.latest) == ("verified", 40)
    assert backups.take(35, cluster_id) == "suspect"


def test_finished_restore_ends_a_setback_and_one_by_hand_does_not(backups):
    backups.follow(500)
    assert backups.take(310) == "suspect"
    assert backups.take(BUMPED, "ab") == "suspect"
    backups.restore(CLUSTER, "cd")
    assert backups.take(BUMPED + 5, "cd") == "verified"


def test_replaced_cluster_is_suspect_before_its_successor_has_a_backup(backups):
    backups.restore(CLUSTER, "ab")
    assert (backups.take(900), backups.latest) == ("suspect", 300)
    assert backups.take(910, accepted="the old machines are right") == "degraded"
    assert backups.take(920) == "verified"


@pytest.mark.parametrize("cluster_id", [CLUSTER, "ab"])
def test_restore_that_has_let_no_client_in_replaces_nothing(backups, cluster_id):
    backups.restore(CLUSTER, "ab", admit="pending", outcome=Outcome.HELD)
    assert backups.take(400, cluster_id) == "verified"


def test_true_cluster_counts_again_after_one_with_another_id_has_served(backups):
    assert [backups.take(20, "ab"), backups.take(400)] == ["suspect", "verified"]


def test_snapshot_of_kept_data_does_not_make_its_cluster_the_true_one():
    first, second = prod_manifest(0, "a"), prod_manifest(20, "b", BUMPED)
    kept = prod_manifest(30, "a").model_copy(update={"operation": "restore-2"})
    link = Lineage("restore-1", "a", "b", BUMPED, ended_at=BACKUP_TIME.timestamp() + 600)
    records = ClusterRecords((first, second, kept), (first, second, kept), (link,))
    assert (records.current, records.find_setback("b", BUMPED)) == ("b", None)


def forge_backup(backups, revision):
    forged = prod_manifest(revision=revision, started=backups.clock.now + 30)
    backups.store.objects |= store_with(forged).objects | {
        forged.manifest_key: forged.model_copy(update={"signature": ""}).encode()
    }


def test_unsigned_backup_neither_ends_a_setback_nor_begins_one(backups):
    backups.follow(500)
    assert backups.take(310) == "suspect"
    backups.follower = None
    forge_backup(backups, 320)
    assert backups.take(900) == "suspect"
    backups.take(910, accepted="it is right")
    forge_backup(backups, BUMPED)
    backups.take(920)
    assert [each.setback for each in load_manifests(backups.store, "prod") if each.revision == 920] == [None]


def test_record_of_a_restore_that_only_the_store_has_replaces_nothing():
    only = prod_manifest(0, "a")
    forged = Lineage("restore-9", "a", "b", BUMPED, ended_at=BACKUP_TIME.timestamp() + 600, is_own=False)
    records = ClusterRecords((only,), (only,), (forged,))
    assert (records.find_setback("a", 100), records.find_setback("b", BUMPED)) == (None, None)


def test_restored_cluster_is_not_suspect_although_the_last_backup_is_dated_after_the_restore():
    ahead = prod_manifest(120, "a")
    link = Lineage("restore-1", "a", "b", BUMPED, ended_at=BACKUP_TIME.timestamp())
    assert ClusterRecords((ahead,), (ahead,), (link,)).find_setback("b", BUMPED) is None


def build_backups_of_setback():
    suspect = manifest(5).model_copy(
        update={
            "created_at": BACKUP_TIME + timedelta(hours=1),
            "outcome": "suspect",
            "verification": Verification(unchecked=(Setback("c1", 500).encode(),)),
        }
    )
    return manifest(300), suspect


def diagnose_stopped(tmp_path, disks, **changes):
    """Diagnose frozen members whose cluster has gone back behind revision 500, and has served 5."""
    bar = SystemdUnit("etcd", "etcd.service")
    unit = UnitState("etcd.service", "loaded", "inactive", argv=("/usr/bin/etcd",), drop_ins=(bar.drop_in,))
    paths = dict.fromkeys(
        (f"{LIVE}/member/snap/db", bar.flag), PathState("regular file", "etcd:etcd", "600", "1", 99)
    )
    nodes = dict.fromkeys("abc", NodeState(now=1.0, units={"etcd.service": unit}, paths=paths))
    facts = {"manifests": build_backups_of_setback(), "disks": disks, **changes}
    seen = build_state(nodes, dict.fromkeys("abc", NoAnswer("connection refused")), **facts)
    findings = collect_findings(DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], seen, BACKUP_TIME))
    return [(way.id, way.member) for way in findings[0].ways]


def build_log(revision, term=2):
    return LogPosition("c1", "1", term, revision + 9, revision + 9, revision, revision)


def test_no_thaw_is_advised_after_a_setback_if_the_disks_were_not_read_in_time(tmp_path):
    late = dict.fromkeys("abc", NoAnswer("no answer within 3 s", Unreachable.kind, late=True))
    assert diagnose_stopped(tmp_path, late) == [("backup", ""), ("suspect-state", "")]


@pytest.mark.parametrize(("last_served", "first_way"), [(9, ("from-member", "a")), (690, ("backup", ""))])
def test_disks_that_are_mounted_again_are_told_from_a_cluster_that_has_refilled(tmp_path, last_served, first_way):
    samples = (RevisionSample(1.0, 2.0, "c1", last_served),)
    assert diagnose_stopped(tmp_path, dict.fromkeys("abc", build_log(700)), samples=samples)[0] == first_way


def test_member_with_more_than_a_majority_that_was_rolled_back_is_the_source(tmp_path):
    disks = {"a": build_log(420, term=3), "b": build_log(420, term=3), "c": build_log(520)}
    ways = diagnose_stopped(tmp_path, disks, manifests=(manifest(300),))
    assert ways == [("from-member", "c"), ("backup", ""), ("suspect-state", "a")]


@pytest.mark.parametrize(("backed_up", "is_advised"), [(300, True), (41, False)])
def test_restore_is_advised_despite_a_claim_only_if_the_data_has_gone_back(tmp_path, backed_up, is_advised):
    nodes = dict.fromkeys("abc", node_with_etcd(claim="replace-1 1 1"))
    seen = change_state(HEALTHY, nodes=nodes, manifests=(manifest(backed_up),))
    case = DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], seen, BACKUP_TIME)
    advice = advise_restore_despite_claim(case)
    assert bool(advice) == is_advised
    assert not advice or all(f"--override-gate {gate}" in str(advice) for gate in ("claimed", "quorum-healthy"))


def test_no_start_is_advised_after_a_setback_of_a_cluster_without_ssh(tmp_path):
    settings = inventory(tmp_path).clusters["demo"].model_copy(update={"ssh": None})
    seen = build_state({}, dict.fromkeys("abc", NoAnswer("connection refused")), manifests=build_backups_of_setback())
    first = collect_findings(DiagnosisContext("demo", settings, seen, BACKUP_TIME))[0]
    assert (first.id, [way.id for way in first.ways]) == ("impostor", ["backup", "suspect-state"])
    assert all(way.command.startswith("quorate snapshots pull") for way in first.ways)


def test_result_dates_no_lost_write_by_its_revision_after_a_setback():
    measured = Receipt(facts=KeyListing(loss=LossAccount(50.0, 60.0)).encode())
    receipts = {"differ": [measured], "fence": [Receipt(started=99.0, duration_s=1.0)]}
    planned = replace(plan(), loss=LossAccount(10.0))
    assert close_loss_account(planned, receipts).estimate(100.0).most_s == 50
    assert close_loss_account(replace(planned, follows_setback=True), receipts).estimate(100.0).most_s == 90


def list_kept_revisions(index, **rules):
    rows = decide_retention(index, Retention(min_verified=1, **rules), RetentionContext({}, {}))
    return sorted(row.manifest.revision for row in rows if row.stays)


def test_retention_keeps_all_from_before_and_thins_the_suspect_backups(backups):
    for revision in (400, 500, 20, 30, 40):
        backups.take(revision)
    assert list_kept_revisions(load_backup_index(backups.store, "prod"), last=2) == [30, 40, 300, 400, 500]


def test_retention_keeps_the_acceptance_while_a_higher_revision_is_stored(backups):
    backups.take(20, accepted="it is rebuilt")
    backups.take(30)
    assert list_kept_revisions(load_backup_index(backups.store, "prod"), last=1) == [20, 30]


def test_import_of_unknown_time_stays_until_a_person_releases_it():
    def build_import(minutes, revision, *unchecked):
        made = prod_manifest(minutes, revision=revision, unchecked=unchecked)
        return made.model_copy(update={"source": made.source.model_copy(update={"id": "0"})})

    guessed, stated, copied_later = build_import(0, 1), build_import(1, 2, "time:stated"), build_import(9, 3)
    index = BackupIndex((guessed, stated, prod_manifest(5), copied_later), {})
    assert list_kept_revisions(index, last=1) == [1, 3, 100]
    released = {guessed.directory: UNMARKED.after(MarkKind.UNPROTECTED, BACKUP_TIME)}
    assert list_kept_revisions(replace(index, marks=released), last=1) == [3, 100]
