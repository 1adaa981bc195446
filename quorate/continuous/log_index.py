"""The index of a change log, from names and records: its chains, its gaps, and its restorable ranges.

Chains are ordered by their number, because a clock may be wrong.
"""

from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import pairwise

from quorate.backup.catalogue import Manifest
from quorate.common.times import format_utc_time
from quorate.continuous.log_records import InferredBeginning, LogRecord, get_chain_number
from quorate.continuous.segment import SegmentName

BACKUP_TIME_ERROR_S = 1.0  # the time in a manifest may lack its fraction of a second


@dataclass(frozen=True, slots=True)
class Gap:
    """Writes that the log lacks, after `after_revision`. If the log does not go on, `next_revision` is 0."""

    chain: str
    after_revision: int
    next_revision: int
    since: float
    until: float  # 0 if the log does not go on
    reason: str

    def describe(self) -> str:
        end = f" until revision {self.next_revision} ({format_utc_time(self.until)})" if self.next_revision else ""
        start = f"revision {self.after_revision} ({format_utc_time(self.since)})"
        return f"the change log has a gap after {start}{end}: {self.reason}"


@dataclass(frozen=True, slots=True)
class RestorableRange:
    """Revisions of one chain that can all be restored. The first one is that of a backup, or follows a restore."""

    chain: str
    cluster_id: str
    first: int
    last: int
    since: float
    until: float
    backups: tuple[Manifest, ...] = field(default=(), repr=False)  # by revision; a restored one lies before `first`

    def find_backup(self, revision: int) -> Manifest:
        """Return the backup from which the fewest changes lead to a revision of the range."""
        return next(each for each in reversed(self.backups) if each.revision <= revision)


@dataclass(frozen=True)
class Chain:
    """The log of one history of a cluster, from one revision on. `segments` are sorted, and may overlap."""

    beginning: LogRecord
    segments: tuple[SegmentName, ...] = ()
    end: LogRecord | None = None
    quarantines: tuple[LogRecord, ...] = ()
    proofs: tuple[LogRecord, ...] = ()
    base: LogRecord | None = None  # if the chain begins with a restore

    @property
    def id(self) -> str:
        return self.beginning.chain

    @property
    def cluster_id(self) -> str:
        return self.beginning.cluster_id

    @property
    def base_revision(self) -> int:
        """The revision after which the chain begins."""
        return self.beginning.first

    @property
    def end_reason(self) -> str:
        return (self.end.reason or "the chain was ended") if self.end else ""

    @property
    def records(self) -> tuple[LogRecord, ...]:
        """The records that the store has."""
        records = (self.beginning, self.base, *self.quarantines, *self.proofs, self.end)
        return tuple(each for each in records if each and not isinstance(each, InferredBeginning))

    @property
    def named_backups(self) -> frozenset[str]:
        """The ids of the backups that belong to the chain by one of its records."""
        return frozenset(each.backup for each in (self.beginning, *self.proofs) if each.backup)

    @property
    def last_revision(self) -> int:
        return self.cover[-1].last if self.cover else self.base_revision

    @cached_property
    def cover(self) -> tuple[SegmentName, ...]:
        """The fewest segments that have every stored revision, in order."""
        return select_cover(self.segments, self.base_revision)

    @cached_property
    def runs(self) -> tuple[tuple[int, int], ...]:
        """The usable parts without a hole: the revision before the first change of each, and its last revision."""
        runs = [(self.base_revision, self.base_revision)]
        for each in self.cover:
            if each.first <= runs[-1][1] + 1:
                runs[-1] = (runs[-1][0], each.last)
            else:
                runs.append((each.first - 1, each.last))
        for mark in self.quarantines:
            parts = ((max(after, mark.last), last) for after, last in runs)
            before = ((after, min(last, mark.first - 1)) for after, last in runs)
            runs = sorted({(after, last) for after, last in (*before, *parts) if after <= last})
        return tuple(runs)

    def find_segment(self, revision: int) -> SegmentName | None:
        index = bisect_left(self.cover, revision, key=lambda each: each.last)
        return self.cover[index] if index < len(self.cover) and self.cover[index].first <= revision else None

    def estimate_time(self, revision: int) -> float:
        """Return a time at which the revision, or the last stored one before it, had been written."""
        earlier = (each.not_after for each in reversed(self.cover) if each.first <= revision)
        return next(earlier, self.beginning.at)

    def list_gaps(self, after: int) -> Iterator[Gap]:
        """List the quarantined parts of the chain, and its holes from a revision on."""
        for each in self.cover:
            if each.first > after + 1:
                reason = f"no segment has the revisions {after + 1} to {each.first - 1}"
                yield Gap(self.id, after, each.first, self.estimate_time(after), each.not_before, reason)
            after = max(after, each.last)
        if self.end and self.end.last > after:
            reason = f"no segment has the revisions {after + 1} to {self.end.last}"
            yield Gap(self.id, after, self.end.last + 1, self.estimate_time(after), self.end.at, reason)
        for mark in self.quarantines:
            inside = self.find_segment(mark.first)
            since = inside.not_before if inside else self.estimate_time(mark.first)
            reason = f"the revisions {mark.first} to {mark.last} are quarantined: {mark.reason}"
            yield Gap(self.id, mark.first - 1, mark.last + 1, since, self.estimate_time(mark.last), reason)


@dataclass(frozen=True, slots=True)
class LogIndex:
    """The chains of a cluster in a store, oldest first. `problems` says by key why an object does not count."""

    cluster: str
    chains: tuple[Chain, ...] = ()
    problems: Mapping[str, str] = field(default_factory=dict)
    untrusted_ends: tuple[SegmentName, ...] = ()  # the last segment of each chain that does not count

    @property
    def newest(self) -> SegmentName | None:
        """The segment with the newest stored revision."""
        return next((chain.cover[-1] for chain in reversed(self.chains) if chain.cover), None)

    @property
    def size_bytes(self) -> int:
        return sum(each.size_bytes for chain in self.chains for each in chain.segments)

    def find_chain(self, chain_id: str) -> Chain | None:
        return next((each for each in self.chains if each.id == chain_id), None)

    def list_folded_chains(self, chain_id: str, backup: Manifest) -> Iterator[str]:
        """List a chain, and the earlier ones that lie between a restored backup and its base."""
        for chain in reversed(self.chains):
            if chain.id == chain_id:
                yield chain_id
                chain_id = chain.base.source_chain if chain.base and backup.revision < chain.base_revision else ""

    def drop_segments(self, problems: Mapping[str, str]) -> LogIndex:
        """Return the index without the segments that have turned out to be unusable."""
        chains = tuple(
            replace(chain, segments=tuple(each for each in chain.segments if each.key not in problems))
            for chain in self.chains
        )
        return replace(self, chains=chains, problems={**self.problems, **problems})

    def select_backups(self, chain: Chain, backups: Iterable[Manifest]) -> list[Manifest]:
        """Select the backups that count and have the history of the chain, by revision.

        A wiped cluster has the old id and repeats revisions. So a backup also has to be from the time at which the
        chain had its revision.
        """
        related = [each for each in backups if each.counts and each.cluster_id == chain.cluster_id]
        base_times = (each.created_at.timestamp() for each in related if each.id == chain.beginning.backup)
        since = min((chain.beginning.at, *base_times))
        later_chains = self.chains[self.chains.index(chain) + 1 :]
        named = chain.named_backups
        foreign = {each.beginning.backup for each in later_chains}

        def is_of_chain(backup: Manifest) -> bool:
            if backup.id in named:
                return True
            if backup.id in foreign or not chain.base_revision <= backup.revision <= chain.last_revision:
                return False
            began = backup.created_at.timestamp()
            own, following = chain.find_segment(backup.revision), chain.find_segment(backup.revision + 1)
            ends = [*([chain.end.at] if chain.end else []), *(each.beginning.at for each in later_chains[:1])]
            earliest = own.not_before if own else since
            latest = following.not_after if following else min(ends, default=began)
            return earliest <= began + backup.duration_s + BACKUP_TIME_ERROR_S and began <= latest

        return sorted(filter(is_of_chain, related), key=lambda each: (each.revision, each.created_at))

    def list_ranges(self, backups: Collection[Manifest]) -> tuple[RestorableRange, ...]:
        """List what can be restored with these backups, oldest first."""
        ranges: list[RestorableRange] = []
        for chain in self.chains:
            own = self.select_backups(chain, backups)
            for after, last in chain.runs:
                inside = tuple(each for each in own if after <= each.revision <= last)
                if after == chain.base_revision < last and (restored := find_restored_backup(chain, ranges, backups)):
                    since, until = chain.estimate_time(after), chain.estimate_time(last)
                    ranges.append(
                        RestorableRange(
                            chain.id, chain.cluster_id, after + 1, last, since, until, (restored, *inside)
                        )
                    )
                elif inside:
                    since = inside[0].created_at.timestamp()
                    until = chain.estimate_time(last) if last > inside[0].revision else since
                    ranges.append(
                        RestorableRange(chain.id, chain.cluster_id, inside[0].revision, last, since, until, inside)
                    )
        return tuple(ranges)

    def list_backup_pairs(self, backups: Collection[Manifest]) -> tuple[tuple[str, Manifest, Manifest], ...]:
        """List the neighbouring backups with a whole log between them, each pair with the id of its chain."""
        return tuple(
            (each.chain, earlier, later)
            for each in self.list_ranges(backups)
            for earlier, later in pairwise(each.backups)
            if earlier.revision < later.revision
        )

    def find_gap_after(self, at: float) -> Gap | None:
        """Find the first gap that lacks writes from after a time."""
        return next((each for each in self.list_gaps() if not each.until or max(each.since, each.until) > at), None)

    def list_gaps(self, *, with_start: bool = False) -> tuple[Gap, ...]:
        """List the gaps inside and between the chains, oldest first.

        `keep` removes the first segments of a chain, so a hole at its start is listed only on request.
        """
        gaps: list[Gap] = []
        for chain, following in zip(self.chains, (*self.chains[1:], None), strict=False):
            start = chain.cover[0].first - 1 if chain.cover else (chain.end or chain.beginning).last
            gaps += sorted(
                chain.list_gaps(chain.base_revision if with_start else start), key=lambda each: each.after_revision
            )
            last, since = chain.last_revision, chain.estimate_time(chain.last_revision)
            if following:
                reason = chain.end_reason or following.beginning.reason or "a new chain was begun"
                gaps.append(Gap(chain.id, last, following.base_revision, since, following.beginning.at, reason))
            elif chain.end:
                gaps.append(Gap(chain.id, last, 0, since, 0.0, chain.end_reason))
        return tuple(gaps)


def find_restored_backup(
    chain: Chain, ranges: Iterable[RestorableRange], backups: Iterable[Manifest]
) -> Manifest | None:
    """Find the backup from which the base of a chain is folded; None if a part of that base is missing."""
    if (base := chain.base) is None:
        return None
    unchanged = (each for each in backups if each.counts and (each.id, each.revision) == (base.backup, base.first))
    sources = (each for each in ranges if each.chain == base.source_chain and each.first <= base.first <= each.last)
    return next(unchanged, None) or next((each.find_backup(base.first) for each in sources), None)


def build_log_index(
    cluster: str, segments: Iterable[SegmentName], records: Collection[LogRecord], problems: Mapping[str, str]
) -> LogIndex:
    """Group segments and records into chains. A chain counts only with the record of its beginning."""
    by_chain: dict[str, list[SegmentName]] = {}
    for segment in sorted(segments, key=lambda each: (each.first, each.last)):
        by_chain.setdefault(segment.chain, []).append(segment)
    chains, untrusted_ends, problems = [], [], dict(problems)
    for chain_id in sorted(
        {*by_chain, *(each.chain for each in records)}, key=lambda id_: (get_chain_number(id_), id_)
    ):
        own = [each for each in records if each.chain == chain_id]
        names = tuple(by_chain.get(chain_id, ()))
        if beginning := next((each for each in own if each.kind == "begin"), None):
            end = max((each for each in own if each.kind == "end"), key=lambda each: each.last, default=None)
            quarantines, proofs = (
                tuple(each for each in own if each.kind == kind) for kind in ("quarantine", "proof")
            )
            base = next((each for each in own if each.kind == "base" and each.last == beginning.first), None)
            chains.append(Chain(beginning, names, end, quarantines, proofs, base))
        elif names:
            folder = names[0].key.rpartition("/")[0]
            problems[folder] = f"{folder} does not count: it has no trusted record of the beginning of its chain"
            untrusted_ends.append(names[-1])
    return LogIndex(cluster, tuple(chains), problems, tuple(untrusted_ends))


def select_cover(segments: Sequence[SegmentName], after: int) -> tuple[SegmentName, ...]:
    """Select the fewest of the sorted segments that have all their revisions after this one."""
    cover: list[SegmentName] = []
    index = 0
    while index < len(segments):
        best, reach = segments[index], max(after + 1, segments[index].first)
        while index < len(segments) and segments[index].first <= reach:
            best = segments[index] if segments[index].last > best.last else best
            index += 1
        if best.last > after:
            cover.append(best)
            after = best.last
    return tuple(cover)


# Limit how much of a change log one search reads. The names of the segments tell the cost in advance.

SEARCH_SEGMENTS_MAX = 6000  # more than an hour of a cluster that is written all the time
SEARCH_BYTES_MAX = 32 << 20
SEARCH_REVISIONS_MAX = 300_000


@dataclass(frozen=True, slots=True)
class SearchSpan:
    """The time span that a search covers. `share` is the part of the budget that it uses, from 0 to 1."""

    since: float
    until: float
    share: float
    is_cut: bool = False  # the earlier part of the wanted span does not fit


def limit_search(index: LogIndex, *, since: float, until: float) -> SearchSpan:
    """Return the newest part of a time span that fits the budget. It has at least one segment."""
    segments = [
        each for chain in index.chains for each in chain.cover if each.not_after >= since and each.not_before <= until
    ]
    segments.sort(key=lambda each: each.not_after, reverse=True)
    size_bytes, revisions, share = 0, 0, 0.0
    for count, each in enumerate(segments, 1):
        size_bytes, revisions = size_bytes + each.size_bytes, revisions + each.last - each.first + 1
        share = max(count / SEARCH_SEGMENTS_MAX, size_bytes / SEARCH_BYTES_MAX, revisions / SEARCH_REVISIONS_MAX)
        if share > 1 and count > 1:
            return SearchSpan(min(each.not_after, until), until, 1.0, is_cut=True)
    return SearchSpan(since, until, min(share, 1.0))
