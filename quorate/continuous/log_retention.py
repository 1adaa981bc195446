"""Decide which segments are merged, and what `keep` releases: segments, chains and the backups that they need.

As for backups, age is measured from the newest backup that counts, or from now if that is earlier. So nothing grows
older while the daemon is away, or while its clock is ahead of the backups.

`keep` holds every backup from which a kept moment is folded, and not only the oldest one. Otherwise a restore would
fold days of changes, and one lost segment would end all later moments. A merged segment ends at a hole, at a
quarantine, and where the clock has jumped back, so that its name still says which times it has.
"""

import math
import statistics
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from quorate.backup.catalogue import Manifest, age
from quorate.backup.retention import select_recent_backups, sum_pauses
from quorate.continuous.log_index import Chain, LogIndex
from quorate.continuous.log_records import LogRecord
from quorate.continuous.segment import SegmentName

MERGE_AFTER_S = 3600.0
MERGE_PERIOD_MS = 3_600_000  # a merged segment has the writes of one hour of the clock
LONG_SEGMENT_S = 30.0
MERGED_BYTES_MAX = 16 << 20  # a reader holds a whole segment in memory


def plan_merges(chain: Chain, now: float) -> Iterator[tuple[SegmentName, ...]]:
    """Group the segments of each hour that ended more than an hour ago.

    No group spans a hole or a jump of the clock.
    """
    group: list[SegmentName] = []
    size_bytes = 0
    for each in chain.cover:
        period = each.not_after_ms // MERGE_PERIOD_MS
        is_due = (period + 1) * MERGE_PERIOD_MS / 1000 + MERGE_AFTER_S <= now and not is_quarantined(chain, each)
        if group and not (
            is_due
            and each.first <= group[-1].last + 1
            and group[-1].not_after_ms <= each.not_after_ms
            and group[-1].not_after_ms // MERGE_PERIOD_MS == period
            and size_bytes + each.size_bytes <= MERGED_BYTES_MAX
        ):
            if is_worth_merging(group):
                yield tuple(group)
            group, size_bytes = [], 0
        if is_due:
            group.append(each)
            size_bytes += each.size_bytes
    if is_worth_merging(group):
        yield tuple(group)


def is_worth_merging(group: Collection[SegmentName]) -> bool:
    """Tell whether the segments are short. An idle cluster has one a minute; to read it again doubles its cost."""
    return len(group) > 1 and statistics.median(each.not_after - each.not_before for each in group) < LONG_SEGMENT_S


def find_superseded_segments(chain: Chain) -> Mapping[SegmentName, list[SegmentName]]:
    """Map each segment to the others whose revisions it contains."""
    superseded: dict[SegmentName, list[SegmentName]] = {}
    cover = iter(chain.cover)
    larger = next(cover, None)
    for each in chain.segments:
        while larger and larger.last < each.last:
            larger = next(cover, None)
        if larger and larger != each and larger.first <= each.first and not is_quarantined(chain, each):
            superseded.setdefault(larger, []).append(each)
    return superseded


def is_quarantined(chain: Chain, segment: SegmentName) -> bool:
    return any(mark.first <= segment.last and segment.first <= mark.last for mark in chain.quarantines)


def compute_keep_limit(backups: Collection[Manifest], keep_s: float, now: float) -> float:
    """Compute the time from which every moment is kept. The moments beside a backup share the error of its clock."""
    dated = [each.date_by_nodes() for each in sorted(backups, key=age, reverse=True)]
    if not dated:
        return -keep_s
    count = len(select_recent_backups(dated, keep_s))
    error_s = min(each.clock_error_s for each in dated[: count + 1])
    return min(now, dated[0].created_at.timestamp() + error_s) - keep_s - max(sum_pauses(dated)[:count], default=0.0)


def list_needed_backups(
    index: LogIndex, backups: Collection[Manifest], limit: float
) -> Iterator[tuple[str, Manifest]]:
    """List the backups from which kept moments are folded, each with its chain.

    A quarantine counts by its name alone, so it must not release a backup.
    """
    unmarked = replace(index, chains=tuple(replace(each, quarantines=()) for each in index.chains))
    for found in unmarked.list_ranges(backups):
        chain = index.find_chain(found.chain)
        assert chain, "a range belongs to a chain of its index"
        kept = (each for each in chain.segments if each.not_after >= limit and each.last > found.first)
        oldest = min((each.first - 1 for each in kept if each.first <= found.last), default=None)
        if oldest is None and (chain.end or chain is not index.chains[-1] or found.last < chain.last_revision):
            continue
        since = found.find_backup(found.last if oldest is None else max(found.first, oldest)).revision
        first_by_revision = {each.revision: each for each in reversed(found.backups) if each.revision >= since}
        for backup in first_by_revision.values():
            yield from ((each, backup) for each in index.list_folded_chains(chain.id, backup))


def find_backups_for_moments(
    index: LogIndex, backups: Collection[Manifest], keep_s: float, now: float
) -> Mapping[str, str]:
    """Say by id why the log needs a backup."""
    reason = f"the change log needs it for the moments of the last {keep_s / 3600:g} h (backup.continuous.keep)"
    limit = compute_keep_limit(backups, keep_s, now)
    return {each.id: reason for _, each in list_needed_backups(index, backups, limit)}


def list_expired_segments(
    index: LogIndex, backups: Collection[Manifest], limit: float, used: Collection[str] = ()
) -> Iterator[SegmentName]:
    """List the segments that no kept moment needs, oldest first.

    The newest chain keeps its end, from which it goes on. `used` are the ids of backups that open restores use.
    """
    needed = list(list_needed_backups(index, backups, limit))
    for chain in index.chains:
        last_expired = min(
            chain.last_revision - 1 if chain is index.chains[-1] else chain.last_revision,
            *(each.revision for chain_id, each in needed if chain_id == chain.id),
            *(each.revision for each in index.select_backups(chain, backups) if each.id in used),
            *(each.first - 1 for each in chain.segments if each.not_after >= limit),
            math.inf,
        )
        yield from (each for each in chain.segments if each.last <= last_expired)


def list_expired_records(index: LogIndex, limit: float) -> Iterator[LogRecord]:
    """List the proofs of removed segments, and all records of old chains that have no segment left."""
    for chain in index.chains:
        if chain.segments:
            yield from (each for each in chain.proofs if each.last + bool(each.backup) < chain.segments[0].first)
        elif chain is not index.chains[-1] and all(each.at < limit for each in chain.records):
            yield from reversed(chain.records)
