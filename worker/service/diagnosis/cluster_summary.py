"""The summary of one cluster: its row in an overview, and the words for its figures.

It is small, and it loads no adapter. Times are Unix times; 0 means that the figure has not been observed.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import datetime
from itertools import chain
from operator import attrgetter

from quorate.common.quantities import format_seconds, round_outwards
from quorate.diagnosis.advisor import choose_urgent_finding
from quorate.diagnosis.finding import Finding
from quorate.drill.coverage import DrillCoverage
from quorate.etcd.data_loss import LossEstimate

UNKNOWN = "unknown"
STATES = ("FAIL", UNKNOWN, "WARN", "OK")  # the worst first


@dataclass(frozen=True, slots=True)
class QuorumSummary:
    state: str = UNKNOWN  # holds | lost | impostor | unknown
    holds: bool = False
    answering: int = 0
    needed: int = 0
    voters: int = 0
    text: str = UNKNOWN  # such as "holds, 3 of 3 answer"; without the members that a restore has left out
    observed_at: float = field(default=0.0, compare=False)


@dataclass(frozen=True, slots=True)
class NewestBackup:
    id: str
    revision: int
    size_bytes: int
    outcome: str
    created_at: datetime
    findings: tuple[str, ...] = ()  # why it is degraded
    has_other_id: bool = False  # no restore on record links its cluster id with the present one
    is_time_guessed: bool = False  # `created_at` is only the time of a file


@dataclass(frozen=True, slots=True)
class StoreSummary:
    """The contents of the cluster's stores."""

    is_known: bool = False
    newest: NewestBackup | None = None
    proved_at: datetime | None = None  # when a backup was last proved by a restore
    observed_at: float = field(default=0.0, compare=False)


@dataclass(frozen=True, slots=True)
class ChangeLogSummary:
    """The state of the change log. A field that is unknown is None."""

    behind_s: float | None = None
    stored_revision: int | None = None
    spooled_bytes: int | None = None
    reported_s: float | None = None


@dataclass(frozen=True, slots=True)
class ClusterSummary:
    """Two summaries are equal if they differ only in what changes with the time alone."""

    name: str
    environment: str = ""
    labels: dict[str, str] = field(default_factory=dict)
    quorum: QuorumSummary = QuorumSummary()
    store: StoreSummary = StoreSummary()
    loss: LossEstimate | None = field(default=None, compare=False)  # of a restore at `quorum.observed_at`
    change_log: ChangeLogSummary | None = field(default=None, compare=False)  # None if the cluster has none
    rpo_objective_s: float | None = None
    proof_objective_s: float | None = None
    drills: tuple[DrillCoverage, ...] = field(default=(), compare=False)
    findings: tuple[Finding, ...] = ()
    unknown_reasons: tuple[str, ...] = ()  # what has not been observed yet, or too long ago
    surveyed_at: float = field(default=0.0, compare=False)  # when the nodes were last inspected
    survey_finding_ids: tuple[str, ...] = ()  # of the findings that the daemon knows only from that inspection

    @property
    def state(self) -> str:
        """One of STATES. Something unknown may be a failure, so it hides a warning."""
        if self.findings and any(each.level == "FAIL" for each in self.findings):
            return "FAIL"
        return UNKNOWN if self.unknown_reasons else "WARN" if self.findings else "OK"

    @property
    def urgent_finding(self) -> Finding | None:
        return choose_urgent_finding(self.findings) if self.findings else None

    def format_newest_backup(self, now: float) -> str:
        if (newest := self.store.newest) is None:
            return "none" if self.store.is_known else UNKNOWN
        age = "age unknown" if newest.is_time_guessed else format_time_ago(newest.created_at.timestamp(), now)
        if newest.has_other_id:
            return f"{age}, other id"
        return age if newest.outcome == "verified" else f"{age}, {newest.outcome}"

    def format_rpo_objective(self) -> str:
        return format_seconds(self.rpo_objective_s) if self.rpo_objective_s else "none set"

    def format_loss(self) -> str:
        """Format the loss as a range, because etcd does not record when it has written."""
        if self.loss is None:
            return UNKNOWN
        if any(each.ways for each in self.findings):  # rounded and worded as they are
            return self.loss.format_bounds()
        least, most = map(format_seconds, round_outwards(self.loss.least_s, self.loss.most_s))
        return f"{least} to {most}" if self.loss.least_s else f"at most {most}"

    def format_restore_proof(self, now: float) -> str:
        """Say when a backup was last proved by a restore, and the highest permitted age of that proof."""
        if proved_at := self.store.proved_at:
            age = format_time_ago(proved_at.timestamp(), now)
        else:
            age = "never" if self.store.is_known else UNKNOWN
        return f"{age} (limit {format_seconds(self.proof_objective_s)})" if self.proof_objective_s else age

    def format_last_drill(self, now: float) -> str:
        """Describe the last drill of any scenario; drills that are due are among the findings."""
        drills = [(each.held.timestamp(), each) for each in self.drills if each.held]
        if not drills:
            return "never"
        held_at, last = max(drills, key=lambda each: each[0])
        return f"{last.scenario} {last.verdict}, {format_time_ago(held_at, now)}"


def format_time_ago(timestamp: float, now: float) -> str:
    return f"{format_seconds(max(0.0, now - timestamp))} ago" if timestamp else "not yet"


def format_quorum(state: str, *, answering: int, members: int) -> str:
    return f"{'LOST' if state == 'lost' else state}, {answering} of {members} answer"


def group_by_state(clusters: Iterable[ClusterSummary]) -> dict[str, list[ClusterSummary]]:
    """Group by state, the worst first. Within one state, clusters without a quorum come first."""
    groups: dict[str, list[ClusterSummary]] = {state: [] for state in STATES}
    for each in sorted(clusters, key=attrgetter("quorum.holds", "name")):
        groups[each.state].append(each)
    return groups


def sort_worst_first(clusters: Iterable[ClusterSummary]) -> tuple[ClusterSummary, ...]:
    return tuple(chain(*group_by_state(clusters).values()))


def count_states(clusters: Iterable[ClusterSummary]) -> dict[str, int]:
    states = [each.state for each in clusters]
    return {state: states.count(state) for state in STATES}
