"""Read what a plan needs from the change log: one moment, the newest moment, and the changed keys with a lease."""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress

from activities.continuous.change_log import UNUSABLE, ChangeLog, select_path
from quorate.backup.catalogue import Manifest
from quorate.cluster.state import ClusterState
from quorate.common.errors import QuorateError
from quorate.continuous.changes import KeyTotals, Moment, Transaction
from quorate.continuous.leases import LeasedKeyTally, describe_unknown_leases, list_leased_prefixes
from quorate.continuous.log_index import LogIndex
from quorate.continuous.log_moments import ResolvedMoment
from quorate.continuous.moment_survey import MomentSurvey, may_have_shrunk, survey_moment, survey_moment_by_totals
from quorate.continuous.segment import SegmentName
from quorate.inventory.models import Cluster
from quorate.kubernetes.kinds import REGISTRY_PREFIX

CHECKED_SEGMENTS_MAX = 10
SHORT_LOG_SEGMENTS, SHORT_LOG_BYTES = 32, 4 << 20  # a plan reads such a log, and so finds damage before the approval


def read_moment_survey(log: ChangeLog, found: ResolvedMoment, shrink_percent: int) -> MomentSurvey:
    """Survey a moment. Corrupt if the log from the backup to the moment is read, and is damaged.

    A long log is read only if its totals cannot rule out that too many keys are gone. The fold checks all of it.
    """
    index, chain = found.index or log.read_index(), found.moment.chain
    later = read_later_transactions(log, found.moment, index)
    path = list_segments(found, index)
    is_short = len(path) <= SHORT_LOG_SEGMENTS and sum(each.size_bytes for each in path) <= SHORT_LOG_BYTES
    totals = None if is_short else read_totals(log, found, path)
    if totals and not may_have_shrunk(found.manifest, totals, shrink_percent):
        last = read_last_transactions(log, chain, index, after=found.manifest.revision, until=found.moment.revision)
        return survey_moment_by_totals(found, totals, last=last, later=later)
    earlier = log.build_reader(found.moment, found.manifest.revision, index)()
    before_backup = read_last_transactions(log, chain, index, after=0, until=found.manifest.revision)
    return survey_moment(
        found, earlier=earlier, later=later, shrink_percent=shrink_percent, before_backup=before_backup
    )


def find_suspect_moment(log: ChangeLog, found: ResolvedMoment, shrink_percent: int) -> MomentSurvey | None:
    """Survey a moment only if too many of its keys are gone. Usually two segments show that they are not."""
    totals = read_totals(log, found, list_segments(found, found.index or log.read_index()))
    if totals and not may_have_shrunk(found.manifest, totals, shrink_percent):
        return None
    survey = read_moment_survey(log, found, shrink_percent)
    return survey if survey.suspicion else None


def list_segments(found: ResolvedMoment, index: LogIndex) -> Sequence[SegmentName]:
    chain = index.find_chain(found.moment.chain)
    return select_path(chain.segments, found.manifest.revision, found.moment.revision) if chain else []


def read_totals(log: ChangeLog, found: ResolvedMoment, path: Sequence[SegmentName]) -> KeyTotals | None:
    """Read the totals between the backup and the moment from two segments; None if one is unusable or has none."""
    after, until = found.manifest.revision, found.moment.revision
    if not path or path[-1].last < until:
        return None
    try:
        at_backup, at_moment = log.read_totals(path[0], after), log.read_totals(path[-1], until)
    except UNUSABLE:
        return None
    return at_moment.subtract(at_backup) if at_backup and at_moment else None


def read_last_transactions(
    log: ChangeLog, chain_id: str, index: LogIndex, *, after: int, until: int
) -> Iterator[Transaction]:
    """Read as much before a revision as a short log has. Damage is left to the fold."""
    chain = index.find_chain(chain_id)
    path = [each for each in chain.cover if each.last > after and each.first <= until] if chain else []
    del path[:-SHORT_LOG_SEGMENTS]
    while len(path) > 1 and sum(each.size_bytes for each in path) > SHORT_LOG_BYTES:
        del path[0]
    if path:
        with suppress(QuorateError):
            yield from log.read_transactions(chain_id, after=max(path[0].first - 1, after), until=until, index=index)


def read_later_transactions(log: ChangeLog, moment: Moment, index: LogIndex) -> Iterator[Transaction]:
    """Read on after the moment as far as the log is sound. Later damage is no reason to refuse the moment."""
    with suppress(QuorateError):
        yield from log.read_transactions(moment.chain, after=moment.revision, index=index) if moment.chain else ()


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
        not_before = min(segment.not_before, newest.until) if segment else newest.until
        return Moment(newest.find_backup(newest.last).id, newest.chain, newest.last, "", not_before, newest.until)
    return None


# Read from the change log which keys with a lease have changed since the source of a restore.

READ_S = 5.0  # a plan does not wait for a long log; it calls the rest unknown


def warn_of_leased_keys(
    settings: Cluster, seen: ClusterState, revision: int, open_log: Callable[[], ChangeLog]
) -> Iterator[str]:
    """Name the keys, or say that they are unknown. `revision` is that of the source, or 0 if that is unknown."""
    own = [each for each in seen.manifests if each.cluster_id in seen.related() or not seen.related()]
    backup = max((each for each in own if each.revision <= revision), key=lambda each: each.revision, default=None)
    counted = backup or next(reversed(own), None)
    prefixes = list_leased_prefixes(counted)
    has_objects = bool(counted and any(each.startswith(REGISTRY_PREFIX) for each in counted.live))
    if (has_objects or settings.kubernetes or settings.control_plane) and not prefixes:
        return
    read_revision, changes = revision, ""
    if backup and settings.backup.continuous and not seen.store_error:
        tally = LeasedKeyTally(backup, revision)
        read_revision = max(revision, read_log(open_log, tally))
        changes = tally.describe_changes()
    # Without a quorum, writes may have followed the last one that anybody has seen.
    is_whole = read_revision >= seen.high_water() and revision and seen.has_quorum
    if changes:
        yield changes + ("" if is_whole else f"; changes after revision {read_revision} are unknown")
    elif not is_whole:
        yield describe_unknown_leases(read_revision)


def read_log(open_log: Callable[[], ChangeLog], tally: LeasedKeyTally) -> int:
    """Read up to the first gap, and return the last revision that was read."""
    reached, until = tally.backup.revision, time.monotonic() + READ_S
    with suppress(QuorateError):
        log = open_log()
        index = log.read_index()
        if all(chain.last_revision <= tally.source_revision for chain in index.chains):
            return reached
        for chain in index.chains:
            if last := next((last for after, last in chain.runs if after <= reached < last), 0):
                for transaction in log.read_transactions(chain.id, after=reached, until=last, index=index):
                    tally.add_transaction(transaction)
                    reached = transaction.revision
                    if time.monotonic() > until:
                        return reached
    return reached
