"""Tell which command brings a cluster back to a time or to a backup. Nothing is planned or started."""

from dataclasses import dataclass, replace

from activities.continuous.change_log import ChangeLog
from quorate.advice import NO_ADVICE, Advice, advise
from quorate.backup.catalogue import Manifest, find_backup
from quorate.continuous.changes import Moment
from quorate.continuous.moment_choice import MomentChoice
from quorate.errors import BadInput
from quorate.text.times import format_iso_time, format_utc_time
from worker.runtime.wiring import Wiring
from worker.service.backups.timeline import LogCoverage, StoredBackups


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
