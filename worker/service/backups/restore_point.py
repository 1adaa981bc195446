"""Tell which command brings a cluster back to a time or to a backup. Nothing is planned or started."""

from dataclasses import dataclass, replace

from quorate.advice import NO_ADVICE, Advice, advise
from quorate.backup.catalogue import Manifest, find_backup
from quorate.continuous.changes import Moment
from quorate.continuous.moment_choice import MomentChoice
from quorate.errors import BadInput
from quorate.text.times import format_iso_time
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
    nearest: Advice = NO_ADVICE  # plans the nearest moment, if the change log lacks the time itself


def find_restore_point(wiring: Wiring, backups: StoredBackups, log: LogCoverage, at: float) -> RestorePoint:
    """Find the moment as `quorate restore --at` does. If that would refuse, take the last backup before the time."""
    if not log.index.chains:
        return choose_backup_before(backups, at, "The store has no change log, so only full backups can be restored.")
    change_log = wiring.open_change_log(backups.cluster, backups.store)
    try:
        found = change_log.resolve_moment(MomentChoice(time=at), backups.counting, index=log.index)
    except BadInput as error:
        nearest = backups.add_store_option(error.advice) if log.ranges else NO_ADVICE
        return replace(choose_backup_before(backups, at, f"{error}."), nearest=nearest)
    advice = backups.add_store_option(advise("restore", backups.cluster, "--at", format_iso_time(at)))
    return RestorePoint(at, advice, found.manifest, found.moment, found.notes)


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
