"""Limit how much of a change log one search reads. The names of the segments tell the cost in advance."""

from dataclasses import dataclass

from quorate.continuous.log_index import LogIndex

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
