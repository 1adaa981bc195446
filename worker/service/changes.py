"""Read the change log from a store: its bursts and gaps, or the versions of a key. No daemon is needed."""

import math
import os
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from activities.continuous.change_log import UNUSABLE, ChangeLog
from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput
from quorate.continuous.burst_collector import list_bursts, list_bursts_at
from quorate.continuous.bursts import Action, Burst, list_actions
from quorate.continuous.changes import Transaction
from quorate.continuous.log_index import Chain, Gap, LogIndex, RestorableRange
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.object_keys import parse_object_key
from quorate.continuous.versions import Version, list_versions
from worker.runtime.wiring import Wiring

LEAD_S = 600.0  # read before a time, because a deletion that was under way then began earlier
SEARCH_SPANS_S = (3600.0, 86400.0, math.inf)  # most deletions are recent, and a long log is slow to read
Collect = Callable[
    [Iterable[Transaction], str], list[Burst]
]  # takes a part of the log without a gap, and a namespace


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
    name: str = ""  # of the object or key whose versions are listed in place of bursts
    versions: tuple[Version, ...] = ()

    @property
    def actions(self) -> list[Action]:
        """The actions in the time span. A burst that reaches into it may have earlier ones."""
        actions = (each for burst in self.bursts for each in list_actions(burst))
        recent = (each for each in actions if not each.writes or each.writes[-1].at >= self.query.since)
        return sorted(recent, key=lambda each: each.at)

    def advise_undoing(self, undone: Burst | Action) -> Advice:
        advice = undone.advise_undoing(self.query.cluster)
        return advice.with_arguments("--store", self.query.store) if advice and self.query.store else advice


def list_changes(wiring: Wiring, query: ChangesQuery, collect: Collect = list_bursts) -> ChangeList:
    """List what was written and deleted. BadInput if the store has no log of the cluster."""
    if query.until < query.since:
        raise BadInput("--until is before --since")
    log = wiring.open_change_log(query.cluster, query.store)
    index = log.read_index()
    if not index.chains:
        raise explain_missing_log(wiring, index)
    return read_changes(log, index, index.list_ranges(log.read_backups()), query, collect)


def read_changes(
    log: ChangeLog,
    index: LogIndex,
    ranges: Sequence[RestorableRange],
    query: ChangesQuery,
    collect: Collect = list_bursts,
) -> ChangeList:
    """Read the changes from a log that is listed already, and that has a chain."""
    bursts, damaged = list[Burst](), list[Gap]()
    for chain in index.chains:
        for after, last in select_runs(chain, query.since - LEAD_S, query.until):
            transactions = read_around_damage(log, index, chain, (after, last), damaged)
            for burst in collect((each for each in transactions if each.not_before <= query.until), query.namespace):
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


def iterate_search_spans(index: LogIndex) -> Iterator[float]:
    """Yield ever earlier times from which to read the log, until one lies before its beginning."""
    now, first = (
        time.time(),
        min((each.not_before for chain in index.chains for each in chain.cover), default=math.inf),
    )
    for span_s in SEARCH_SPANS_S:
        yield now - span_s
        if now - span_s < first:
            return


def read_deletions(log: ChangeLog, index: LogIndex, since: float) -> list[Burst]:
    """Read the deletions since a time, the oldest first. Corrupt if a segment is damaged."""
    runs = ((chain.id, *run) for chain in index.chains for run in select_runs(chain, since, math.inf))
    parts = (
        log.read_transactions(chain, after=after, until=last, index=index)
        for chain, after, last in runs
        if after < last
    )
    return [each for part in parts for each in list_bursts(part) if each.is_deletion]


def iterate_actions_at(log: ChangeLog, index: LogIndex, revision: int) -> Iterator[Action]:
    """Yield the actions of the bursts that have a revision. BadInput names the gap that hides it."""
    runs = ((chain, *run) for chain in reversed(index.chains) for run in chain.runs if run[0] < revision <= run[1])
    if (run := next(runs, None)) is None:
        log.resolve_moment(MomentChoice(revision=revision), index=index)
        return
    chain, after, last = run
    # Start earlier in the log, so that deletions already under way are not counted with this one.
    since = chain.estimate_time(revision) - SEARCH_SPANS_S[0] - LEAD_S
    earlier = min((each.first for each in chain.cover if each.not_after >= since), default=revision)
    for first in dict.fromkeys((max(after + 1, min(earlier, revision)), revision)):
        transactions = log.read_transactions(chain.id, after=first - 1, until=last, index=index)
        yield from (each for burst in list_bursts_at(transactions, revision) for each in list_actions(burst))


def read_deletion(
    log: ChangeLog, index: LogIndex, revision: int, fits: Callable[[Burst], bool] = lambda _burst: True
) -> Burst:
    """Read the deletion that begins with a revision."""
    bursts = (each.burst for each in iterate_actions_at(log, index, revision))
    if burst := next((each for each in bursts if each.is_deletion and fits(each)), None):
        return burst
    raise BadInput(f"no deletion in this place begins with revision {revision}", next=advise("changes", log.cluster))


def read_change(log: ChangeLog, index: LogIndex, revision: int) -> Action:
    """Read the action whose first change has a revision."""
    for each in iterate_actions_at(log, index, revision):
        if each.id == revision and each.edits:
            return each
        if each.burst.is_deletion:
            advice = advise("undelete", log.cluster, "--deletion", str(revision))
            raise BadInput(f"the entry {revision} is a deletion", next=advice)
    message = (
        f"no entry with the id {revision} has changed anything that existed before, and a revert deletes nothing"
    )
    raise BadInput(message, next=advise("changes", log.cluster))


def list_key_versions(wiring: Wiring, query: ChangesQuery, name: str) -> ChangeList:
    """List the versions of one object, or of one key."""

    def is_named(key: bytes) -> bool:
        found = parse_object_key(key) if key.endswith(ending) else None
        return key == whole or bool(found and "/" in name and found.may_be_selected(query.namespace, name))

    if query.namespace and not all(name.partition("/")):
        raise BadInput(f"{name!r} names no object: write KIND/NAME, such as configmap/web")
    whole, versions = os.fsencode(name), list[Version]()
    ending = b"/" + whole.rpartition(b"/")[2]

    def collect_versions(transactions: Iterable[Transaction], _namespace: str) -> list[Burst]:
        versions.extend(each for each in list_versions(transactions, is_named) if each.at >= query.since)
        return []

    return replace(list_changes(wiring, query, collect_versions), name=name, versions=tuple(versions))
