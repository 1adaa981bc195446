"""Choose the moment of the change log that a time, a revision or `latest` means."""

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field, replace

from quorate.backup.catalogue import Manifest, age, find_newest_backup, is_after_moment
from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput
from quorate.common.times import format_utc_time, format_zoned_time
from quorate.continuous.changes import Moment, Transaction
from quorate.continuous.log_index import Chain, Gap, LogIndex, RestorableRange
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.segment import SegmentName

EXACT_S = 5.0  # a revision whose two times are further apart has an interval and no time
CLOSE_S = 300.0  # if a time occurs twice in the log, a place this close to it beats one that a jump has passed over


@dataclass(frozen=True, slots=True)
class ResolvedMoment:
    """A moment with its backup. `notes` tell the user where it is not simply what was asked for."""

    moment: Moment
    manifest: Manifest
    notes: tuple[str, ...] = ()
    index: LogIndex | None = field(default=None, compare=False, repr=False)  # so that the log is listed only once
    has_damage: bool = False  # a part of the log is unusable, or later writes are behind a gap; a note says which


@dataclass(frozen=True, slots=True)
class TimeMatch:
    """A place where the log passes a time: in `segment`, or after the end of the chain if that is None."""

    chain: Chain
    after_revision: int  # of the segment before
    segment: SegmentName | None


@dataclass(frozen=True)
class MomentFinder:
    """Chooses among the moments of an index. It reads only the one segment in which the moment lies."""

    index: LogIndex
    backups: Collection[Manifest]
    lineage: Collection[str]
    read_segment: Callable[[SegmentName], Iterator[tuple[Transaction, bytes]]]

    def choose_moment(self, choice: MomentChoice) -> ResolvedMoment:
        ranges = [each for each in self.index.list_ranges(self.backups) if self._is_related(each.cluster_id)]
        if choice.revision:
            return self._choose_revision(choice.revision, ranges)
        if not ranges:
            if choice.is_default and (backup := find_newest_backup(self.backups, self.lineage)):
                return replace(
                    build_backup_moment(backup), notes=(f"This is a backup, because {self._explain_empty_log()}.",)
                )
            raise self._explain_empty_log()
        return self._choose_latest(ranges) if choice.is_latest else self._choose_time(choice.time, ranges)

    def _choose_latest(self, ranges: list[RestorableRange]) -> ResolvedMoment:
        last = ranges[-1]
        if backup := self._find_backup_after(last):
            note = f"The backup {backup.id} is newer than the change log, so it is the latest moment."
            return replace(build_backup_moment(backup), notes=(note,))
        gap = self._find_gap_after(last)
        notes = (f"Later writes cannot be restored, because {gap.describe()}.",) if gap else ()
        if len(ranges) > 1 and last.backups[-1].revision < last.first:
            note = f"This moment follows a restore. `--revision {ranges[-2].last}` is the last one before it."
            return replace(self._build_moment(last, last.last, (*notes, note)), has_damage=bool(gap))
        return replace(self._build_moment(last, last.last, notes), has_damage=bool(gap))

    def _choose_revision(self, revision: int, ranges: list[RestorableRange]) -> ResolvedMoment:
        if found := [each for each in ranges if each.first <= revision <= each.last]:
            notes = tuple(
                f"The cluster also had a revision {revision} between {format_utc_time(each.since)} and "
                f"{format_utc_time(each.until)}. This is the newer one; `--at` with a time chooses the other."
                for each in found[:-1]
                if each.chain != found[-1].chain and revision != found[-1].first
            )
            return self._build_moment(found[-1], revision, (*notes, *self._describe_repeats(found[-1], revision)))
        same = (each for each in self.backups if each.revision == revision)
        if backup := find_newest_backup(same, self.lineage):
            return build_backup_moment(backup)
        if not ranges:
            raise self._explain_empty_log()
        before = max((each for each in ranges if each.last < revision), key=lambda each: each.last, default=None)
        after = min((each for each in ranges if each.first > revision), key=lambda each: each.first, default=None)
        raise self._explain_unreachable(f"revision {revision}", before, after)

    def _describe_repeats(self, found: RestorableRange, revision: int) -> Iterator[str]:
        """Name the later chains that have the revision too, but no backup to fold it from."""
        for chain in self.index.chains[self.index.chains.index(self._get_chain(found)) + 1 :]:
            if chain.find_segment(revision):
                yield (
                    f"The cluster had a revision {revision} again after {format_utc_time(chain.beginning.at)}. "
                    "This is the older one; the newer one has other data, and needs another backup."
                )

    def _choose_time(self, at: float, ranges: list[RestorableRange]) -> ResolvedMoment:
        places = [
            found
            for chain in self.index.chains
            for match in list_time_matches(chain, at, is_last=chain.id == ranges[-1].chain)
            if (found := self._locate_time(match, at, ranges))
        ]
        if not places:
            before = max((each for each in ranges if each.since <= at), key=lambda each: each.until, default=None)
            after = min((each for each in ranges if each.since > at), key=lambda each: each.since, default=None)
            raise self._explain_unreachable(format_utc_time(at), before, after)
        chosen = min(places, key=lambda each: max(CLOSE_S, at - each.moment.not_after))
        if (
            len(close := sorted({each.moment.revision for each in places if at - each.moment.not_after <= CLOSE_S}))
            > 1
        ):
            raise BadInput(
                f"the daemon's clock has jumped, so the change log of {self.index.cluster} passes "
                f"{format_utc_time(at)} at the revisions {' and '.join(map(str, close))}. Name one with --revision",
                next=advise_revision(self.index.cluster, close[-1], "the one with the most writes"),
            )
        notes = tuple(
            f"The daemon's clock has jumped, so the change log passes {format_utc_time(at)} more than once. "
            f"The other place is `--revision {found.moment.revision}`."
            for found in places
            if found.moment.revision != chosen.moment.revision
        )
        return replace(chosen, notes=(*chosen.notes, *notes))

    def _locate_time(self, match: TimeMatch, at: float, ranges: list[RestorableRange]) -> ResolvedMoment | None:
        """Find the last revision that is surely not later than the time; None if it cannot be restored."""
        revision, following = match.after_revision, None
        if match.segment:
            records = (each for each, _ in self.read_segment(match.segment) if each.revision > match.after_revision)
            following = next((each for each in records if each.not_after > at), None)
            revision = following.revision - 1 if following else match.segment.last
        own = (each for each in ranges if each.chain == match.chain.id)
        if not (found := next((each for each in own if each.first <= revision <= each.last), None)):
            return None
        if revision == found.first and at < found.since:
            return None
        note = ""
        if match.segment is None:
            if self._find_backup_after(found) or self._find_gap_after(found):
                return None
            note = (
                f"The change log ends at {format_utc_time(found.until)} with revision {revision}. "
                "If the cluster was written to after that, these writes are not stored."
            )
        elif following and following.not_before < at and following.not_after - following.not_before > EXACT_S:
            note = (
                f"The time of the writes between {format_utc_time(following.not_before)} and "
                f"{format_utc_time(following.not_after)} is unknown. Revision {revision} is the last one that was "
                f"surely written before {format_utc_time(at)}."
            )
        return self._build_moment(found, revision, (note,) if note else ())

    def _build_moment(self, found: RestorableRange, revision: int, notes: tuple[str, ...]) -> ResolvedMoment:
        backup = found.find_backup(revision)
        segment = self._get_chain(found).find_segment(revision)
        if segment is None or revision == found.backups[0].revision:
            moment = replace(build_backup_moment(backup).moment, chain=found.chain)
        else:
            last, chain_hash = next(each for each in self.read_segment(segment) if each[0].revision == revision)
            moment = Moment(backup.id, found.chain, revision, chain_hash.hex(), last.not_before, last.not_after)
        return ResolvedMoment(moment, backup, notes)

    def _find_backup_after(self, found: RestorableRange) -> Manifest | None:
        """Return the newest backup if it has writes that the range lacks."""
        backup = find_newest_backup(self.backups, self.lineage)
        if backup is None or backup in found.backups or age(backup) < age(found.backups[-1]):
            return None
        if backup.cluster_id == found.cluster_id and backup.revision > found.last:
            return backup
        # A member that was cut off gives a later backup of earlier data. Only a person can vouch for a fall.
        is_other_history = backup.cluster_id != found.cluster_id or (backup.accepted and backup.revision < found.last)
        return backup if is_other_history and is_after_moment(backup, found.until, found.backups[-1]) else None

    def _explain_unreachable(
        self, wanted: str, before: RestorableRange | None, after: RestorableRange | None
    ) -> BadInput:
        cluster, nearest = self.index.cluster, []
        if before is None:
            reason = "the change log does not reach back that far"
        elif gap := self._find_gap_after(before):
            reason = gap.describe()
            if after and 0 < gap.next_revision < after.first:
                reason += ". After a gap, moments begin with the next full backup"
        else:
            reason = f"the change log ends with revision {before.last}"
        if before:
            nearest.append(f"revision {before.last} ({format_utc_time(before.until)})")
        if after:
            nearest.append(f"revision {after.first} ({format_utc_time(after.since)})")
        elif before and (backup := self._find_backup_after(before)):
            nearest.append(f"the backup {backup.id}")
        problems = "".join(f" {each}." for each in list(self.index.problems.values())[:3])
        if before:
            advice = self._offer_revision(before, before.last, "the last moment before it")
        else:
            assert after, "the log has a range"
            advice = self._offer_revision(after, after.first, "the first moment after it")
        return BadInput(
            f"{cluster} cannot be restored to {wanted}, because {reason}.{problems} "
            f"The nearest that can be restored: {' and '.join(nearest)}",
            next=advice,
        )

    def _offer_revision(self, found: RestorableRange, revision: int, comment: str) -> Advice:
        """Offer a moment. If a wiped cluster has repeated its revision, name the backup of the right history."""
        cluster = self.index.cluster
        later_chains = self.index.chains[self.index.chains.index(self._get_chain(found)) + 1 :]
        if not any(each.base_revision <= revision <= each.last_revision for each in later_chains):
            return advise_revision(cluster, revision, comment)
        backup = found.find_backup(revision)
        return advise("plan restore", cluster, "--snapshot", backup.id, "--revision", str(revision), comment=comment)

    def _find_gap_after(self, found: RestorableRange) -> Gap | None:
        gaps = (each for each in self.index.list_gaps(with_start=True) if each.chain == found.chain)
        return next((each for each in gaps if each.after_revision >= found.last), None)

    def _explain_empty_log(self) -> BadInput:
        cluster = self.index.cluster
        if others := self.index.list_ranges(self.backups):
            reason = (
                f"the change log has the cluster id {others[-1].cluster_id}, and this cluster is "
                f"{', '.join(sorted(self.lineage))}. If it was set up again, add `--snapshot ID` with the last "
                f"backup before the moment. For the newest moment, add `--snapshot {others[-1].backups[-1].id}`"
            )
        elif self.index.chains:
            reason = "no backup that counts belongs to its change log"
        else:
            reason = next(iter(self.index.problems.values()), "") or (
                "the store has no change log of it. The daemon writes one if the inventory has "
                "`backup: {continuous: on}`"
            )
        return BadInput(f"no moment of {cluster} can be restored: {reason}", next=advise("snapshots ls", cluster))

    def _get_chain(self, found: RestorableRange) -> Chain:
        return next(each for each in self.index.chains if each.id == found.chain)

    def _is_related(self, cluster_id: str) -> bool:
        return not self.lineage or cluster_id in self.lineage


def advise_revision(cluster: str, revision: int, comment: str) -> Advice:
    """Offer another moment. The command line puts the command that was typed in place of `plan restore`."""
    return advise("plan restore", cluster, "--revision", str(revision), comment=comment)


def list_time_matches(chain: Chain, at: float, *, is_last: bool) -> Iterator[TimeMatch]:
    """List the places where the chain passes a time. There are several only if the clock has jumped back."""
    revision, written = chain.base_revision, 0.0
    for each in chain.cover:
        if written <= at < each.not_after and (each.first <= revision + 1 or at >= each.not_before):
            yield TimeMatch(chain, max(revision, each.first - 1), each)
        revision, written = each.last, each.not_after
    if is_last and written <= at:
        yield TimeMatch(chain, revision, None)


def build_backup_moment(backup: Manifest) -> ResolvedMoment:
    """Build the moment that is a backup without any change."""
    began = backup.created_at.timestamp()
    return ResolvedMoment(Moment(backup.id, "", backup.revision, "", began, began + backup.duration_s), backup)


# A moment in words.


def describe_moment(moment: Moment) -> str:
    """Name the revision and its time, in the zone of this process and in UTC."""
    if not moment.chain_hash:  # a backup does not tell how old its last write is
        return f"revision {moment.revision}, written by {format_zoned_time(moment.not_after)}"
    return f"revision {moment.revision}, written {describe_interval(moment.not_before, moment.not_after)}"


def describe_interval(not_before: float, not_after: float) -> str:
    if not_after - not_before <= EXACT_S:
        return f"at {format_zoned_time(not_after)}"
    return f"between {format_zoned_time(not_before)} and {format_zoned_time(not_after)}"


def describe_moment_in_utc(moment: Moment) -> str:
    """Name the revision and the time by which it was written, for text that is stored."""
    return f"revision {moment.revision}, written by {format_utc_time(moment.not_after)}"
