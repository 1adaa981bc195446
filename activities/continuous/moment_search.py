"""Read what a plan needs from the change log: the survey of one moment, and the newest moment."""

from collections.abc import Collection, Iterator
from contextlib import suppress

from activities.continuous.change_log import UNUSABLE, ChangeLog
from quorate.backup.catalogue import Manifest
from quorate.continuous.changes import Moment, Transaction
from quorate.continuous.log_index import LogIndex
from quorate.continuous.log_moments import ResolvedMoment
from quorate.continuous.moment_survey import MomentSurvey, survey_moment
from quorate.errors import QuorateError

CHECKED_SEGMENTS_MAX = 10


def read_moment_survey(log: ChangeLog, found: ResolvedMoment, shrink_percent: int) -> MomentSurvey:
    """Read the log from the backup to the moment, and a little further. Corrupt if the first part is damaged."""
    earlier = log.build_reader(found.moment, found.manifest.revision)()
    later = read_later_transactions(log, found.moment)
    return survey_moment(found, earlier=earlier, later=later, shrink_percent=shrink_percent)


def read_later_transactions(log: ChangeLog, moment: Moment) -> Iterator[Transaction]:
    """Read on after the moment as far as the log is sound. Later damage is no reason to refuse the moment."""
    with suppress(QuorateError):
        yield from log.read_transactions(moment.chain, after=moment.revision) if moment.chain else ()


def find_latest_moment(
    log: ChangeLog, index: LogIndex, backups: Collection[Manifest], lineage: Collection[str]
) -> Moment | None:
    """Find the newest moment by the names in the store. Nobody has signed a name, so its segment is checked.

    Nothing is decrypted, so the hash of the moment is unknown. None if too many segments at the end are unusable.
    """
    for _ in range(CHECKED_SEGMENTS_MAX):
        ranges = [each for each in index.list_ranges(backups) if not lineage or each.cluster_id in lineage]
        if not ranges:
            break
        newest = ranges[-1]
        chain = index.find_chain(newest.chain)
        if segment := chain and chain.find_segment(newest.last):
            try:
                log.fetch_segment(segment)
            except UNUSABLE as error:
                index = index.drop_segments({segment.key: str(error)})
                continue
        return Moment(newest.find_backup(newest.last).id, newest.chain, newest.last, "", newest.until, newest.until)
    return None
