"""Decide from the polls of its members whether a cluster is out of service, and why.

A state counts only if the polls show it for CONFIRM_S, so an election is no outage.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from quorate.backup.catalogue import Manifest
from quorate.continuous.follower_state import FollowerState
from quorate.continuous.log_index import BACKUP_TIME_ERROR_S
from quorate.diagnosis.finding import join_names
from quorate.diagnosis.member_polls import is_quorum_surely_lost
from quorate.errors import NoAnswer
from quorate.etcd.members import EtcdStatus, MemberStatuses, compute_quorum
from quorate.etcd.revision_clock import RevisionSample
from quorate.monitoring.notifications import (
    NO_QUORUM_OUTCOME,
    NO_WRITES_OUTCOME,
    UNREACHABLE_OUTCOME,
    WENT_BACK_OUTCOME,
)

CONFIRM_S = 5.0
WITHOUT_LEADER = frozenset({NO_QUORUM_OUTCOME, UNREACHABLE_OUTCOME})
ALARM_MEANINGS = {"NOSPACE": "the database has reached its quota", "CORRUPT": "the members may have different data"}


@dataclass(frozen=True, slots=True)
class Outage:
    outcome: str
    message: str


@dataclass(frozen=True, slots=True)
class Poll:
    """The answers of the members, and the newest backup and the change log at that time."""

    statuses: MemberStatuses
    ticks: tuple[RevisionSample, ...]
    asked_at: float
    backup: Manifest | None = None
    follower: FollowerState | None = None


@dataclass(slots=True)
class OutageTracker:
    """Follows the polls of one cluster."""

    highest: RevisionSample | None = None  # the last one that a leader has served, unless it was a fall
    polled_at: float = 0.0
    has_majority: bool = True  # a majority has answered the last poll
    seen: Outage | None = None  # by the last poll
    seen_since: float = 0.0  # 0 while nothing looks wrong
    confirmed: Outage | None = None
    setback: Outage | None = None  # it stays, because the cluster reaches the old revision again
    setback_at: float = 0.0

    @property
    def is_working(self) -> bool:
        return bool(self.polled_at) and not self.seen_since

    @property
    def is_undecided(self) -> bool:
        """Tell whether something looks wrong, and has not lasted long enough yet."""
        return bool(self.seen_since) and self.polled_at < self.seen_since + CONFIRM_S

    def record_poll(self, poll: Poll) -> None:
        if self.setback and is_backup_since(poll.backup, self.setback_at):
            self.highest = self.setback = None
        leader = max((each for each in poll.ticks if each.led), key=lambda each: each.revision, default=None)
        fall = self.setback or find_fall(poll, leader, self.highest)
        self.highest = self.highest if fall else leader or self.highest
        seen = find_missing_leader(poll.statuses) or fall or find_alarm(poll.statuses)
        self._date_state(seen, poll)
        if not self.seen_since:
            self.confirmed = None
        elif seen and not self.is_undecided:
            self.confirmed = seen
            if seen is fall and not self.setback:
                self.setback, self.setback_at = fall, self.seen_since

    def _date_state(self, seen: Outage | None, poll: Poll) -> None:
        """Count from the poll at which the majority fell silent: the others notice that only a moment later."""
        answers = sum(isinstance(each, EtcdStatus) for each in poll.statuses.values())
        had_majority, self.has_majority = self.has_majority, answers >= compute_quorum(len(poll.statuses))
        if seen and self.seen_since and self._is_same_state(seen):
            self.seen_since = min(self.seen_since, poll.asked_at)
        else:
            self.seen_since = poll.asked_at if seen or (had_majority and not self.has_majority) else 0.0
        self.seen, self.polled_at = seen, poll.asked_at

    def _is_same_state(self, seen: Outage) -> bool:
        """Compare with the last poll. Until an outage is confirmed, all states without a leader are one."""
        if self.seen and seen.outcome == self.seen.outcome:
            return True
        had_no_leader = self.seen is None or self.seen.outcome in WITHOUT_LEADER  # None: the majority fell silent
        return not self.confirmed and had_no_leader and seen.outcome in WITHOUT_LEADER

    def expect_new_cluster(self, statuses: MemberStatuses) -> None:
        """Forget the revisions as soon as a restore has stopped the cluster that had them."""
        ids = {each.cluster_id for each in statuses.values() if isinstance(each, EtcdStatus)}
        if self.highest and self.highest.cluster_id not in ids:
            self.highest = self.setback = None


def is_backup_since(backup: Manifest | None, at: float) -> bool:
    """Tell whether a backup that counts was begun after a time. After a setback, only an accepted one counts."""
    return backup is not None and backup.created_at.timestamp() + BACKUP_TIME_ERROR_S > at


def is_behind_backup(sample: RevisionSample, backup: Manifest) -> bool:
    ended_at = backup.created_at.timestamp() + backup.duration_s + BACKUP_TIME_ERROR_S
    return sample.led and not backup.is_imported and sample.asked > ended_at and sample.revision < backup.revision


def find_missing_leader(statuses: MemberStatuses) -> Outage | None:
    """One member with a leader proves the quorum, because a leader without a majority steps down."""
    silent = {name: each for name, each in statuses.items() if isinstance(each, NoAnswer)}
    if any(isinstance(each, EtcdStatus) and each.leader for each in statuses.values()):
        return None
    reasons = "; ".join(each.reason for _, each in sorted(silent.items()))
    if len(silent) == len(statuses):
        message = "The cluster may be down, or only Quorate may be cut off from it"
        return Outage(UNREACHABLE_OUTCOME, f"{message}. {reasons}")
    answering = statuses.keys() - silent.keys()
    sentences = [
        f"{len(answering)} of {len(statuses)} members answer ({join_names(answering)}), and they have no leader"
    ]
    if not is_quorum_surely_lost(statuses):
        sentences.append("If the others run behind a broken network, they may still serve")
    return Outage(NO_QUORUM_OUTCOME, ". ".join(filter(None, (*sentences, reasons))))


def find_alarm(statuses: MemberStatuses) -> Outage | None:
    kinds = {kind for each in statuses.values() if isinstance(each, EtcdStatus) for _, kind in each.alarms}
    alarms = (
        f"etcd has raised the alarm {each}: {ALARM_MEANINGS.get(each, 'see its log')}" for each in sorted(kinds)
    )
    return Outage(NO_WRITES_OUTCOME, "; ".join(alarms)) if kinds else None


def find_fall(poll: Poll, leader: RevisionSample | None, highest: RevisionSample | None) -> Outage | None:
    """Compare the leader's revision with the earlier polls and with the backup. Only the log notices other data."""
    backup, wipes = poll.backup, poll.follower.wipes if poll.follower else ()
    reasons = [each.reason for each in wipes if not (each.closed_at or is_backup_since(backup, each.found_at))]
    if leader and (known := max(list_known_revisions(leader, highest, backup), default=0)) > leader.revision:
        reasons = [f"The cluster is at revision {leader.revision}, but it was already at revision {known}"]
    message = "Members may have been wiped, or started with an old copy of their data"
    return Outage(WENT_BACK_OUTCOME, f"{reasons[-1].rstrip('.')}. {message}") if reasons else None


def list_known_revisions(
    leader: RevisionSample, highest: RevisionSample | None, backup: Manifest | None
) -> Iterable[int]:
    if highest and not (backup and backup.accepted and is_backup_since(backup, highest.heard)):
        yield highest.revision
    if backup and backup.cluster_id == leader.cluster_id and is_behind_backup(leader, backup):
        yield backup.revision
