"""Decide which segments are merged, and what `keep` releases: segments, chains and the backups that they need.

Age is measured from the end of the log, or from now if that is earlier. So nothing grows older while the daemon is
away, and a clock that is ahead for a while releases nothing.
"""

from collections.abc import Collection, Iterator, Mapping

from quorate.backup.catalogue import Manifest
from quorate.continuous.log_index import Chain, LogIndex, RestorableRange, format_log_time
from quorate.continuous.segment import SegmentName

MERGE_AFTER_S = 3600.0
MERGE_PERIOD_MS = 3_600_000  # a merged segment has the writes of one hour of the clock
MERGED_BYTES_MAX = 16 << 20  # a reader holds a whole segment in memory


def plan_merges(chain: Chain, now: float) -> Iterator[tuple[SegmentName, ...]]:
    """Group neighbouring segments of each hour that has ended an hour ago. No group spans a hole or a clock's jump."""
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
            if len(group) > 1:
                yield tuple(group)
            group, size_bytes = [], 0
        if is_due:
            group.append(each)
            size_bytes += each.size_bytes
    if len(group) > 1:
        yield tuple(group)


def find_superseded_segments(chain: Chain) -> Mapping[SegmentName, list[SegmentName]]:
    """By segment, the others whose revisions it has too."""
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


def compute_keep_limit(index: LogIndex, keep_s: float, now: float, backups: Collection[Manifest]) -> float:
    """Compute the time from which every moment is kept."""
    newest_backup = max((each.created_at.timestamp() for each in backups), default=0.0)
    log_end = index.newest.not_after if index.newest else newest_backup
    return min(now, newest_backup, log_end) - keep_s


def list_needed_backups(found: RestorableRange, chain: Chain, limit: float) -> tuple[Manifest, ...]:
    """List the backups of a range from the one that its oldest kept moment needs."""
    kept = (each for each in chain.cover if each.not_after >= limit and each.last > found.first)
    oldest = next((each for each in kept if each.first <= found.last), None)
    if oldest is None:
        return ()
    return found.backups[found.backups.index(found.find_backup(max(found.first, oldest.first - 1))) :]


def find_backups_for_moments(
    index: LogIndex, backups: Collection[Manifest], keep_s: float, now: float
) -> Mapping[str, str]:
    """By id, why the log needs a backup. Those after the first keep a fold short, and outlast a lost segment."""
    limit, needed = compute_keep_limit(index, keep_s, now, backups), {}
    for found in index.list_ranges(backups):
        chain = index.find_chain(found.chain)
        assert chain, "a range belongs to a chain of its index"
        for each in list_needed_backups(found, chain, limit):
            since = format_log_time(each.created_at.timestamp())
            needed[each.id] = f"the change log needs it for the moments after {since} (backup.continuous.keep)"
    return needed


def list_expired_segments(
    index: LogIndex, backups: Collection[Manifest], keep_s: float, now: float
) -> Iterator[SegmentName]:
    """List the segments that no kept moment needs, oldest first. The newest chain keeps its end."""
    limit, ranges = compute_keep_limit(index, keep_s, now, backups), index.list_ranges(backups)
    for chain in index.chains:
        own = (each for each in ranges if each.chain == chain.id)
        kept_after = [
            *(backup.revision for each in own for backup in list_needed_backups(each, chain, limit)),
            *(each.first - 1 for each in chain.segments if each.not_after >= limit),
            chain.last_revision - 1 if chain is index.chains[-1] else chain.last_revision,
        ]
        last_expired = min(kept_after)
        yield from (each for each in chain.segments if each.last <= last_expired)
