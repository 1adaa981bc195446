"""Read the backups, the change log and the bursts of a cluster over time, and advise the way back to a time."""

import time
import zlib
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import takewhile

from activities.continuous.change_log import ChangeLog
from quorate.backup.catalogue import Manifest, find_backup, find_newest_backup
from quorate.backup.marks import MarkState
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.errors import BadInput, Failed
from quorate.common.times import format_iso_time, format_utc_time
from quorate.continuous.authors import AuthorKind
from quorate.continuous.bursts import Burst, describe_burst, describe_keys
from quorate.continuous.changes import Moment
from quorate.continuous.log_index import Gap, LogIndex, RestorableRange, SearchSpan
from quorate.continuous.moment_choice import MomentChoice
from quorate.etcd.revision_clock import RevisionSample
from worker.runtime.wiring import Wiring
from worker.service.backup.listing import BackupList, BackupReader, ReadMode
from worker.service.changes import ChangesQuery, read_changes

BURSTS_MAX = 200  # of deletions, and of writes; the largest are kept
BURST_MARGIN_S = 60.0  # `quorate changes` shows so much before and after a burst


@dataclass(frozen=True, slots=True)
class ListedBackup:
    """A backup with its marks. `doubt` says why it is quarantined or untrusted."""

    manifest: Manifest
    marks: MarkState
    doubt: str

    @property
    def at(self) -> float:
        return self.manifest.created_at.timestamp()

    @property
    def counts(self) -> bool:
        return self.manifest.counts and not self.doubt

    @property
    def outcome(self) -> str:
        return "quarantined" if self.marks.quarantined else "untrusted" if self.doubt else self.manifest.outcome


BACKUP_FILTERS: dict[str, Callable[[ListedBackup], object]] = {
    "": lambda _: True,
    "findings": lambda each: each.outcome != "verified" or each.manifest.findings,
    "proved": lambda each: each.marks.restored,
    "protected": lambda each: each.marks.protected,
}


@dataclass(frozen=True)
class StoredBackups:
    """The backups of one cluster in one store. `store` is "" for all that answer."""

    cluster: str
    store: str
    listing: BackupList
    read_at: float

    @cached_property
    def newest_first(self) -> list[ListedBackup]:
        doubts = self.listing.discount_reasons
        return [ListedBackup(each, marks, doubts.get(each.id, "")) for each, marks in self.listing.backups]

    @cached_property
    def counting(self) -> list[Manifest]:
        return [each.manifest for each in reversed(self.newest_first) if each.counts]

    @property
    def proved_at(self) -> float | None:
        return max(
            (each.marks.restored.timestamp() for each in self.newest_first if each.marks.restored), default=None
        )

    def find_last_before(self, at: float) -> Manifest | None:
        return find_newest_backup((each for each in self.counting if each.created_at.timestamp() <= at), ())

    def select_backups(self, *, before: float, show: str) -> list[ListedBackup]:
        return [each for each in self.newest_first if each.at <= before and BACKUP_FILTERS[show](each)]

    def add_store_option(self, advice: Advice) -> Advice:
        return advice.with_arguments("--store", self.store) if advice and self.store else advice


@dataclass(frozen=True, slots=True)
class LogCoverage:
    """The times that a change log can restore, and its gaps."""

    index: LogIndex
    ranges: tuple[RestorableRange, ...]
    gaps: tuple[Gap, ...]
    read_at: float


@dataclass(frozen=True, slots=True)
class ListedBurst:
    """A burst with its commands. `undo` is empty if it only created keys, or if no moment lies before it."""

    burst: Burst
    undo: Advice
    details: Advice

    @property
    def second_before(self) -> int:
        return int(self.burst.not_before)

    @property
    def place_id(self) -> str:
        """A short name of its place. One transaction can begin bursts in several places."""
        return f"{zlib.crc32(ascii(self.burst.place).encode()):x}"

    @property
    def title(self) -> str:
        return describe_burst(self.burst)

    @property
    def key_names(self) -> str:
        return describe_keys(self.burst)


@dataclass(frozen=True, slots=True)
class BurstSearch:
    """The bursts in a time span, the newest first."""

    span: SearchSpan
    bursts: tuple[ListedBurst, ...]
    smaller_count: int  # of the bursts that were left out
    damaged: tuple[Gap, ...]
    read_at: float

    def find_burst(self, revision: int, place_id: str) -> ListedBurst | None:
        """Find a deletion by its first revision. Writes may begin before the search, so any revision names them."""
        for each in self.bursts:
            burst = each.burst
            last = burst.first_revision if burst.is_deletion else burst.last_revision
            is_there = each.place_id == place_id if place_id else burst.is_deletion
            if is_there and burst.first_revision <= revision <= last:
                return each
        return None


def read_stored_backups(wiring: Wiring, cluster: str, store: str) -> StoredBackups:
    backups = BackupReader(wiring.settings, store, ReadMode.COMPARE, wiring).read_cluster(cluster, limit=0)
    return StoredBackups(cluster, store, BackupList({cluster: backups}), time.time())


def read_log_coverage(wiring: Wiring, backups: StoredBackups) -> LogCoverage:
    """List the change log. No segment is fetched. A range lasts as long as the cluster took no further write."""
    index = wiring.open_change_log(backups.cluster, backups.store).read_index()
    ranges = index.list_ranges(backups.counting)
    try:
        samples = wiring.revision_samples.since(backups.cluster, min(each.until for each in ranges)) if ranges else ()
    except Failed:  # the list of outages reports it
        samples = ()
    ranges = tuple(replace(each, until=find_quiet_end(each, samples)) for each in ranges)
    ends = {(each.chain, each.last): each.until for each in ranges}
    gaps = tuple(
        replace(each, since=min(max(each.since, end), each.until or end))
        if (end := ends.get((each.chain, each.after_revision)))
        else each
        for each in index.list_gaps()
    )
    return LogCoverage(index, ranges, gaps, time.time())


def find_quiet_end(restorable: RestorableRange, samples: Iterable[RevisionSample]) -> float:
    """Return until when the leader has stayed at the last revision of a range. The log dates only writes."""
    later = (each for each in samples if each.led and each.asked >= restorable.until)
    same = takewhile(lambda each: (each.cluster_id, each.revision) == (restorable.cluster_id, restorable.last), later)
    return max((each.asked for each in same), default=restorable.until)


def search_bursts(wiring: Wiring, backups: StoredBackups, log: LogCoverage, span: SearchSpan) -> BurstSearch:
    """Find the bursts as `quorate changes` does. What controllers have done is left out."""
    query = ChangesQuery(backups.cluster, span.since, span.until, store=backups.store)
    changes = read_changes(wiring.open_change_log(backups.cluster, backups.store), log.index, log.ranges, query)
    found = [each for each in changes.bursts if each.author is not AuthorKind.CONTROLLER]
    found.sort(key=lambda each: (each.total, each.began_at))
    deletions, writes = [each for each in found if each.is_deletion], [each for each in found if not each.is_deletion]
    largest = (*deletions[-BURSTS_MAX:], *writes[-BURSTS_MAX:])
    bursts = tuple(
        ListedBurst(
            each,
            changes.advise_undoing(each),
            backups.add_store_option(advise_changes(backups.cluster, each, log.read_at)),
        )
        for each in sorted(largest, key=lambda each: each.began_at, reverse=True)
    )
    return BurstSearch(span, bursts, len(found) - len(bursts), changes.damaged, log.read_at)


def advise_changes(cluster: str, burst: Burst, now: float) -> Advice:
    """Advise the command that lists the writes around a burst. That command refuses a time in the future."""
    advice = advise("changes", cluster, "--since", format_iso_time(burst.not_before - BURST_MARGIN_S))
    until = burst.ended_at + BURST_MARGIN_S
    return advice.with_arguments("--until", format_iso_time(until)) if until < now else advice


# Tell which command brings a cluster back to a time or to a backup. Nothing is planned or started.


@dataclass(frozen=True, slots=True)
class RestorePoint:
    """The answer for one time. Without `moment` it is a full backup, and without `advice` nothing can be restored."""

    at: float
    advice: Advice = NO_ADVICE
    backup: Manifest | None = None
    moment: Moment | None = None
    notes: tuple[str, ...] = ()
    second_choice: Advice = NO_ADVICE  # if the log lacks the time: the full backup, or else the nearest moment


def find_restore_point(wiring: Wiring, backups: StoredBackups, log: LogCoverage, at: float) -> RestorePoint:
    """Find the moment as `quorate restore --at` does. If that would refuse, take the best earlier source."""
    if not log.index.chains:
        return choose_backup_before(backups, at, "The store has no change log, so only full backups can be restored.")
    change_log = wiring.open_change_log(backups.cluster, backups.store)
    try:
        found = change_log.resolve_moment(MomentChoice(time=at), backups.counting, index=log.index)
    except BadInput as error:
        point = choose_backup_before(backups, at, f"{error}.")
        nearest = backups.add_store_option(error.advice) if log.ranges else NO_ADVICE
        return choose_later_moment(change_log, backups, log, point) or replace(point, second_choice=nearest)
    advice = backups.add_store_option(advise("restore", backups.cluster, "--at", format_iso_time(at)))
    return RestorePoint(at, advice, found.manifest, found.moment, found.notes)


def choose_later_moment(
    change_log: ChangeLog, backups: StoredBackups, log: LogCoverage, point: RestorePoint
) -> RestorePoint | None:
    """Choose the end of the last range before the time, if that has later writes than the backup of `point`."""
    at, backup = point.at, point.backup
    own = next((each for each in reversed(log.ranges) if each.since <= at), None)
    if own is None or backup is None:
        return None
    if own.last <= backup.revision if backup in own.backups else own.since <= backup.created_at.timestamp():
        return None
    try:
        found = change_log.resolve_moment(MomentChoice(revision=own.last), own.backups, index=log.index)
    except BadInput:
        return None
    if found.moment.not_after > at:
        return None
    # A cluster that was wiped repeats its revisions, and then only the backup tells which history is meant.
    is_repeated = any(each.id != own.chain and each.find_segment(own.last) for each in log.index.chains)
    words = (*(("--snapshot", found.manifest.id) if is_repeated else ()), "--revision", str(own.last))
    note = f"The change log has no write after {format_utc_time(own.until)}. If the cluster took any, they are lost."
    notes = (*found.notes, *((note,) if at > own.until else ()))
    advice = backups.add_store_option(advise("restore", backups.cluster, *words))
    return RestorePoint(at, advice, found.manifest, found.moment, notes, second_choice=point.advice)


def choose_backup_before(backups: StoredBackups, at: float, reason: str) -> RestorePoint:
    backup = backups.find_last_before(at)
    return RestorePoint(at, advise_restore(backups, backup) if backup else NO_ADVICE, backup, notes=(reason,))


def choose_named_backup(backups: StoredBackups, backup_id: str) -> RestorePoint:
    """Choose a backup by its id. If it does not count, take the last one before it that does."""
    backup = find_backup((each.manifest for each in backups.newest_first), backup_id, backups.cluster, ())
    at = backup.created_at.timestamp()
    if backup in backups.counting:
        return RestorePoint(at, advise_restore(backups, backup), backup, notes=backup.findings)
    reason = backups.listing.discount_reasons.get(backup.id) or "; ".join(backup.findings) or backup.outcome
    return choose_backup_before(backups, at, f"The backup {backup.id} does not count: {reason}.")


def advise_restore(backups: StoredBackups, backup: Manifest) -> Advice:
    return backups.add_store_option(advise("restore", backups.cluster, "--snapshot", backup.id))
