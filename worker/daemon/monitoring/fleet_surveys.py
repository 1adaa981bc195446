"""The daemon's surveys: which cluster is next, how many the processor can afford, and how their results are kept."""

import math
import pickle
import zlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import IntEnum

from worker.daemon.monitoring.fleet_observations import ClusterObservations
from worker.daemon.monitoring.pacing import DEFAULT_PACING, Pacing
from worker.runtime.partial_wiring import open_survey_wiring
from worker.runtime.wiring import Wiring
from worker.service.diagnosis.cluster_health import ClusterHealth, read_cluster_health, read_detailed_health

SURVEYS_AT_ONCE = 2  # at most one of them is of a cluster that may hang
LEAST_PAUSE_S = 10.0  # between two surveys of one cluster
SETTLE_S = 2.0  # after a change: an election ends, and the daemon learns whether a restore has caused it
LATE_SETTLE_S = 15.0  # after a time-out, which the next poll has to confirm: this machine may be the slow one
BURST_S = 30.0  # surveys may run so far ahead of their pace


class SurveyReason(IntEnum):
    """The most urgent first. Each reason has its own pace, so that none uses up the share of another."""

    CHANGED = 1
    REQUESTED = 2
    FINDINGS = 3  # somebody may have mended what the last survey has found
    ROUTINE = 4

    def get_member_pace_s(self, pacing: Pacing) -> float:
        paces = {SurveyReason.FINDINGS: pacing.findings_member_s, SurveyReason.ROUTINE: pacing.routine_member_s}
        return paces.get(self, pacing.urgent_member_s)


@dataclass(slots=True)
class SurveyQueue:
    """Decides when each cluster is surveyed. Times are those of `time.monotonic()`. The caller holds a lock."""

    pacing: Pacing = DEFAULT_PACING
    due_at: dict[SurveyReason, dict[str, float]] = field(default_factory=lambda: {each: {} for each in SurveyReason})
    paced_until: dict[SurveyReason, float] = field(default_factory=lambda: dict.fromkeys(SurveyReason, -math.inf))
    started_at: dict[str, float] = field(default_factory=dict)  # of the last survey, by cluster
    running: dict[str, bool] = field(default_factory=dict)  # by cluster, whether it may hang

    def follow_cluster(self, cluster: ClusterObservations, now: float) -> bool:
        """Queue the surveys that the observations call for. Return whether the cluster has just changed."""
        name, changed = cluster.name, self.due_at[SurveyReason.CHANGED]
        if name in self.running or not cluster.polled_at:  # the first poll tells whether it may hang
            return False
        if name not in self.due_at[SurveyReason.ROUTINE]:  # after a restart, the oldest survey is renewed first
            self.due_at[SurveyReason.ROUTINE][name] = now - (cluster.watched_since - cluster.inherited_from)
            if cluster.inherited_findings:
                self.due_at[SurveyReason.FINDINGS][name] = now
        if not cluster.needs_survey:
            changed.pop(name, None)
        elif name not in changed:
            settled_at = now + (LATE_SETTLE_S if cluster.may_hang else SETTLE_S)
            changed[name] = max(settled_at, self.started_at.get(name, -math.inf) + LEAST_PAUSE_S)
            return True
        return False

    def request_survey(self, name: str, now: float) -> None:
        earliest = self.started_at.get(name, -math.inf) + LEAST_PAUSE_S
        self.due_at[SurveyReason.REQUESTED].setdefault(name, max(now, earliest))

    def hasten_survey(self, name: str, at: float) -> None:
        """Survey without the usual pause, because an operation has begun, waits or has ended."""
        self.due_at[SurveyReason.REQUESTED][name] = at

    def start_next_survey(self, clusters: Mapping[str, ClusterObservations], now: float) -> tuple[str, bool] | None:
        """Return the cluster to survey now, and whether a person has requested it."""
        is_busy = not all(self.running.values())
        for reason in (SurveyReason.CHANGED, SurveyReason.REQUESTED) if is_busy else SurveyReason:
            if self.paced_until[reason] > now + BURST_S or not (
                cluster := self._choose_cluster(reason, clusters, now)
            ):
                continue
            name, is_requested = cluster.name, cluster.name in self.due_at[SurveyReason.REQUESTED]
            pace_s = len(cluster.settings.members) * reason.get_member_pace_s(self.pacing)
            self.paced_until[reason] = max(now, self.paced_until[reason]) + pace_s
            self.running[name], self.started_at[name] = cluster.may_hang, now
            self.forget_clusters([name])
            return name, is_requested
        return None

    def forget_clusters(self, names: Iterable[str]) -> None:
        for name in names:
            for due_at in self.due_at.values():
                due_at.pop(name, None)

    def end_survey(self, name: str, *, has_findings: bool) -> None:
        del self.running[name]
        self.due_at[SurveyReason.ROUTINE][name] = self.started_at[name] + self.pacing.survey_s
        if has_findings:
            self.due_at[SurveyReason.FINDINGS][name] = self.started_at[name] + self.pacing.findings_survey_s

    def postpone_routine(self, now: float) -> None:
        """Leave the processor to the other work of a start."""
        if delay_s := self.pacing.first_survey_delay_s:
            self.paced_until[SurveyReason.ROUTINE] = now + BURST_S + delay_s

    def _choose_cluster(
        self, reason: SurveyReason, clusters: Mapping[str, ClusterObservations], now: float
    ) -> ClusterObservations | None:
        """Choose the one that has waited longest."""
        is_one_hanging = any(self.running.values())
        for _, name in sorted((at, name) for name, at in self.due_at[reason].items() if at <= now):
            cluster = clusters.get(name)
            if cluster and not (
                name in self.running or cluster.is_restoring or (is_one_hanging and cluster.may_hang)
            ):
                return cluster
        return None


def run_survey(wiring: Wiring, cluster: ClusterObservations, *, is_detailed: bool) -> ClusterHealth:
    """Make the survey of `quorate`, or that of `quorate inspect`. The drills are added from the records later."""
    with open_survey_wiring(wiring, cluster.store_error) as own_wiring:
        return (read_detailed_health if is_detailed else read_cluster_health)(own_wiring, cluster.name, ())


@dataclass(frozen=True, slots=True)
class PackedSurveys(Mapping[str, ClusterHealth]):
    """The last survey of each cluster. They are compressed, because they are large and few are ever read."""

    packed: Mapping[str, bytes]

    def __getitem__(self, name: str) -> ClusterHealth:
        health: ClusterHealth = pickle.loads(zlib.decompress(self.packed[name]))  # noqa: S301 - it never left memory
        return health

    def __contains__(self, name: object) -> bool:
        return name in self.packed

    def __iter__(self) -> Iterator[str]:
        return iter(self.packed)

    def __len__(self) -> int:
        return len(self.packed)


def pack_survey(health: ClusterHealth) -> bytes:
    return zlib.compress(pickle.dumps(health), 1)
