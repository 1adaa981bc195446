"""A clock that is wrong, or is corrected, neither makes an older backup the newest nor shortens the retention."""

import random
from datetime import timedelta

import pytest

from quorate.backup.catalogue import (
    BackupIndex,
    Manifest,
    find_newest_backup,
    list_time_corrections,
    load_backup_index,
)
from quorate.backup.marks import Mark, MarkKind, date_after_overruled, read_mark_states, write_mark
from quorate.backup.retention import RetentionContext, decide_retention
from quorate.cluster.history import MemberData, build_cluster_history
from quorate.cluster.state import BackupListing, ClusterState
from quorate.continuous.log_retention import compute_keep_limit
from quorate.inventory.backup_policy import Retention
from tests.fakes.store import MemoryStore
from tests.support.backup.manifests import BACKUP_TIME, prod_manifest, store_with
from tests.support.backup.signing import SIGNING_KEY

ERRORS_MINUTES = (0, 0, 0, 90, -90, 500_000, -500_000)


def take_backups(seed):
    """Yield all backups so far, one an hour. Now and then the clock jumps, or the cluster gets another id."""
    chance, backups, error, cluster_id, revision = random.Random(seed), [], 0, "a", 0
    for hour in range(16):
        error = chance.choice(ERRORS_MINUTES) if chance.random() < 0.3 else error
        cluster_id, revision = (f"b{hour}", hour) if chance.random() < 0.15 else (cluster_id, revision + 100)
        minutes = 60 * hour + error
        dating = tuple(list_time_corrections(backups, BACKUP_TIME.timestamp() + 60 * minutes, 60 * error))
        backups.append(prod_manifest(minutes, cluster_id, revision, unchecked=dating))
        yield backups


@pytest.mark.parametrize("seed", range(12))
def test_last_backup_is_the_newest_and_those_of_the_true_last_hours_stay(seed):
    for backups in take_backups(seed):
        index, now = load_backup_index(store_with(*backups), "prod"), backups[-1].created_at
        assert (list(index.manifests), find_newest_backup(index.manifests, ())) == (backups, backups[-1])
        for rule in ({"last": 5}, {"keep_within": "4h"}):
            rows = decide_retention(index, Retention(min_verified=1, **rule), RetentionContext({}, {}, now))
            assert all(row.stays for row in rows[:5]), rule
        assert (
            compute_keep_limit(backups, 4 * 3600, now.timestamp())
            <= min(each.created_at for each in backups[-5:]).timestamp()
        )


@pytest.mark.parametrize("jumps", [(30,), (30, 31), (26, 30, 33)])
def test_jump_of_all_clocks_removes_no_backup_and_no_moment_early(jumps):
    backups = list[Manifest]()
    for hour in range(60):
        backups.append(prod_manifest(60 * hour + 500_000 * sum(hour >= each for each in jumps), revision=100 + hour))
        around = RetentionContext({}, {}, backups[-1].created_at)
        rows = decide_retention(BackupIndex(tuple(backups), {}), Retention(keep_within="1d"), around)
        backups = [row.manifest for row in reversed(rows) if row.stays]
        assert len(backups) == min(hour + 1, 25)
        limit = compute_keep_limit(backups, 12 * 3600, backups[-1].created_at.timestamp())
        assert hour < 12 or limit == backups[-13].created_at.timestamp()


def test_protection_overrules_a_mark_from_the_future():
    store, directory = MemoryStore(), prod_manifest().directory
    for kind, days in ((MarkKind.UNPROTECTED, 400), (MarkKind.PROTECTED, 0)):
        mark = Mark(directory, kind, BACKUP_TIME + timedelta(days=days), "ada", "mark-1")
        write_mark(store, date_after_overruled(store, mark), SIGNING_KEY)
    assert read_mark_states(store.objects)[directory].protected


def test_clock_that_is_behind_does_not_hide_that_a_member_is_empty():
    backup, now = prod_manifest(), BACKUP_TIME.timestamp() - 3600
    seen = ClusterState({}, {}, asked_at=now, listing=BackupListing((backup,), listed_at=now + 1))
    assert backup.id in build_cluster_history(seen).newcomer(MemberData("a", backup.cluster_id, revision=1))
