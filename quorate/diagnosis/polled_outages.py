"""Decide from the polls of its members whether a cluster is out of service, and why.

A state counts only if the polls show it for CONFIRM_S, so an election is no outage.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from urllib.parse import urlsplit

from quorate.backup.catalogue import Manifest
from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.common.errors import NoAnswer
from quorate.continuous.follower_state import FollowerState
from quorate.continuous.log_index import BACKUP_TIME_ERROR_S
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding, join_names
from quorate.diagnosis.quorum import count_answering_voters
from quorate.etcd.members import EtcdStatus, MemberStatuses, compute_quorum
from quorate.etcd.revision_clock import RevisionSample
from quorate.inventory.models import Cluster
from quorate.monitoring.notification_messages import (
    NO_QUORUM_OUTCOME,
    NO_WRITES_OUTCOME,
    UNREACHABLE_OUTCOME,
    WENT_BACK_OUTCOME,
)
from quorate.node.facts.probe import NodeState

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


# Diagnose members by their status, without a login to their nodes: the quorum, and who is silent.
# The daemon reports this until a survey has found the cause. So the next command is always to inspect the cluster.


def fingerprint_members(statuses: MemberStatuses) -> int:
    """Hash what a diagnosis depends on. Writes and a change of the leader leave the result as it is."""
    return hash(
        frozenset(
            (name, each.cluster_id, bool(each.leader), each.learner, frozenset(each.alarms), len(each.members))
            for name, each in statuses.items()
            if isinstance(each, EtcdStatus)
        )
    )


def get_polled_quorum_state(seen: ClusterState, *, has_lasted: bool) -> str:
    """Return `holds` if a majority agrees on a leader, and `lost` if no member that answers has one.

    A majority may be electing one, unless its state `has_lasted`. Anything else is `unknown`.
    """
    voters = [each for each in seen.answering.values() if not each.learner]
    votes = Counter((each.cluster_id, each.leader) for each in voters if each.leader)
    if max(votes.values(), default=0) >= seen.quorum:
        return "holds"
    if sum(isinstance(each, NoAnswer) and each.late for each in seen.etcd.values()) >= seen.quorum:
        return "unknown"  # they may serve on the other side of a partition
    return "lost" if voters and not votes and (has_lasted or len(voters) < seen.quorum) else "unknown"


def is_quorum_surely_lost(statuses: MemberStatuses) -> bool:
    """Tell whether the members that answer have no leader, and too few others can be running to elect one."""
    answers = [each for each in statuses.values() if isinstance(each, EtcdStatus)]
    unknown = sum(isinstance(each, NoAnswer) and not each.is_refused for each in statuses.values())
    return bool(answers) and not any(each.leader for each in answers) and unknown < compute_quorum(len(statuses))


def list_refusing_majority(statuses: MemberStatuses) -> list[str]:
    """List the members that refuse connections, if none answers and the others are no quorum."""
    names = [name for name, each in statuses.items() if isinstance(each, NoAnswer) and each.is_refused]
    has_answer = any(isinstance(each, EtcdStatus) for each in statuses.values())
    return [] if has_answer or len(statuses) - len(names) >= compute_quorum(len(statuses)) else names


def is_majority_stopped(cluster: Cluster, nodes: Mapping[str, NodeState | NoAnswer]) -> bool:
    """Tell whether so many nodes have neither etcd's process nor its ports that the others are no quorum."""
    stopped = sum(
        not any(unit.pid for name, unit in node.units.items() if name == cluster.etcd.process)
        and node.listening.isdisjoint(urlsplit(url).port for url in (*member.client_urls, *member.peer_urls))
        for member in cluster.members
        if isinstance(node := nodes.get(member.name), NodeState)
    )
    return len(cluster.members) - stopped < compute_quorum(len(cluster.members))


def diagnose_polled_members(case: DiagnosisContext, state: str) -> Iterator[Finding]:
    seen, advice = case.seen, advise("inspect", case.name)
    silent = {name: each for name, each in seen.etcd.items() if isinstance(each, NoAnswer)}
    evidence = "; ".join(f"{name}: {each.reason}" for name, each in sorted(silent.items()))
    if state == "holds":
        if any(not each.late for each in silent.values()):
            yield Finding("member-lost", "FAIL", f"{join_names(silent)} is lost, the quorum holds", evidence, advice)
        elif silent:
            message = f"{join_names(silent)} did not answer in time, the quorum holds"
            yield Finding("timed-out", "WARN", message, evidence, advice)
    elif (answering := count_answering_voters(seen)) < seen.quorum:
        count = f"{answering} of {seen.voters} members answer, {seen.quorum} are needed"
        evidence += ". Do NOT restore before the nodes have been inspected"
        if state == "lost":
            yield Finding("quorum-lost", "FAIL", f"quorum is lost: {count}", evidence, advice)
        else:
            yield Finding(
                "majority-unreachable", "FAIL", f"the state of the cluster is unknown: {count}", evidence, advice
            )
    elif state == "lost":
        evidence = "they may not reach each other. Do NOT restore before the nodes have been inspected"
        yield Finding("quorum-lost", "FAIL", "quorum is lost: the members elect no leader", evidence, advice)
