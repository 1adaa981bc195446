"""The checks that the daemon repeats for each cluster, and the threads and files that all clusters share."""

import random
import time
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

import structlog

from activities.adapters.etcd.polling import PollingClients
from activities.adapters.etcd.status_probe import TlsContexts
from quorate.common.errors import Failed
from quorate.etcd.revision_clock import RevisionSample
from worker.daemon.monitoring.backup_watches import DailyLogProof, SetbackWatch
from worker.daemon.monitoring.cluster_monitor import ClusterMonitor, build_cluster_monitor
from worker.daemon.monitoring.credential_watch import CredentialWatch
from worker.daemon.monitoring.fleet_watch import FleetWatch
from worker.daemon.monitoring.left_out_watch import LeftOutWatch
from worker.daemon.monitoring.member_polls import MemberPolls
from worker.daemon.monitoring.metrics_server import SavedCatalogueSamples
from worker.daemon.monitoring.pacing import Pacing, get_pacing
from worker.daemon.monitoring.periodic_checks import CheckPool, PeriodicCheck, run_and_describe_failure
from worker.daemon.monitoring.records import RecordRemoval, RecordWatch
from worker.daemon.monitoring.remedy_watch import RemedyWatch, ServerOperations
from worker.daemon.monitoring.temporal_watch import TemporalWatch
from worker.runtime.wiring import Wiring

START_INTERVAL_S = 60.0  # at a start, a longer fixed interval counts as this one
log = structlog.get_logger("quorate.monitoring")


@dataclass(frozen=True, slots=True)
class WatchedCluster:
    """Everything that watches one cluster. It is built again when its `settings` change."""

    settings: object  # the parts of the inventory that it depends on
    monitor: ClusterMonitor
    left_out: LeftOutWatch
    remedies: RemedyWatch | None
    catalogue_checks: tuple[PeriodicCheck, ...]
    checks: tuple[PeriodicCheck, ...]  # all of them
    credentials: CredentialWatch


class ClusterWatches:
    """Watches every cluster of the inventory in force."""

    def __init__(self, wiring: Wiring, fleet: FleetWatch, temporal: TemporalWatch, records: RecordWatch) -> None:
        self.wiring, self.fleet, self.temporal, self.records = wiring, fleet, temporal, records
        self.by_name: Mapping[str, WatchedCluster] = {}
        self.pool = CheckPool(())
        clients = PollingClients(TlsContexts(wiring.secrets), wiring.etcds, links=wiring.links)
        self.polls = MemberPolls(clients, self.pacing.poll_s)
        self.saved_samples = SavedCatalogueSamples(wiring.settings.state / "figures.json")
        self.unsaved_ticks: deque[tuple[str, RevisionSample]] = deque()  # each with its cluster
        self.may_have_left_out_nodes = True

    @property
    def pacing(self) -> Pacing:
        return get_pacing(self.wiring.settings.inventory)

    @property
    def monitors(self) -> tuple[ClusterMonitor, ...]:
        return tuple(each.monitor for each in self.by_name.values())

    def build_watches(self) -> None:
        """Follow the inventory. Unchanged clusters keep their state."""
        self.by_name = {name: self._watch_cluster(name) for name in self.wiring.settings.inventory.clusters}

    def start_checks(self) -> None:
        self.polls.replace_monitors(self.monitors)
        self.pool.replace_checks([check for each in self.by_name.values() for check in each.checks])

    def close(self) -> None:
        self.pool.close()
        self.polls.close()
        self.saved_samples.write_file()
        run_and_describe_failure(self.save_ticks)

    def _watch_cluster(self, name: str) -> WatchedCluster:
        settings = self.wiring.settings
        cluster, inventory = settings.get_cluster(name), settings.inventory
        stores = [inventory.stores[each] for each in cluster.backup.stores]
        relevant_settings = cluster, stores, inventory.records, bool(inventory.notify.webhooks)
        if (previous := self.by_name.get(name)) and previous.settings == relevant_settings:
            return previous
        monitor = build_cluster_monitor(
            self.wiring, self.fleet, self.saved_samples, self.unsaved_ticks, name, cluster
        )
        if failure := run_and_describe_failure(monitor.publish_initial_samples):
            log.warning("failing", what=name, error=failure)
        server = ServerOperations(
            self.temporal.operations, self.temporal.query_temporal, partial(self.records.get_runs, name)
        )
        remedy_watch = RemedyWatch(self.wiring, server, name, monitor.get_statuses)
        remedies = remedy_watch if remedy_watch.is_needed else None
        removal = RecordRemoval(monitor, self.records.history) if inventory.records else None
        left_out = LeftOutWatch(self.wiring, monitor.board, name, cluster)
        catalogue_checks = tuple(self._list_catalogue_checks(monitor))
        credentials = CredentialWatch(self.wiring, name)
        renewal = PeriodicCheck(
            f"renewal of the credentials of {name}",
            credentials.renew_or_notify,
            self.pacing.credentials_s,
            "renewals",
            spread=True,
        )
        checks = (*catalogue_checks, *self._list_other_checks(monitor, remedies, removal), renewal)
        watched = WatchedCluster(
            relevant_settings, monitor, left_out, remedies, catalogue_checks, checks, credentials
        )
        if self.pacing.start_spread:
            spread_first_runs(watched, removal, self.pacing)
        return watched

    def _list_catalogue_checks(self, monitor: ClusterMonitor) -> Iterator[PeriodicCheck]:
        for store in monitor.stores:
            yield PeriodicCheck(
                f"catalogue of {store.label}",
                partial(monitor.read_catalogue, store),
                lambda: self.pacing.catalogue_s,
                store.store_name,
                spread=True,
                retry_s=lambda: self.pacing.catalogue_retry_s,
            )

    def _list_other_checks(
        self, monitor: ClusterMonitor, remedies: RemedyWatch | None, removal: RecordRemoval | None
    ) -> Iterator[PeriodicCheck]:
        name, pacing, temporal = monitor.name, self.pacing, self.temporal
        yield PeriodicCheck(
            f"clock of {name}", monitor.thin_clock, lambda: self.pacing.thin_clock_s, "clock", spread=True
        )
        for store in monitor.stores:
            yield PeriodicCheck(
                f"what is hidden of {store.label}",
                store.count_hidden_objects,
                lambda: self.pacing.hidden_objects_s,
                store.store_name,
                spread=True,
            )
        yield PeriodicCheck(
            f"credentials of {name}",
            monitor.check_credentials,
            pacing.credentials_s,
            f"credentials of {name}",
            spread=True,
        )
        if monitor.cluster.backup.continuous:
            yield PeriodicCheck(f"closed ports of {name}", monitor.check_closed_ports, pacing.poll_s, "closed ports")
            proof = DailyLogProof(
                temporal.operations, temporal.query_temporal, partial(self.records.get_runs, name), name
            )
            yield PeriodicCheck(f"log proof of {name}", proof.start_if_due, pacing.log_proof_s, "log proofs")
        elif monitor.cluster.backup.schedule:
            setbacks = SetbackWatch(monitor, temporal.operations, temporal.query_temporal)
            yield PeriodicCheck(f"revision of {name}", setbacks.back_up_if_behind, pacing.poll_s, "revisions")
        if remedies:  # one target, so that surveys never take all threads
            yield PeriodicCheck(f"remedies of {name}", remedies.survey_if_due, pacing.remedies_s, "remedies")
        if removal:
            yield PeriodicCheck(f"old records of {name}", removal.remove_when_due, pacing.records_s, "old records")

    def request_catalogues(self, names: Iterable[str]) -> None:
        """Have the stores of these clusters read now."""
        if clusters := list(filter(None, map(self.by_name.get, names))):
            self.pool.request_runs([check for each in clusters for check in each.catalogue_checks])

    def fail_hanging_stores(self) -> None:
        blocked_targets, retries = self.pool.relieve_blocked_targets(), []
        for cluster in self.by_name.values():
            for store, check in zip(cluster.monitor.stores, cluster.catalogue_checks, strict=True):
                store.fail_overdue_read()
                if check.target in blocked_targets and store.error is None and store.read_started_at is None:
                    store.fail_blocked_read()
                    retries.append(check)
        if retries:
            self.pool.request_runs(retries)

    def save_ticks(self) -> None:
        """Write the new samples of all revision clocks at once. Those that cannot be written are dropped."""
        ticks = []
        with suppress(IndexError):
            while True:
                ticks.append(self.unsaved_ticks.popleft())
        if ticks:
            self.wiring.revision_samples.add_many(ticks)

    def check_left_out_nodes(self) -> None:
        """Check the left-out nodes of all clusters at once, because each check reads the records.

        One failure does not stop the others.
        """
        left_out = self.wiring.left_out_records.read_by_cluster()
        self.may_have_left_out_nodes = any(left_out.values())
        failures = [
            run_and_describe_failure(partial(each.left_out.fence_nodes, left_out.get(name, {})))
            for name, each in self.by_name.items()
            if each.left_out.had_nodes or name in left_out
        ]
        if any(failures):
            raise Failed("; ".join(filter(None, failures)))

    def get_left_out_interval_s(self) -> float:
        return self.pacing.left_out_s if self.may_have_left_out_nodes else self.pacing.no_left_out_s


def spread_first_runs(cluster: WatchedCluster, removal: RecordRemoval | None, pacing: Pacing) -> None:
    """Put off the first checks of a cluster by a random time, so that the polls can begin."""
    share, now = random.random(), time.monotonic()  # noqa: S311
    for check in cluster.checks:
        if check in cluster.catalogue_checks:
            within_s = pacing.catalogue_retry_s
        elif callable(check.every_s):  # it has grown with the fleet already
            within_s = check.every_s()
        else:
            within_s = pacing.start_spread * min(check.every_s, START_INTERVAL_S)
        check.due_at = now + share * within_s
    if cluster.remedies:
        cluster.remedies.last_survey_at = time.time() - share * pacing.healthy_survey_s
    if removal:
        removal.finished_at = now - share * pacing.record_removal_s
