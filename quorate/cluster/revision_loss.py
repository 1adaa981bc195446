"""Account for what lies between restorable data and the surveyed cluster: revisions and time.

Each restore raises the revision by a thousand million or more, so that no client sees a revision twice. The skipped
revisions were never written, so they do not count as lost.
"""

from dataclasses import replace

from quorate.backup.catalogue import UNKNOWN_CLUSTER_ID, Manifest
from quorate.cluster.history import find_cluster_setback
from quorate.cluster.state import ClusterState, Lineage, WriteStop, get_answer
from quorate.common.quantities import format_count
from quorate.continuous.changes import Moment
from quorate.continuous.log_records import get_chain_cluster_id
from quorate.etcd.data_loss import LossAccount, account_loss, choose_stop_time, find_stop_time
from quorate.etcd.database.wal import LogPosition

STEP_DOWN_S = 2.0  # twice the default election timeout


def find_last_seen_service(seen: ClusterState) -> float:
    """Return when the cluster is last known to have served, also by the daemon's polls; 0 if nothing shows it.

    A leader without a majority answers until it steps down. A cluster whose data has gone back is not the same one.
    """
    times, follower, related = [find_last_service(seen)], seen.writes.follower, seen.related()
    if not find_cluster_setback(seen):
        samples = get_answer(seen.writes.samples, ())
        times += (each.asked - STEP_DOWN_S for each in samples if each.led and each.cluster_id in related)
        times += (follower.complete_at,) if follower else ()
    return max((each for each in times if each <= seen.asked_at), default=0.0)


def account_source_loss(seen: ClusterState, cluster_id: str, revision: int, since: float) -> LossAccount:
    """Account for data that lacks no write from before `since`. Only the survey tells whether the loss has ended."""
    samples = () if find_cluster_setback(seen) else get_answer(seen.writes.samples, ())  # its revisions repeat
    account = account_loss(samples, cluster_id, revision, since, seen.asked_at)
    stop = find_write_stop(seen, seen.writes.earlier_stop)
    account = account.end_at(stop.stopped_at if stop else 0.0)
    return replace(account, revisions=count_revisions_since(seen, cluster_id, revision))


def account_backup_loss(seen: ClusterState, backup: Manifest) -> LossAccount:
    """Account for a backup. If its time is a guess, or it lacks earlier writes, the loss has no known beginning.

    With a change log, the result does not count heartbeats as writes. So no earlier figure may rest on one.
    """
    account = account_source_loss(seen, backup.cluster_id, backup.revision, backup.complete_at)
    if backup.is_time_guessed or (backup.setback and not backup.counts):
        return replace(account, began_after=0.0, began_before=0.0)
    moment = get_answer(seen.writes.latest_moment, None)
    if moment and (moment.backup, moment.revision) == (backup.id, backup.revision):  # the log has no later write
        account = account.narrow(LossAccount(account_moment_loss(seen, moment).began_after))
    return account.without_heartbeats() if seen.writes.follower or seen.writes.latest_moment else account


def account_moment_loss(seen: ClusterState, moment: Moment) -> LossAccount:
    """Account for a moment of a chain, heartbeats aside."""
    cluster_id, follower, survey = (
        get_chain_cluster_id(moment.chain),
        seen.writes.follower,
        seen.restore.moment_survey,
    )
    account = account_source_loss(seen, cluster_id, moment.revision, moment.not_before).without_heartbeats()
    if survey and survey.moment == moment and survey.first_lost_between:
        return account.narrow(LossAccount(*survey.first_lost_between))
    if follower and follower.chain == moment.chain and follower.stored_revision <= moment.revision:
        return account.narrow(LossAccount(follower.complete_at))
    return account


def account_member_loss(seen: ClusterState, cluster_id: str, revision: int) -> LossAccount:
    """Account for a member's data before it is taken. If it has the newest moment, it loses no more than that."""
    moment = get_answer(seen.writes.latest_moment, None)
    has_moment = moment and get_chain_cluster_id(moment.chain) == cluster_id and moment.revision <= revision
    began_after = account_moment_loss(seen, moment).began_after if moment and has_moment else 0.0
    return LossAccount(began_after, ended_before=account_source_loss(seen, cluster_id, 0, 0.0).ended_before)


def count_revisions_since(seen: ClusterState, cluster_id: str, revision: int) -> int:
    """Return how many revisions at least were written since then; 0 if nothing is known."""
    related = seen.related()
    points = [(each.revision, each.cluster_id) for each in seen.answering.values()]
    points += [
        (each.revision, each.cluster_id)
        for each in seen.manifests
        if each.cluster_id in related and not each.is_imported
    ]
    if not points or cluster_id in {"", UNKNOWN_CLUSTER_ID}:
        return 0
    links = {link.after: link for link in seen.lineages}
    (known, at), written = max(points), 0
    if cluster_id in links and known < links[cluster_id].served_revision:
        return 0  # all that is known is older than the restore with which this history began
    while at != cluster_id:
        if (link := links.pop(at, None)) is None or not link.served_revision:
            return written
        written += max(0, known - link.served_revision)
        known, at = link.restored_revision, find_origin_cluster_id(link, links)
    return written + max(0, known - revision)


def find_origin_cluster_id(link: Lineage, links: dict[str, Lineage]) -> str:
    """Return the cluster id that the restored data is from. An older backup may be from before an earlier restore."""
    at = link.before
    while (earlier := links.get(at)) and link.restored_revision < earlier.served_revision:
        at = earlier.before
        links = {after: each for after, each in links.items() if each is not earlier}
    return at


def describe_lost_revisions(seen: ClusterState, cluster_id: str, revision: int) -> str:
    """Describe the lost revisions, with both numbers if their difference is the loss; "" if no loss is known."""
    lost = count_revisions_since(seen, cluster_id, revision)
    revisions = [each.revision for each in seen.answering.values()] + [each.revision for each in seen.manifests]
    known = max(revisions, default=0)
    if not lost:
        return ""
    detail = f": the highest on record is {known}, the restored one is {revision}" if known - revision == lost else ""
    return f"at least {format_count(lost, 'revision')}{detail}"


def describe_later_restore(seen: ClusterState, cluster_id: str) -> tuple[str, ...]:
    """Name the restore that has replaced the cluster of this data. A new restore of the data takes it back too."""
    later = [link.operation for link in seen.lineages if link.is_admitted and link.before == cluster_id]
    return tuple(f"what {each} has changed, and every write since then: this data is older" for each in later[-1:])


def describe_setback_loss(seen: ClusterState, *, is_suspect: bool) -> tuple[str, ...]:
    """Name the writes of the other history, which a source from before or after a setback gives up."""
    if not (setback := find_cluster_setback(seen)):
        return ()
    if is_suspect:
        return (f"every write up to {setback.describe()} that the cluster lost when its data went back",)
    return (f"every write that the cluster has taken since its data went back behind {setback.describe()}",)


# Date the end of a cluster's writes in the same way at each look, so that its loss does not grow between looks.

# After so long without a look, the cluster may have been repaired and lost again. Only a log would show that.
VALID_S, VALID_WITHOUT_LOG_S = 3600.0, 300.0


def find_write_stop(seen: ClusterState, earlier: WriteStop | None = None) -> WriteStop | None:
    """Return since when the cluster takes no writes; None if it may take some.

    The time of an earlier look counts if no member's log has changed since. A cluster can be repaired and lost again
    between two samples of the clock, so no time counts after which the cluster is known to have served.
    """
    if seen.has_quorum or not seen.is_write_stop_seen:
        return None
    follower, now = seen.writes.follower, seen.asked_at
    unserved_since = follower.unserved_since if follower and not follower.is_stale(now) else 0.0
    served_at = find_last_service(seen)
    times = (find_stop_time(get_answer(seen.writes.samples, ()), now), choose_stop_time(unserved_since, now))
    stopped_at = next((each for each in times if each > served_at), now)
    log_ends = list_log_ends(seen)
    valid_s = VALID_S if log_ends else VALID_WITHOUT_LOG_S
    if earlier and earlier.log_ends == log_ends and 0 <= now - earlier.seen_at <= valid_s:
        stopped_at = min(stopped_at, earlier.stopped_at if earlier.stopped_at > served_at else now)
    return WriteStop(stopped_at, seen_at=now, log_ends=log_ends)


def find_last_service(seen: ClusterState) -> float:
    """Return the last time at which a backup, the change log or a restore shows a quorum; 0 if there is none."""
    moment = get_answer(seen.writes.latest_moment, None)
    # A backup without a quorum, or with a wrong clock, is degraded.
    times = [each.complete_at for each in seen.counting if each.outcome == "verified" and not each.is_imported]
    times += [link.ended_at for link in seen.lineages if link.is_admitted]
    return max(
        (each for each in (*times, moment.not_before if moment else 0.0) if each <= seen.asked_at), default=0.0
    )


def is_stop_current(stop: WriteStop, *, answered_at: float, now: float) -> bool:
    """Tell whether a stop still holds for somebody who sees no node, and has last heard a member at `answered_at`."""
    return answered_at <= stop.seen_at <= now <= stop.seen_at + VALID_WITHOUT_LOG_S


def list_log_ends(seen: ClusterState) -> dict[str, tuple[str, int]]:
    positions = seen.log_positions.items()
    return {name: (each.cluster_id, each.index) for name, each in positions if isinstance(each, LogPosition)}
