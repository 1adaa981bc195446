"""What retention removes, and above all what it never does."""

import time
from dataclasses import replace
from datetime import timedelta

import pytest
from pydantic import ValidationError

from quorate.backup.catalogue import BackupIndex, Manifest, ManifestMember
from quorate.backup.marks import UNMARKED
from quorate.backup.retention import RetentionContext, decide_retention
from quorate.inventory.backup_policy import Retention
from tests.support.backup.manifests import BACKUP_TIME, prod_manifest

HOUR, DAY = 60, 1440
NOTHING = RetentionContext({}, {})


def index_of(*manifests: Manifest) -> BackupIndex:
    return BackupIndex(tuple(sorted(manifests, key=lambda each: each.created_at)), {})


def hourly(count: int, **differently: object) -> list[Manifest]:
    """One an hour, ending at `AT` + count hours."""
    return [prod_manifest(minutes=HOUR * number, revision=100 + number, **differently) for number in range(count)]


def policy(**rules: float) -> Retention:
    return Retention.model_validate({"min_verified": 1, **rules})


def kept(stock: BackupIndex, rules: Retention | None, around: RetentionContext = NOTHING) -> list[str]:
    return [each.manifest.id for each in decide_retention(stock, rules, around) if each.stays]


def suspect(each: Manifest) -> Manifest:
    return each.model_copy(update={"outcome": "suspect", "findings": ("its revision is 3",)})


@pytest.mark.parametrize(
    ("ids", "other_host", "minutes", "is_held"),
    [
        ("aaba", "b", HOUR, True),
        ("aabb", "b", HOUR, False),
        ("aaba", "a", HOUR, False),
        ("abaa", "b", 16 * DAY, False),
    ],
)
def test_two_clusters_under_one_name_do_not_remove_each_others_backups(ids, other_host, minutes, is_held):
    members = {
        key: (ManifestMember(name="m", id="1", peer_urls=(f"https://{host}:2380",)),)
        for key, host in (("a", "a"), ("b", other_host))
    }
    backups = [
        prod_manifest(number * minutes, key).model_copy(update={"members": members[key]})
        for number, key in enumerate(ids)
    ]
    rows = decide_retention(index_of(*backups), policy(last=1), NOTHING)
    assert all(row.stays for row in rows) == any("two clusters" in row.finding for row in rows) == is_held


def test_backup_dated_in_future_is_kept_and_expires_nothing() -> None:
    """A year on: nothing else would be within a week of it."""
    backups = hourly(4)
    ahead = prod_manifest(minutes=365 * DAY, revision=200)
    around = replace(NOTHING, now=backups[-1].created_at)
    rows = decide_retention(index_of(*backups, ahead), policy(keep_within=7 * 86400), around)
    assert all(row.stays for row in rows)
    assert [row.manifest.id for row in rows if row.finding] == [ahead.id]
    assert "is in the future: a clock is or was wrong" in rows[0].finding
    rows = decide_retention(index_of(*backups, ahead), policy(keep_within=3600), around)
    assert [row.manifest.id for row in rows if not row.stays] == [backups[1].id, backups[0].id]


@pytest.mark.parametrize("keep_within", ["90", "6m", 3599, -60, float("nan")])
def test_retention_shorter_than_an_hour_removes_nothing_and_says_why(keep_within: float) -> None:
    rows = decide_retention(index_of(*hourly(5)), policy(keep_within=keep_within, last=2), NOTHING)
    (finding,) = [row.finding for row in rows if row.finding]
    assert "less than an hour, so no backup is removed" in finding
    assert [row.stays for row in rows[2:]] == [(finding,)] * 3


def test_retention_longer_than_the_calendar_keeps_everything() -> None:
    assert len(kept(index_of(*hourly(3)), policy(keep_within=1e12))) == 3


def test_small_clock_difference_is_no_retention_finding() -> None:
    backups = hourly(2)
    around = replace(NOTHING, now=backups[-1].created_at - timedelta(minutes=4))
    assert [row.finding for row in decide_retention(index_of(*backups), policy(last=1), around)] == ["", ""]


def test_retention_without_policy_keeps_everything() -> None:
    stock = index_of(*hourly(3))
    assert len(kept(stock, None)) == 3
    assert "backup.retention" in decide_retention(stock, None, NOTHING)[0].stays[0]


def test_retention_keeps_last_backups() -> None:
    backups = hourly(10)
    assert kept(index_of(*backups), policy(last=3)) == [each.id for each in reversed(backups[-3:])]


@pytest.mark.parametrize(
    ("rule", "span", "count", "left"),
    [
        ("hourly", 20, 12, 3),
        ("daily", 6 * HOUR, 12, 3),
        ("weekly", DAY, 30, 3),
        ("monthly", 7 * DAY, 30, 3),
        ("yearly", 90 * DAY, 20, 3),
    ],
)
def test_retention_keeps_last_backup_of_each_period(rule: str, span: int, count: int, left: int) -> None:
    backups = [prod_manifest(minutes=span * number, revision=100 + number) for number in range(count)]
    remaining = kept(index_of(*backups), policy(**{rule: left}))
    assert len(remaining) == left
    assert remaining[0] == backups[-1].id
    form = {"hourly": "%d%H", "daily": "%m%d", "weekly": "%G%V", "monthly": "%Y%m", "yearly": "%Y"}[rule]
    by_id = {each.id: each for each in backups}
    assert len({f"{by_id[each].created_at:{form}}" for each in remaining}) == left
    for id_ in remaining[1:]:
        same = [each for each in backups if f"{each.created_at:{form}}" == f"{by_id[id_].created_at:{form}}"]
        assert id_ == same[-1].id


def test_keep_within_is_measured_from_newest_backup() -> None:
    """No backup for ten years, or a clock that is wrong: nothing more goes."""
    backups = hourly(48)
    remaining = kept(index_of(*backups), policy(keep_within=6 * 3600))
    assert remaining == [each.id for each in reversed(backups[-7:])]


def test_retention_rules_add_up_with_reasons() -> None:
    backups = hourly(72)
    rows = decide_retention(index_of(*backups), policy(last=2, daily=3), NOTHING)
    assert rows[0].stays == ("last 1 of 2", "daily 1 of 3", "1 of the 1 that are always kept")
    assert rows[1].stays == ("last 2 of 2",)
    assert len([row for row in rows if row.stays]) == 4


def test_retention_keeps_minimum_of_verified_backups() -> None:
    backups = hourly(9)
    assert kept(index_of(*backups), policy(last=1, min_verified=4)) == [each.id for each in reversed(backups[-4:])]


def test_invalid_backups_do_not_use_up_retention_places() -> None:
    """Neither as one of the last, nor as the one of its day, nor as one of those that are always kept."""
    good, doubted, broken = prod_manifest(0), prod_manifest(1), prod_manifest(2)
    stock = replace(
        index_of(good, doubted, broken),
        marks={broken.directory: replace(UNMARKED, quarantined=BACKUP_TIME + timedelta(hours=1))},
    )
    around = RetentionContext({doubted.id: "its manifest is not signed"}, {})
    rows = {row.manifest.id: row.stays for row in decide_retention(stock, policy(last=1), around)}
    assert rows[good.id] == ("last 1 of 1", "1 of the 1 that are always kept")
    assert "evidence" in rows[doubted.id][0]
    assert "quarantined" in rows[broken.id][0]


def test_suspect_newest_backup_stops_retention() -> None:
    backups = hourly(5)
    frozen = decide_retention(index_of(*backups, suspect(prod_manifest(DAY))), policy(last=1), NOTHING)
    assert all(row.stays for row in frozen)
    assert "is suspect" in frozen[-1].stays[0]


def test_next_verified_backup_resumes_retention() -> None:
    old, bad, new = prod_manifest(0), suspect(prod_manifest(HOUR)), prod_manifest(2 * HOUR)
    assert kept(index_of(old, bad, new), policy(last=2)) == [new.id, bad.id, old.id]
    assert kept(index_of(old, bad, new), policy(last=1)) == [new.id]


def test_retention_thins_backups_when_every_one_is_suspect() -> None:
    older, newer = suspect(prod_manifest(0)), suspect(prod_manifest(HOUR))
    assert kept(index_of(older, newer), policy(last=1)) == [newer.id]
    assert kept(index_of(older, newer), policy(last=2)) == [newer.id, older.id]


@pytest.mark.parametrize("standing", [replace(UNMARKED, protected=True), replace(UNMARKED, restored=BACKUP_TIME)])
def test_retention_keeps_protected_and_last_restored_backup(standing: object) -> None:
    old, new = prod_manifest(0), prod_manifest(DAY)
    stock = replace(index_of(old, new), marks={old.directory: standing})
    assert kept(stock, policy(last=1)) == [new.id, old.id]


def test_retention_keeps_backup_used_by_operation() -> None:
    old, new = prod_manifest(0), prod_manifest(DAY)
    rows = decide_retention(index_of(old, new), policy(last=1), RetentionContext({}, {old.id: "restore-1"}))
    assert rows[1].stays == ("restore-1 uses it",)


def test_retention_counts_backups_across_cluster_ids() -> None:
    before = [prod_manifest(HOUR * number, cluster_id="aaa", revision=number) for number in range(1, 4)]
    after = [prod_manifest(HOUR * number, cluster_id="bbb", revision=number) for number in range(4, 6)]
    assert kept(index_of(*before, *after), policy(last=3)) == [after[1].id, after[0].id, before[2].id]


@pytest.mark.slow
def test_retention_of_ten_thousand_backups_is_fast() -> None:
    """It took minutes; the limit is generous, for it is no measurement."""
    stock = index_of(*(prod_manifest(minutes=number, revision=100 + number) for number in range(10_000)))
    began = time.process_time()
    assert len(kept(stock, policy(last=10, daily=7))) >= 10
    assert time.process_time() - began < 10


def test_retention_policy_without_rule_is_refused() -> None:
    with pytest.raises(ValidationError, match="expected at least one of last, hourly"):
        Retention.model_validate({"min_verified": 2})
    with pytest.raises(ValidationError):
        Retention.model_validate({"last": 3, "min_verified": 0})
