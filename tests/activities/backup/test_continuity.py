"""A rollback that nobody has watched is found by the records, after the cluster has passed the old revision."""

from copy import deepcopy
from dataclasses import replace

import pytest

from activities.backup.setback_check import SetbackCheck
from quorate.backup.catalogue import Setback, load_manifests
from quorate.continuous.changes import Change, Transaction
from quorate.continuous.follower_state import ChainEnd, FollowerState
from quorate.etcd.revision_clock import RevisionSample, is_watched
from tests.fakes.etcd import CLUSTER, FakeCluster
from tests.support.backup.backup_steps import BackupRun
from tests.support.continuous.change_log import build_change_log, write_log


class UnwatchedBackups(BackupRun):
    """Backups an hour apart, without a sample of the revision clock."""

    follower = None

    @property
    def snapshots(self):
        check = SetbackCheck(lambda _cluster: self.follower, read_samples=lambda _cluster, _since: ())
        return replace(super().snapshots, setbacks=check)

    def take(self, *writes):
        for key, value in writes:
            self.cluster.add(key, value)
        self.clock.now += 3600
        self.carry_out()
        return load_manifests(self.store, "prod")[-1]


@pytest.fixture
def backups():
    made = UnwatchedBackups(FakeCluster())
    made.take(*((f"/old/{number}", b"old") for number in range(20)))
    return made


HEARTBEATS = [("/old/0", b"beat")] * 5


@pytest.mark.parametrize(
    ("lost", "later"),
    [
        (("/lost", b"x"), ("/later", b"x")),
        (("/old/1", b"changed"), HEARTBEATS[0]),
        (("/old/1", None), HEARTBEATS[0]),
        (("/old/1", b"changed"), ("/old/1", b"otherwise")),
    ],
)
def test_backup_after_an_unwatched_rollback_is_suspect(backups, lost, later):
    image = deepcopy(backups.cluster)
    true = backups.take(lost)
    assert true.outcome == "verified"
    backups.cluster = image
    made = backups.take(later, *HEARTBEATS)
    assert (made.outcome, made.setback) == ("suspect", Setback(CLUSTER, true.revision))


def test_changes_and_deletions_that_nobody_has_watched_raise_no_suspicion(backups):
    writes = (("/old/1", None), ("/old/1", b"again"), ("/old/2", None), ("/new", b"x"), *HEARTBEATS)
    made = backups.take(*writes)
    assert (made.outcome, made.verification.unchecked) == ("verified", ())


@pytest.mark.parametrize(("key", "outcome"), [("/logged", "verified"), ("/other", "suspect")])
def test_writes_that_only_the_change_log_has_are_compared_too(backups, key, outcome):
    (first,), now = load_manifests(backups.store, "prod"), backups.clock.now
    logged = Transaction(first.revision + 1, (Change(b"/logged", b"x", first.revision + 1, 1),), now, now + 1)
    chain = write_log(build_change_log(backups.store, "prod"), first, [logged]).chain
    gap = ChainEnd(chain, logged.revision, "compacted", "", now + 60)
    backups.follower = FollowerState("prod", now + 3600, member="a", gaps=(gap,))
    assert backups.take((key, b"x"), *HEARTBEATS).outcome == outcome


def test_backup_is_stored_if_the_earlier_one_cannot_be_read(backups):
    key = load_manifests(backups.store, "prod")[0].key
    backups.store.objects[key] = bytes(len(backups.store.objects[key]))
    made = backups.take(*HEARTBEATS)
    assert (made.outcome, made.verification.unchecked) == ("verified", ("continuity",))


@pytest.mark.parametrize(
    ("revisions", "expected"),
    [({30: 5, 60: 5, 90: 7}, True), ({30: 5}, False), ({90: 5}, False), ({30: 5, 60: 4, 90: 7}, False)],
)
def test_cluster_is_watched_if_its_revision_has_risen_without_a_pause_of_the_samples(revisions, expected):
    samples = [RevisionSample(at, at, CLUSTER, revision, led=True) for at, revision in revisions.items()]
    assert is_watched(samples, CLUSTER, 0.0, 100.0) == expected
