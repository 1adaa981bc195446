"""Decide which backups may be removed, from manifests and marks alone, for all lineages of a cluster's name.

Age is measured from the newest backup that counts, not from now: if no backup was taken for a month, or a clock is
wrong, no backup grows older. If the nodes have contradicted a backup's time, both times count. A long pause between
two backups counts only as a usual interval, because all clocks may have jumped forward in it.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from heapq import nlargest
from itertools import groupby, pairwise, takewhile

from quorate.backup.catalogue import BackupIndex, Manifest, age, find_newest_backup
from quorate.backup.marks import UNMARKED, MarkKind, list_mark_names
from quorate.common.times import format_utc_minute
from quorate.inventory.backup_policy import Retention

PERIOD_FORMATS: Mapping[str, str] = {  # ISO weeks, so that no week is split at the new year
    "hourly": "%Y-%m-%d %H",
    "daily": "%Y-%m-%d",
    "weekly": "%G-W%V",
    "monthly": "%Y-%m",
    "yearly": "%Y",
}

CLOCK_AHEAD_MAX = timedelta(minutes=5)  # allowed difference between two clocks
HELD_IMPORT_REASON = "it is imported, and its time is unknown: it is kept until `quorate snapshots unprotect`"
PAUSES_MAX = 3  # within one span; further long intervals are the rhythm of the backups
MIXED_CLUSTERS_HOLD = timedelta(days=30)  # after the last backup of the other cluster


@dataclass(frozen=True, slots=True)
class RetentionDecision:
    """One backup and the reasons to keep it; without one it may be removed. `finding` reports a problem with it."""

    manifest: Manifest
    stays: tuple[str, ...]
    finding: str = ""


@dataclass(frozen=True, slots=True)
class RetentionContext:
    """Facts about the snapshots beyond manifests and marks, each by id.

    `doubted`: without a trusted signature; `used`: by which open operation. `now` is None if the time is unknown.
    `needed`: why the change log, or a protection in another store, needs it.
    """

    doubted: Mapping[str, str]
    used: Mapping[str, str]
    now: datetime | None = None
    needed: Mapping[str, str] = field(default_factory=dict)


def decide_retention(
    index: BackupIndex, policy: Retention | None, around: RetentionContext
) -> tuple[RetentionDecision, ...]:
    """Decide on every backup, the newest first."""
    aside, ahead = index.quarantined, find_future_backups(index, around.now)
    dated = [each for each in reversed(index.sound(around.doubted)) if each.id not in ahead]
    dated = [each for each in dated if not is_held_import(each, index)]
    counting, suspects = [each for each in dated if each.counts], list(takewhile(lambda each: not each.counts, dated))
    frozen = find_retention_block(index, counting)
    kept = select_kept_backups(counting, policy) | apply_retention_rules(suspects, policy) if policy else {}
    thinned = {each.id for each in suspects}
    if whole := next((each for each in counting if each.bundle and each.id not in index.damaged_bundles), None):
        kept.setdefault(whole.id, ("the newest backup whose bundle is sound",))
    if accepted := find_needed_acceptance(index, counting):
        kept.setdefault(accepted.id, ("it records that a person has accepted a lower revision",))
    proved = next((each.id for each in counting if index.standing(each).restored), "")
    oldest = min(map(age, (each for each in counting if kept.get(each.id))), default=None)

    def stays(each: Manifest) -> tuple[str, ...]:
        return (
            *list_hard_reasons(each, index, aside, around),
            *([ahead[each.id]] if each.id in ahead else []),
            *([] if policy else ["the inventory has no backup.retention"]),
            *([frozen] if frozen and each.id not in thinned else []),
            *kept.get(each.id, ()),
            *(["the newest backup that was proved by starting etcd"] if each.id == proved else []),
            *(() if each.id in thinned else list_evidence_reasons(each, oldest)),
        )

    rows = tuple(RetentionDecision(each, stays(each), ahead.get(each.id, "")) for each in reversed(index.manifests))
    if policy and (mixed := describe_mixed_clusters(counting)):
        return hold_back_removals(rows, mixed)
    reason = policy.why_nothing_is_removed if policy else ""
    return hold_back_removals(rows, f"backup.retention.{reason}") if reason else rows


def describe_mixed_clusters(counting: list[Manifest]) -> str:
    """Describe two clusters that lately stored backups under this name by turns; `counting` has the newest first.

    A restore changes the cluster id too, and its undo brings the old one back, but the peer URLs stay.
    """
    turns = [next(group) for _, group in groupby(counting, lambda each: each.cluster_id)]
    for index, (later, other) in enumerate(pairwise(turns)):
        if counting[0].created_at - other.created_at > MIXED_CLUSTERS_HOLD:
            break
        urls, other_urls = ({url for member in each.members for url in member.peer_urls} for each in (later, other))
        has_returned = any(each.cluster_id == later.cluster_id for each in turns[index + 1 :])
        if has_returned and urls and other_urls and urls.isdisjoint(other_urls):
            return (
                f"two clusters with the ids {later.cluster_id} and {other.cluster_id} store backups under the name "
                f"{later.cluster}, so no backup is removed: give one of them another name or another store"
            )
    return ""


def hold_back_removals(rows: tuple[RetentionDecision, ...], reason: str) -> tuple[RetentionDecision, ...]:
    """Keep every backup that would be removed. One of them reports the reason, since the store now only grows."""
    first = next((row for row in rows if not row.stays), None)
    return tuple(
        row if row.stays else RetentionDecision(row.manifest, (reason,), reason if row is first else "")
        for row in rows
    )


def find_future_backups(index: BackupIndex, now: datetime | None) -> Mapping[str, str]:
    """By id, why a backup dated in the future makes no older one removable: its clock or ours is wrong."""
    limit = now + CLOCK_AHEAD_MAX if now else datetime.max.replace(tzinfo=UTC)
    return {
        each.id: f"{each.id} is dated {format_utc_minute(each.created_at)}, which is in the future: a clock is "
        "or was wrong; until then it is kept and does not make other backups removable"
        for each in index.manifests
        if each.created_at > limit
    }


def find_retention_block(index: BackupIndex, counting: list[Manifest]) -> str:
    """Return why no earlier backup may be removed: the cluster may not be the one whose good backups are stored."""
    last = next((each for each in reversed(index.manifests) if not is_held_import(each, index)), None)
    if last and not last.counts and (not counting or age(last) > age(counting[0])):
        return f"{last.id} is suspect: nothing from before is removed until a newer backup counts"
    return ""


def find_needed_acceptance(index: BackupIndex, counting: list[Manifest]) -> Manifest | None:
    """Return the last accepted backup while the store has a higher revision, which would otherwise count again."""
    if not (latest := find_newest_backup(counting, ())):
        return None
    is_behind = any(
        each.cluster_id == latest.cluster_id and each.revision > latest.revision for each in index.manifests
    )
    return next(
        (each for each in counting if is_behind and each.accepted and each.cluster_id == latest.cluster_id), None
    )


def is_held_import(each: Manifest, index: BackupIndex) -> bool:
    """Tell whether its date is a guess that no person has let decide. It then makes no other backup older either."""
    return each.is_time_guessed and not index.standing(each).released


def list_hard_reasons(
    each: Manifest, index: BackupIndex, aside: Mapping[str, str], around: RetentionContext
) -> tuple[str, ...]:
    """List reasons that no policy can override."""
    reasons = (
        (around.used.get(each.id), f"{around.used.get(each.id)} uses it"),
        (each.id in around.needed, around.needed.get(each.id, "")),
        (index.standing(each).protected, "it is protected"),
        (is_held_import(each, index), HELD_IMPORT_REASON),
        (each.id in aside, "it is quarantined: it is kept as evidence until a person removes it"),
        (each.id in around.doubted, "no trusted key has signed it: it is kept as evidence until a person removes it"),
    )
    return tuple(reason for true, reason in reasons if true)


def list_evidence_reasons(each: Manifest, oldest: tuple[float, int, int] | None) -> tuple[str, ...]:
    """Keep a suspect backup as evidence while an older one that counts is kept."""
    if each.counts or oldest is None or age(each) < oldest:
        return ()
    return ("it is suspect, and older backups that count are kept",)


def select_kept_backups(counting: list[Manifest], policy: Retention) -> dict[str, tuple[str, ...]]:
    """Apply the rules by the clock of this machine, and by those of the nodes. Either run keeps a backup."""
    kept = apply_retention_rules(counting, policy)
    for id_, reasons in apply_retention_rules([each.date_by_nodes() for each in counting], policy).items():
        kept.setdefault(id_, tuple(f"{each}, by the clocks of the nodes" for each in reasons))
    if latest := find_newest_backup(counting, ()):
        kept.setdefault(latest.id, ("it is the one that a restore takes",))
    return kept


def apply_retention_rules(counting: list[Manifest], policy: Retention) -> dict[str, tuple[str, ...]]:
    """Return the reasons by id; `counting` has the newest first."""
    kept: dict[str, tuple[str, ...]] = {}

    def keep(each: Manifest, reason: str) -> None:
        kept[each.id] = (*kept.get(each.id, ()), reason)

    for number, each in enumerate(counting[: policy.last], 1):
        keep(each, f"last {number} of {policy.last}")
    for rule, period in PERIOD_FORMATS.items():
        wanted = getattr(policy, rule)
        for number, each in enumerate(select_newest_per_period(counting, period)[:wanted], 1):
            keep(each, f"{rule} {number} of {wanted}")
    for each in select_recent_backups(counting, policy.keep_within):
        is_older = (counting[0].created_at - each.created_at).total_seconds() > policy.keep_within
        keep(each, f"within {policy.keep_within / 3600:g} h of the newest{', without pauses' if is_older else ''}")
    for number, each in enumerate(counting[: policy.min_verified], 1):
        keep(each, f"{number} of the {policy.min_verified} that are always kept")
    return kept


def select_newest_per_period(counting: list[Manifest], period: str) -> list[Manifest]:
    """Select the newest backup of each period that has one."""
    found: dict[str, Manifest] = {}
    for each in counting:
        found.setdefault(f"{each.created_at:{period}}", each)
    return list(found.values())


def select_recent_backups(counting: list[Manifest], span_s: float) -> list[Manifest]:
    """Select the backups within the span, and all that were taken after one of those."""
    if not counting or not span_s:
        return []
    ages_s = (
        (counting[0].created_at - each.created_at).total_seconds() - paused_s
        for each, paused_s in zip(counting, sum_pauses(counting), strict=True)
    )
    return counting[: max((number for number, age_s in enumerate(ages_s, 1) if age_s <= span_s), default=0)]


def sum_pauses(counting: list[Manifest]) -> list[float]:
    """Sum for each backup the seconds since then that may not have passed; `counting` has the newest first.

    That is the time by which the longest intervals since then exceed the next longest one. For the newest backups,
    the intervals before them show what is usual.
    """
    intervals_s = [
        max(0.0, (later.created_at - each.created_at).total_seconds()) for later, each in pairwise(counting)
    ]
    usual_s = min(intervals_s[: PAUSES_MAX + 1], default=0.0)
    sums_s, longest_s = [0.0], list[float]()
    for interval_s in intervals_s:
        longest_s = nlargest(PAUSES_MAX + 1, (*longest_s, interval_s))
        usual_s = longest_s[-1] if len(longest_s) > PAUSES_MAX else usual_s
        sums_s.append(sum(each - usual_s for each in longest_s))
    return sums_s


# Retention in which no unsigned mark makes a backup removable.
# An added proof would release the backup that was really proved, and an old version has signed no proof. So the rules
# run once with all proofs and once with the signed ones, and either run keeps a backup.


def decide_signed_retention(
    index: BackupIndex, policy: Retention | None, around: RetentionContext
) -> tuple[RetentionDecision, ...]:
    """Decide on every backup, the newest first."""
    claimed = {each.directory: each.at for each in list_mark_names(index.unsigned) if each.kind is MarkKind.RESTORED}
    believed = {home: replace(index.marks.get(home, UNMARKED), restored=at) for home, at in claimed.items()}
    rows = decide_retention(replace(index, marks={**index.marks, **believed}), policy, around)
    if not claimed:
        return rows
    kept = {row.manifest.id: row.stays for row in decide_retention(index, policy, around)}
    return tuple(
        replace(row, stays=row.stays or tuple(f"{why}, by signed records" for why in kept[row.manifest.id]))
        for row in rows
    )
