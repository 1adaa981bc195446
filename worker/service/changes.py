"""Read the change log of a cluster from a store: its bursts and gaps, or one deletion. No daemon is needed."""

import math
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import groupby
from operator import itemgetter

from activities.continuous.change_log import UNUSABLE, ChangeLog
from quorate.advice import Advice, advise
from quorate.continuous.bursts import Burst, BurstPlace, list_bursts
from quorate.continuous.changes import Transaction
from quorate.continuous.deletions import Deletion, DeletionTarget, find_last_deletion
from quorate.continuous.log_index import Chain, Gap, LogIndex, RestorableRange
from quorate.errors import BadInput
from worker.runtime.wiring import Wiring

LEAD_S = 600.0  # read before a time, because a deletion that was under way then began earlier
SEARCH_SPANS_S = (3600.0, 86400.0, math.inf)  # most deletions are recent, and a long log is slow to read


@dataclass(frozen=True, slots=True)
class ChangesQuery:
    """Which changes to list. Times are seconds since 1970; without `until`, the list ends with the log."""

    cluster: str
    since: float
    until: float = math.inf
    namespace: str = ""
    store: str = ""


@dataclass(frozen=True)
class ChangeList:
    """The bursts and gaps of a time span, oldest first. The log has nothing outside `log_since` to `log_until`."""

    query: ChangesQuery
    bursts: tuple[Burst, ...]
    gaps: tuple[Gap, ...]
    damaged: tuple[Gap, ...]  # segments that are in the store and cannot be used
    log_since: float
    log_until: float

    @cached_property
    def last_bursts(self) -> dict[BurstPlace, Burst]:
        return {each.place: each for each in self.bursts}

    def advise_undoing(self, burst: Burst) -> Advice:
        is_last = self.query.until == math.inf and self.last_bursts[burst.place] is burst
        is_last = is_last and not any((each.until or math.inf) > burst.began_at for each in self.gaps)
        advice = burst.advise_undoing(self.query.cluster, is_last=is_last)
        return advice.with_arguments("--store", self.query.store) if advice and self.query.store else advice


def list_changes(wiring: Wiring, query: ChangesQuery) -> ChangeList:
    """List what was written and deleted. BadInput if the store has no log of the cluster."""
    if query.until < query.since:
        raise BadInput("--until is before --since")
    log = wiring.open_change_log(query.cluster, query.store)
    index = log.read_index()
    if not index.chains:
        raise explain_missing_log(wiring, index)
    return read_changes(log, index, index.list_ranges(log.read_backups()), query)


def read_changes(
    log: ChangeLog, index: LogIndex, ranges: Sequence[RestorableRange], query: ChangesQuery
) -> ChangeList:
    """Read the changes from a log that is listed already, and that has a chain."""
    bursts, damaged = list[Burst](), list[Gap]()
    for chain in index.chains:
        for after, last in select_runs(chain, query.since - LEAD_S, query.until):
            transactions = read_around_damage(log, index, chain, (after, last), damaged)
            for burst in list_bursts(
                (each for each in transactions if each.not_before <= query.until), query.namespace
            ):
                burst.has_moment_before = is_moment(chain, burst.revision_before, ranges, damaged)
                bursts.append(burst)
    gaps = (
        each for each in index.list_gaps() if each.since <= query.until and (each.until or math.inf) >= query.since
    )
    return ChangeList(
        query,
        bursts=tuple(each for each in bursts if each.ended_at >= query.since),
        gaps=tuple(gaps),
        damaged=tuple(damaged),
        log_since=min(each.cover[0].not_before if each.cover else each.beginning.at for each in index.chains),
        log_until=index.chains[-1].estimate_time(index.chains[-1].last_revision),
    )


def is_moment(chain: Chain, revision: int, ranges: Sequence[RestorableRange], damaged: Sequence[Gap]) -> bool:
    """Tell whether a backup and an undamaged part of the chain lead to a revision."""
    found = next((each for each in ranges if each.chain == chain.id and each.first <= revision <= each.last), None)
    if found is None:
        return False
    needed = found.find_backup(revision).revision + 1
    own = (each for each in damaged if each.chain == chain.id)
    return not any(max(needed, each.after_revision + 1) <= min(revision, each.next_revision - 1) for each in own)


def explain_missing_log(wiring: Wiring, index: LogIndex) -> BadInput:
    name = index.cluster
    message = f"the store has no change log of {name}"
    if problem := next(iter(index.problems.values()), ""):
        return BadInput(f"{message} that counts: {problem}", next=advise("doctor", name))
    if wiring.settings.get_cluster(name).backup.continuous:
        return BadInput(f"{message} yet: the daemon writes it", next=advise("inspect", name))
    advice = advise("config", "show", comment=f"add `continuous: on` under clusters.{name}.backup")
    return BadInput(f"{message}, because continuous backup is off", next=advice)


def select_runs(chain: Chain, since: float, until: float) -> Iterator[tuple[int, int]]:
    """Select the parts without a gap that may have writes between two times, as in `Chain.runs`."""
    segments = [each for each in chain.cover if each.not_after >= since and each.not_before <= until]
    for after, last in chain.runs if segments else ():
        yield max(after, segments[0].first - 1), min(last, segments[-1].last)


def read_around_damage(
    log: ChangeLog, index: LogIndex, chain: Chain, run: tuple[int, int], damaged: list[Gap]
) -> Iterator[Transaction]:
    """Read the transactions of a run. Add each segment that cannot be used to `damaged`, and go on after it."""
    after, last = run
    while after < last:
        try:
            for transaction, _ in log.read_records(chain.id, after, last, index):
                after = transaction.revision
                yield transaction
        except UNUSABLE as error:
            segment = chain.find_segment(after + 1)
            assert segment, "a run has no hole"
            damaged.append(Gap(chain.id, after, segment.last + 1, segment.not_before, segment.not_after, str(error)))
            after = segment.last


def find_deletion(wiring: Wiring, cluster: str, target: DeletionTarget, *, store: str = "") -> Deletion | None:
    """Find the last deletion of a namespace or an object; None if there is no log, or if the log has none."""
    log, now, deletion = wiring.open_change_log(cluster, store), time.time(), None
    for span_s in SEARCH_SPANS_S:
        for _, records in groupby(log.read_since(now - span_s), key=lambda each: each[0].id):
            deletion = find_last_deletion(map(itemgetter(1), records), target) or deletion
        if deletion and deletion.is_exact and deletion.began_at > now - span_s + LEAD_S:
            break
    return deletion
