"""Findings about the change log of a cluster, and the loss of a restore that uses the log."""

from collections.abc import Collection, Iterator

from quorate.backup.catalogue import Manifest
from quorate.common.advice import advise
from quorate.common.control_characters import show_on_one_line
from quorate.common.errors import NoAnswer
from quorate.common.quantities import format_seconds, format_size
from quorate.continuous.follower_state import ChainEnd, FollowerState, StoredLog
from quorate.diagnosis.finding import Finding
from quorate.etcd.data_loss import LossAccount, LossEstimate, account_loss
from quorate.etcd.revision_clock import RevisionSample
from quorate.inventory.backup_policy import Continuous

LATE_S = 60.0  # beyond `continuous.every`; a change of leader or a restart of the daemon takes less
CLOSED_GAP_SHOWN_S = 3600.0
QUARANTINES_SHOWN = 3
QUARANTINE_WARNED_S = 86400.0  # then it is a note, because no newer backup depends on it
RESTORE_GAP_S = 600.0  # for a restore to end, and for the full backup after it


def estimate_least_loss(
    backup: Manifest, samples: Collection[RevisionSample], log: FollowerState | StoredLog | None, now: float
) -> LossEstimate:
    """Estimate the loss of the best restore: that of the newest backup, or that of the newest moment.

    An old state is still true, because the store keeps what it had. The log has no lower bound: the revisions that
    it lacks may all be heartbeats.
    """
    account = account_loss(samples, backup.cluster_id, backup.revision, backup.created_at.timestamp(), now)
    if log and (complete_at := log.find_recovery_point(now)):
        account = account.without_heartbeats().narrow(LossAccount(complete_at))
    return account.estimate(now)


def diagnose_change_log(policy: Continuous, follower: FollowerState, now: float) -> Iterator[Finding]:
    """Report a gap, a log that does not keep up, segments that are not offsite, and a failed upkeep."""
    yield from diagnose_gap(follower, now)
    name, behind_s = follower.cluster, follower.compute_behind_s(now)
    # A new chain, as after a restore, has no moment until its first backup.
    is_late = now - max([follower.complete_at, *(each.found_at for each in follower.gaps)]) > policy.every + LATE_S
    extent = (
        "its newest moment is unknown"
        if behind_s is None
        else f"the writes of the last {format_seconds(behind_s)} may be missing in the store"
    )
    if follower.is_stale(now):
        evidence = f"the daemon last reported {format_seconds(now - follower.published_at)} ago; {extent}"
        yield Finding("log-stuck", "WARN", "no daemon writes the change log", evidence, advise("up", "--detach"))
    elif is_late and follower.stuck_reason:
        evidence = f"{follower.stuck_reason.rstrip('.')}; {extent}"
        yield Finding("log-stuck", "WARN", "the change log does not advance", evidence, advise("doctor", name))
    elif is_late and behind_s is not None:
        evidence = f"{extent}; the store lacks {follower.behind_revisions} revisions"
        yield Finding("log-behind", "WARN", "the change log is behind the cluster", evidence, advise("doctor", name))
    if follower.spooled_bytes and (is_late or follower.stuck_reason or follower.is_stale(now)):
        message = f"the store lacks {format_size(follower.spooled_bytes)} of the change log"
        evidence = (
            f"these segments are only on the daemon's state disk, where up to {policy.spool_mib} MiB can wait. "
            "If that machine is lost, they are lost too"
        )
        yield Finding("log-not-offsite", "WARN", message, evidence, advise("doctor", name))
    if follower.upkeep_findings and not (follower.stuck_reason or follower.is_stale(now)):
        message = "segments of the change log cannot be merged, copied or removed"
        yield Finding("log-upkeep", "WARN", message, "; ".join(follower.upkeep_findings), advise("doctor", name))


def find_last_gap(follower: FollowerState, now: float) -> ChainEnd | None:
    """Find the last gap. Every restore changes the cluster id, so that counts only while no backup follows."""

    def is_of_restore(gap: ChainEnd) -> bool:
        return gap.cause == "other-cluster" and (bool(gap.closed_at) or now - gap.found_at < RESTORE_GAP_S)

    return next((each for each in reversed(follower.gaps) if not is_of_restore(each)), None)


def diagnose_gap(follower: FollowerState, now: float) -> Iterator[Finding]:
    """Report the last gap until a full backup has closed it. For an hour after that, it is a note."""
    if gap := find_last_gap(follower, now):
        message, reason = f"the change log has a gap after revision {gap.revision}", gap.reason.rstrip(".")
        if not gap.closed_at:
            evidence = f"{reason}. No later moment can be restored until a full backup is taken"
            yield Finding("log-gap", "WARN", message, evidence, advise("backup", follower.cluster))
        elif now - gap.closed_at < CLOSED_GAP_SHOWN_S:
            evidence = f"{reason}. A full backup closed the gap {format_seconds(now - gap.closed_at)} ago"
            yield Finding("log-gap", "NOTE", message, evidence, advise("changes", follower.cluster))


def diagnose_quarantines(stored: StoredLog) -> Iterator[Finding]:
    """Report the kept revisions that a full backup has shown to be wrong."""
    if marks := stored.quarantines:
        parts = f"{len(marks)} parts of the change log are" if len(marks) > 1 else "a part of the change log is"
        evidence = "; ".join(
            f"the revisions {each.first} to {each.last} cannot be restored: {show_on_one_line(each.reason)}"
            for each in marks[-QUARANTINES_SHOWN:]
        )
        is_old = stored.complete_at - max(each.at for each in marks) > QUARANTINE_WARNED_S
        advice = advise("page", "log-quarantined")
        yield Finding("log-quarantined", "NOTE" if is_old else "WARN", f"{parts} quarantined", evidence, advice)


def describe_stored_log(stored: StoredLog | NoAnswer, now: float) -> str:
    """Say how far the log reaches, on a machine where no daemon reports it."""
    if isinstance(stored, NoAnswer):
        return f"unknown: {show_on_one_line(stored.reason)}"
    if not stored.revision:
        return "the store has no moment that can be restored"
    if (behind_s := stored.compute_behind_s(now)) is None:
        return f"stored up to revision {stored.revision}; its age is unknown, because its time is in the future"
    return f"stored up to revision {stored.revision}, complete until {format_seconds(behind_s)} ago or later"


def describe_change_log(follower: FollowerState | None, now: float) -> str:
    """Say how far the log in the store reaches."""
    if follower is None:
        return "unknown: no daemon has reported it on this machine"
    if (behind_s := follower.compute_behind_s(now)) is None:
        return f"no moment{' after its last gap' * bool(follower.gaps)} can be restored yet: " + (
            "it has no full backup" if not follower.has_backup else "the follower has not caught up"
        )
    return f"stored up to revision {follower.stored_revision}, complete until {format_seconds(behind_s)} ago"
