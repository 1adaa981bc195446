"""Keep the fleet up to date: collect what the monitoring observes, survey clusters, and publish the result."""

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from quorate.backup.catalogue import BackupIndex
from quorate.backup.store_listing import StoreGap
from quorate.common.errors import Failed, QuorateError
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.polled_outages import fingerprint_members
from quorate.drill.coverage import DrillCoverage
from quorate.engine.temporal_names import parse_schedule_cluster
from quorate.etcd.data_loss import LossEstimate
from quorate.etcd.members import MemberStatuses
from quorate.monitoring.notification_messages import BackupObstacle
from quorate.runbooks.row import Lock
from quorate.runbooks.table import ROUTINE_KINDS, get_abilities, get_lock
from worker.daemon.monitoring.fleet_observations import (
    AgeLimits,
    ClusterObservations,
    reduce_catalogue,
    reduce_survey,
)
from worker.daemon.monitoring.fleet_surveys import (
    SETTLE_S,
    SURVEYS_AT_ONCE,
    PackedSurveys,
    SurveyQueue,
    pack_survey,
    run_survey,
)
from worker.daemon.monitoring.pacing import Pacing, get_pacing
from worker.daemon.monitoring.periodic_checks import PeriodicCheck, run_and_describe_failure, start_thread
from worker.daemon.monitoring.schedule_watch import ScheduleFindings
from worker.runtime.health_file import read_daemon_obstacles
from worker.runtime.operation_status import OperationStatus
from worker.runtime.wiring import Wiring
from worker.service.diagnosis.cluster_summary import ClusterSummary, QuorumSummary
from worker.service.diagnosis.fleet import FEW_CLUSTERS, Fleet
from worker.service.diagnosis.fleet_file import STALE_S, read_fleet_file, write_fleet_file
from worker.service.diagnosis.overview import add_daemon_findings, find_machine_findings
from worker.service.operations.open_operation import get_awaited_answer
from worker.service.records.operation_history import FinishedOperation
from worker.service.schedules.schedule_status import SchedulesById

TEMPORAL_SILENT_S = 25.0  # two queries for the open operations have failed


class FleetWatch:
    """The daemon's FleetSource. It has no thread while there are few clusters and no console.

    `query_server` asks Temporal for the open operations and for the schedules of a cluster, and records them here.
    `read_records` does the same for the finished operations.
    The lock guards the observations and the queues. It is never held while anything is asked or read.
    """

    def __init__(
        self, wiring: Wiring, query_server: Callable[[str], None], read_records: Callable[[], None] = lambda: None
    ) -> None:
        self.wiring, self.query_server, self.read_records = wiring, query_server, read_records
        self.lock = threading.RLock()
        self.stop_event: threading.Event | None = None  # None while no thread runs
        self.started_at, self.stores = time.time(), wiring.settings.inventory.stores
        self.publisher, self.queue, self.schedule_rules = FleetPublisher(), SurveyQueue(), ScheduleFindings()
        self.draft = Fleet()  # the next fleet, without its clusters
        self.obstacles: tuple[BackupObstacle, ...] = ()
        self.server_queries: set[str] = set()
        self.queried_at = 0.0  # of the last query out of turn, by `time.monotonic()`
        # All of these are by cluster.
        self.clusters: dict[str, ClusterObservations] = {}
        self.packed_surveys: dict[str, bytes] = {}
        self.drills: dict[str, tuple[DrillCoverage, ...]] = {}
        self.schedule_findings: dict[str, tuple[Finding, ...]] = {}
        self.summary_due_at: dict[str, float] = {}  # by `time.monotonic()`; missing if it is due at once

    @property
    def pacing(self) -> Pacing:
        return get_pacing(self.wiring.settings.inventory)

    def get_fleet(self) -> Fleet:
        return self.publisher.get_fleet()

    def get_version(self, cluster: str = "") -> int:
        return self.publisher.get_version(cluster)

    def request_survey(self, cluster: str) -> None:
        with self.lock:
            if cluster in self.clusters:
                self.queue.request_survey(cluster, time.monotonic())

    def request_server_query(self, cluster: str = "") -> None:
        with self.lock:
            self.server_queries.add(cluster)

    def follow_inventory(self) -> None:
        """Watch the clusters of the inventory in force, and start or end the threads."""
        self.watch_clusters()
        if not self.pacing.publishes_fleet:
            self.close()
        elif self.stop_event is None:
            self.stop_event = threading.Event()
            self.queue.postpone_routine(time.monotonic())
            self.publish_fleet()
            for check in self._list_checks():
                start_thread(check, self.stop_event)

    def close(self) -> None:
        if self.stop_event:
            self.stop_event.set()
        self.stop_event = None

    def _list_checks(self) -> Iterator[PeriodicCheck]:
        yield PeriodicCheck("fleet", self.publish_fleet, self.pacing.fleet_s)
        yield PeriodicCheck("fleet file", self.exchange_files, self.pacing.fleet_file_s)
        yield PeriodicCheck("requested queries", self.run_server_queries, self.pacing.queue_s)
        for number in range(SURVEYS_AT_ONCE):
            yield PeriodicCheck(f"surveys-{number}", self.run_next_survey, self.pacing.queue_s)

    def watch_clusters(self) -> None:
        """Begin anew with each cluster whose settings or whose first store have changed."""
        settings, now = self.wiring.settings, time.time()
        clusters, stores = settings.inventory.clusters, settings.inventory.stores
        changed_stores, self.stores = set(list_changed_keys(self.stores, stores)), stores
        last_file = None if self.clusters else read_fleet_file(settings.state)
        summaries = {each.name: each for each in last_file.clusters} if last_file else self.publisher.fleet.clusters
        with self.lock:
            self.queue.pacing, max_age_s = self.pacing, self.pacing.survey_stale_s
            kept = {
                name: each
                for name, each in self.clusters.items()
                if each.settings == clusters.get(name) and each.settings.backup.store not in changed_stores
            }
            self.clusters = {
                name: kept.get(name)
                or ClusterObservations(name, each, now).inherit_survey(summaries.get(name), max_age_s)
                for name, each in clusters.items()
            }
            self.packed_surveys = {name: each for name, each in self.packed_surveys.items() if name in kept}
            self.queue.forget_clusters(self.queue.started_at.keys() - kept.keys())
            self._follow_node_operations()
            self.summary_due_at.clear()

    def record_members(self, name: str, statuses: MemberStatuses, loss: LossEstimate | None) -> None:
        """Record a poll. Most only confirm that the quorum holds, and then the summary needs no new diagnosis."""
        fingerprint, now = fingerprint_members(statuses), time.time()
        summary = self.publisher.fleet.clusters.get(name)
        is_calm = summary and summary.quorum.holds and not summary.change_log and bool(summary.loss) == bool(loss)
        with self.lock:
            cluster = self.clusters.get(name)
            if is_calm and cluster and fingerprint == cluster.fingerprint == (cluster.survey or cluster).fingerprint:
                self.clusters[name] = replace(cluster, statuses=statuses, loss=loss, polled_at=now)
            else:
                since = cluster.fingerprint_since if cluster and cluster.fingerprint == fingerprint else now
                self._update_cluster(
                    name,
                    statuses=statuses,
                    fingerprint=fingerprint,
                    fingerprint_since=since,
                    loss=loss,
                    polled_at=now,
                )

    def record_catalogue(
        self,
        name: str,
        index: BackupIndex,
        doubts: Mapping[str, str],
        *,
        unread_stores: Mapping[str, str] | None = None,
        gaps: tuple[StoreGap, ...] = (),
        trusted_keys: tuple[str, ...] = (),
    ) -> None:
        catalogue = reduce_catalogue(index, doubts, time.time())
        catalogue = replace(catalogue, unread_stores=dict(unread_stores or {}), gaps=gaps, trusted_keys=trusted_keys)
        self._update_cluster(name, catalogue=catalogue, store_error="")

    def record_store_error(self, name: str, error: QuorateError) -> None:
        self._update_cluster(name, store_error=str(error))

    def record_operations(self, running: Iterable[OperationStatus]) -> None:
        with self.lock:
            statuses = tuple(each for each in running if not each.is_closed)
            self.draft = replace(self.draft, open_operations=statuses, operations_observed_at=time.time())
            self._follow_node_operations()

    def _follow_node_operations(self) -> None:
        """Survey a cluster when an operation on its nodes begins, waits for a person, goes on or ends."""
        statuses = {each.run.cluster: each for each in self.draft.open_operations if each.run.changes_nodes}
        for name, cluster in self.clusters.items():
            status = statuses.get(name)
            operation = status.run.operation if status else ""
            is_working = bool(status and not get_awaited_answer(status))
            if (operation, is_working) == (cluster.node_operation, cluster.is_operation_working):
                continue
            if cluster.node_operation not in {"", operation}:
                self._outdate_observations(name, time.time())
            self.queue.hasten_survey(name, time.monotonic() + SETTLE_S * is_working)
            self._update_cluster(
                name,
                node_operation=operation,
                is_operation_working=is_working,
                is_restoring=is_working and bool(status and get_abilities(status.run.kind).restores_cluster),
            )

    def _outdate_observations(self, name: str, ended_at: float) -> None:
        """Look at a cluster again, because an operation on its nodes has ended."""
        if (cluster := self.clusters.get(name)) and ended_at > cluster.outdated_at:
            self.queue.hasten_survey(name, time.monotonic())
            self._update_cluster(name, outdated_at=ended_at)

    def record_schedules(
        self, schedules: SchedulesById, unread_ids: Iterable[str] = (), oldest_read_at: float = 0.0
    ) -> None:
        with self.lock:
            findings = self.schedule_rules.collect_by_cluster(schedules, time.monotonic())
            self._outdate_summaries(list_changed_keys(self.schedule_findings, findings))
            self.schedule_findings = findings
            self.draft = replace(
                self.draft,
                schedules=dict(schedules),
                schedules_observed_at=time.time(),
                unread_schedule_ids=frozenset(unread_ids),
                oldest_schedule_read_at=oldest_read_at,
            )

    def record_history(self, operations: Mapping[str, FinishedOperation], drills: tuple[DrillCoverage, ...]) -> None:
        """Record the finished operations. A short one may have begun and ended between two queries of Temporal."""
        by_cluster: dict[str, tuple[DrillCoverage, ...]] = {}
        for each in drills:
            by_cluster[each.cluster] = (*by_cluster.get(each.cluster, ()), each)
        changed = list_changed_keys(self.draft.finished_operations, operations)
        runs = [
            run for key in changed if key in operations for run in operations[key].runs if run.ended > self.started_at
        ]
        with self.lock:
            self._outdate_summaries([*(by_cluster.keys() ^ self.drills.keys()), *(run.cluster for run in runs)])
            self.drills = by_cluster
            self.draft = replace(
                self.draft, finished_operations=operations, drills=drills, records_observed_at=time.time()
            )
            for run in runs:
                if get_lock(run.kind) is Lock.NODES:
                    self._outdate_observations(run.cluster, min(run.ended, time.time()))

    def _outdate_summaries(self, names: Iterable[str]) -> None:
        for name in names:
            self.summary_due_at.pop(name, None)

    def _update_cluster(self, name: str, **observations: Any) -> None:
        with self.lock:
            if name not in self.clusters:  # a check may end after a reload has removed its cluster
                return
            self.clusters[name] = cluster = replace(self.clusters[name], **observations)
            self.summary_due_at.pop(name, None)
            if self.queue.follow_cluster(cluster, time.monotonic()) and not cluster.may_hang:
                self.server_queries.add("")  # a restore may have stopped the members

    def run_server_queries(self) -> None:
        with self.lock:
            clusters, self.server_queries = self.server_queries, set()
        if has_news := self.has_operation_news(time.monotonic()):
            clusters.add("")
        for cluster in clusters - {""} or clusters:
            self.queried_at = time.monotonic()
            self.query_server(cluster)
        if has_news:
            self.read_records()

    def has_operation_news(self, now: float) -> bool:
        """Tell whether the workers have begun or stopped working for an operation, and the fleet does not show that.

        Temporal may tell it late, and an operation may only pause. So the queries repeat, at doubling intervals.
        """
        working = {each.run.run_id for each in self.draft.open_operations if not get_awaited_answer(each)}
        for run_id, work in self.wiring.run_events.runs.items():
            if work.kind in ROUTINE_KINDS and len(self.clusters) > FEW_CLUSTERS:
                continue  # a large fleet always runs some
            is_paused = work.is_paused(now)
            changed_at = work.ended_at if is_paused else work.began_at
            if is_paused == (run_id in working) and now - changed_at >= 2 * (self.queried_at - changed_at):
                return True
        return False

    def run_next_survey(self) -> None:
        with self.lock:
            if (choice := self.queue.start_next_survey(self.clusters, time.monotonic())) is None:
                return
            name, is_requested = choice
            cluster, is_detailed = self.clusters[name], is_requested or self.pacing.surveys_in_detail
        error = run_and_describe_failure(partial(self._survey_cluster, cluster, is_detailed=is_detailed))
        with self.lock:
            survey = self.clusters.get(name, cluster).survey
            self.queue.end_survey(
                name, has_findings=bool(error or not survey or survey.findings or survey.store_error)
            )
            self._update_cluster(name, survey_error=error)

    def _survey_cluster(self, cluster: ClusterObservations, *, is_detailed: bool) -> None:
        started_at = time.time()
        health = run_survey(self.wiring, cluster, is_detailed=is_detailed)
        result, packed = reduce_survey(health, started_at), pack_survey(health)
        with self.lock:
            if (present := self.clusters.get(cluster.name)) and present.watched_since == cluster.watched_since:
                self.packed_surveys[cluster.name] = packed
                if present.polled_at < present.outdated_at <= started_at:  # the survey has also asked the members
                    self.record_members(cluster.name, health.survey.etcd, health.loss)
                self._update_cluster(
                    cluster.name, survey=result, catalogue=present.choose_catalogue(health.survey, started_at)
                )

    def publish_fleet(self) -> None:
        """Build the summaries that are due, and publish them with all others."""
        previous, now, tick = self.publisher.fleet.clusters, time.time(), time.monotonic()
        with self.lock:
            fleet, clusters, surveys = self.draft, dict(self.clusters), PackedSurveys(dict(self.packed_surveys))
            due = {name for name in clusters if name not in previous or self.summary_due_at.get(name, tick) <= tick}
            self.summary_due_at |= dict.fromkeys(due, tick + self.pacing.summary_s)
        limits = AgeLimits(self.pacing.catalogue_stale_s, self.pacing.survey_stale_s)
        summaries = {
            name: (None if name in due else each.renew_summary(previous[name], now))
            or self._summarize_cluster(each, now, limits)
            for name, each in clusters.items()
        }
        if now - (answered_at := fleet.operations_observed_at or self.started_at) > TEMPORAL_SILENT_S:
            fleet = replace(fleet, open_operations=(), temporal_silent_since=answered_at)
        self.publisher.publish_fleet(replace(fleet, clusters=summaries, surveys=surveys, published_at=now))

    def _summarize_cluster(self, cluster: ClusterObservations, now: float, limits: AgeLimits) -> ClusterSummary:
        name = cluster.name
        summary = cluster.build_summary(now, limits, self.drills.get(name, ()), self.wiring.follower_states.get(name))
        return add_daemon_findings(
            summary, self.schedule_findings.get(name, ()), self.obstacles, self.draft.machine_findings
        )

    def exchange_files(self) -> None:
        """Read what `quorate` reads about the daemon and its machine, and write the file of the fleet."""
        settings = self.wiring.settings
        try:
            obstacles, findings = read_daemon_obstacles(settings), find_machine_findings(settings)
            with self.lock:
                for each in {*obstacles} ^ {*self.obstacles}:
                    self._outdate_summaries([each.cluster] if each.cluster else self.clusters)
                if findings != self.draft.machine_findings:
                    self._outdate_summaries(self.schedule_findings)
                self.obstacles, self.draft = obstacles, replace(self.draft, machine_findings=findings)
            write_fleet_file(settings, self.publisher.fleet)
        except OSError as error:
            raise Failed(f"the state directory: {error}") from error


# Hold the newest fleet, and the version numbers that tell open pages when to load it again.

AGES_S = 30.0  # all versions change this often, so that open pages show true ages
STOPPED_REASON = "the daemon has stopped updating its figures; see its log"


@dataclass(slots=True)
class FleetPublisher:
    """One thread publishes, and any thread reads."""

    fleet: Fleet = field(default_factory=Fleet)
    versions: dict[str, int] = field(default_factory=dict)  # by cluster; "" for the fleet

    def get_fleet(self) -> Fleet:
        """Return the fleet. If the thread that publishes is stuck, nothing in it is known any longer."""
        fleet = self.fleet
        if time.time() - fleet.published_at <= STALE_S:
            return fleet
        clusters = {
            name: replace(
                each,
                quorum=QuorumSummary(observed_at=each.quorum.observed_at),
                loss=None,
                unknown_reasons=(STOPPED_REASON,),
            )
            for name, each in fleet.clusters.items()
        }
        return replace(fleet, clusters=clusters, open_operations=(), operations_observed_at=0.0)

    def get_version(self, cluster: str) -> int:
        return self.versions.get(cluster, 0) + int(time.monotonic() // AGES_S)

    def publish_fleet(self, fleet: Fleet) -> None:
        previous, self.fleet = self.fleet, fleet
        changed = set(list_changed_clusters(previous, fleet))
        if changed:
            changed.add("")
        for name in {*changed, *list_surveyed_clusters(previous, fleet)}:
            self.versions[name] = self.versions.get(name, 0) + 1


def list_changed_clusters(old: Fleet, new: Fleet) -> Iterator[str]:
    """List the clusters about which there is something new to show."""
    if (old.are_operations_known, old.machine_findings) != (new.are_operations_known, new.machine_findings):
        yield from new.clusters
    yield from list_changed_keys(old.clusters, new.clusters)
    yield from map(parse_schedule_cluster, list_changed_keys(old.schedules, new.schedules))
    old_open, new_open = ({each.run: each for each in fleet.open_operations} for fleet in (old, new))
    yield from (run.cluster for run in list_changed_keys(old_open, new_open))
    for operation in list_changed_keys(old.finished_operations, new.finished_operations):
        if finished := new.finished_operations.get(operation):
            yield from (run.cluster for run in finished.runs)


def list_surveyed_clusters(old: Fleet, new: Fleet) -> Iterator[str]:
    """List the clusters with a new survey. It changes their own pages, even if it has found nothing new."""
    return (
        name for name, each in new.clusters.items() if each.surveyed_at != old.clusters.get(name, each).surveyed_at
    )


def list_changed_keys[Key](old: Mapping[Key, object], new: Mapping[Key, object]) -> Iterator[Key]:
    if old is not new:
        yield from old.keys() - new.keys()
        yield from (key for key, value in new.items() if (before := old.get(key)) is not value and before != value)
