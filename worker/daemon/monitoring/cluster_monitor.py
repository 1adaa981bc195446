"""Monitor one cluster: its revision clock, its certificates, and the contents of each of its stores."""

import threading
import time
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from activities.cluster.cached_backup_index import CachedBackupIndex
from activities.cluster.queries import ask_all
from quorate.backup.catalogue import BackupIndex, Manifest, find_newest_backup
from quorate.backup.signatures import find_signature_problem
from quorate.backup.store_listing import StoreGap, is_log_stranded, list_hidden_objects, merge_distrust, merge_indexes
from quorate.cluster.revision_loss import is_stop_current
from quorate.common.errors import Failed, NoAnswer, QuorateError, Unreachable
from quorate.continuous.follower_state import FollowerState
from quorate.diagnosis.change_log import estimate_least_loss, find_last_gap
from quorate.diagnosis.polled_outages import (
    OutageTracker,
    Poll,
    fingerprint_members,
    is_majority_stopped,
    is_quorum_surely_lost,
    list_refusing_majority,
)
from quorate.etcd.data_loss import LossEstimate, choose_stop_time, find_stop_time, select_deciding_samples
from quorate.etcd.members import EtcdStatus
from quorate.etcd.revision_clock import NO_QUORUM, SAMPLE_EVERY_S, RevisionSample, build_revision_samples
from quorate.inventory.models import Cluster
from quorate.monitoring.metrics import (
    MetricSample,
    sample_backup_keys,
    sample_backup_states,
    sample_catalogue,
    sample_change_log,
    sample_copy,
    sample_credentials,
    sample_loss,
    sample_members,
    sample_revision_clock,
    sample_settings,
)
from quorate.node.supervision.supervised_processes import build_process_probe
from quorate.ports import ObjectStore
from quorate.remote.command import build_node
from worker.daemon.monitoring.fleet_watch import FleetWatch
from worker.daemon.monitoring.metrics_server import MetricBoard, SavedCatalogueSamples
from worker.daemon.monitoring.pacing import get_pacing
from worker.key_checks import check_encryption
from worker.runtime.wiring import Wiring

READ_TIMEOUT_S = 20.0  # for a store to answer, or three times as long as its last answer took
STORE_METRICS = frozenset(  # they describe one store; the other metrics of backups describe all stores together
    {"quorate_catalogue_read_timestamp_seconds", "quorate_copy_last_success_timestamp_seconds", "quorate_snapshots"}
)


@dataclass(slots=True)
class StoreMonitor:
    """Metrics of the snapshots of one cluster in one store.

    The monitor of the first store also has the samples, the newest backup and the last attempt of all stores.
    """

    wiring: Wiring
    board: MetricBoard
    fleet: FleetWatch
    saved_samples: SavedCatalogueSamples
    name: str  # of the cluster
    cluster: Cluster
    store_name: str
    cached_index: CachedBackupIndex
    newest_backup: Manifest | None = None  # the newest backup that can be restored
    last_attempt_at: float = 0.0  # creation time of the newest manifest, whether it can be restored or not
    index: BackupIndex | None = None  # of the last read that succeeded; a large fleet keeps none
    has_answered: bool = False  # whether any read has succeeded
    error: QuorateError | None = None  # of the last read, or of the present one if it is overdue
    failing_since: float = 0.0  # by `time.monotonic()`
    read_started_at: float | None = None  # of the read that is under way, by `time.monotonic()`
    last_read_s: float = READ_TIMEOUT_S  # duration of the last read; the first one fetches every manifest
    looked_at: float = 0.0  # when the last read with a result began
    doubts: Mapping[str, str] = field(default_factory=dict)  # of `index`
    gaps: tuple[StoreGap, ...] = ()  # of all stores of the cluster, at the last read of this one
    siblings: list[StoreMonitor] = field(default_factory=list, repr=False, compare=False)  # all of the cluster
    samples: tuple[MetricSample, ...] = ()  # as they are published
    lock: threading.Lock = field(default_factory=threading.Lock, repr=False, compare=False)

    @property
    def is_readable(self) -> bool:
        return self.has_answered and self.error is None

    @property
    def own_gap(self) -> StoreGap | None:
        return next((each for each in self.gaps if each.store == self.store_name), None)

    @property
    def problem(self) -> str:
        """Why the store cannot be read, or what it has not taken; "" if all is well."""
        gap = self.own_gap
        return str(self.error) if self.error else f"{gap.describe()}: {gap.error}" if gap else ""

    @property
    def label(self) -> str:
        return f"{self.name} in {self.store_name}"

    @property
    def object_store(self) -> ObjectStore:
        return self.wiring.stores.at(self.wiring.settings.get_store(self.name, self.store_name))

    def publish_initial_samples(self) -> None:
        """Publish the samples that the last daemon saved."""
        self.newest_backup, self.samples = self.saved_samples.load(self.label)
        self.last_attempt_at = self.newest_backup.created_at.timestamp() if self.newest_backup else 0.0
        self.board.publish(f"catalogue of {self.label}", self.samples)

    def read_catalogue(self) -> None:
        """Read the store. If it does not answer, keep the last samples and report the failure."""
        self.read_started_at = started_at = time.monotonic()
        error: QuorateError | None = Unreachable("the daemon's log has the reason")
        try:
            self._publish_catalogue()
            error, self.last_read_s = None, time.monotonic() - started_at
        except QuorateError as read_error:
            error = read_error
            raise
        finally:
            self.read_started_at = None
            self._record_result(error, started_at)

    def fail_overdue_read(self) -> None:
        """Count an overdue read as failed. The read itself goes on, because a dead file server never ends it."""
        limit_s = max(READ_TIMEOUT_S, 3 * self.last_read_s)
        if (started_at := self.read_started_at) is not None and time.monotonic() - started_at > limit_s:
            self._record_result(Unreachable(f"{self.store_name} has not answered within {limit_s:.0f} s"), started_at)

    def fail_blocked_read(self) -> None:
        """Count the store as failed, because this cluster's read would wait behind others that hang."""
        self._record_result(
            Unreachable(f"{self.store_name} does not answer the reads of other clusters"), time.monotonic()
        )

    def _record_result(self, error: QuorateError | None, started_at: float) -> None:
        if self.error is None:
            self.failing_since = started_at
        self.error, self.looked_at = error, time.time() - (time.monotonic() - started_at)
        if error and all(each.error for each in self.siblings):
            self.fleet.record_store_error(self.name, self.siblings[0].error or error)
        reachable = MetricSample("quorate_store_reachable", (self.name, self.store_name), float(error is None))
        self.board.publish(f"store of {self.label}", (reachable,))

    def _publish_catalogue(self) -> None:
        self.index = index = self.cached_index.compare_with_store(self.object_store)
        keys = self.wiring.find_signers(self.name).backup_keys
        doubts = self.cached_index.find_distrust_reasons(
            index, keys, lambda each: find_signature_problem(each, keys, self.wiring.signatures)
        )
        with self.siblings[0].lock:
            self.doubts = doubts
            joint = (each for each in self.samples if each.name not in STORE_METRICS)
            self._save_samples((*self._build_samples(index, doubts), *joint))
            self.gaps = self.wiring.read_store_gaps(self.name)
            self._report_catalogue(index, self.gaps)
        self.has_answered = True
        if not get_pacing(self.wiring.settings.inventory).keeps_manifests:
            self.index = self.cached_index.manifests_by_key = None

    def _report_catalogue(self, index: BackupIndex, gaps: tuple[StoreGap, ...]) -> None:
        """Report the backups of all stores that answer. If indexes are not kept, the first of them stands for all."""
        readable = [each for each in self.siblings if each is self or each.error is None]
        judged = [(kept, each.doubts) for each in readable if (kept := index if each is self else each.index)]
        if readable[0] is self or readable[0].index:
            errors = {each.store_name: str(each.error) for each in self.siblings if each.error and each is not self}
            merged = merge_indexes([each for each, _ in judged])
            keys = self.wiring.find_signers(self.name).backup_keys
            self.fleet.record_catalogue(
                self.name, merged, merge_distrust(judged), unread_stores=errors, gaps=gaps, trusted_keys=keys
            )
            # A store that has stopped answering counts as it was last read, so that its proofs stay in the metrics.
            known = [(kept, each.doubts) for each in self.siblings if (kept := index if each is self else each.index)]
            merged = merged if len(known) == len(judged) else merge_indexes([each for each, _ in known])
            self.siblings[0].publish_joint_samples(merged, merge_distrust(known))

    def publish_joint_samples(self, index: BackupIndex, doubts: Mapping[str, str]) -> None:
        if (newest := find_newest_backup(index.sound(doubts), ())) != self.newest_backup:
            self.newest_backup = newest  # an equal one would be a second copy beside `measured_backup`
        self.last_attempt_at = max((each.created_at.timestamp() for each in index.manifests), default=0.0)
        own = (each for each in self.samples if each.name in STORE_METRICS)
        joint = (each for each in sample_catalogue(self.name, index, doubts) if each.name not in STORE_METRICS)
        self._save_samples((*own, *joint))

    def _save_samples(self, samples: tuple[MetricSample, ...]) -> None:
        self.samples = samples
        self.board.publish(f"catalogue of {self.label}", samples)
        self.saved_samples.save(self.label, self.newest_backup, samples)

    def read_index(self) -> BackupIndex:
        """Return the index of the last read, or read it if it was not kept."""
        settings = self.wiring.settings.get_store(self.name, self.store_name)
        return self.index or self.wiring.read_backup_index(self.object_store, settings, self.name)

    def _build_samples(self, index: BackupIndex, doubts: Mapping[str, str]) -> Iterator[MetricSample]:
        yield MetricSample("quorate_catalogue_read_timestamp_seconds", (self.name, self.store_name), time.time())
        if self is self.siblings[0]:  # a sound copy must not hide a quarantine here
            yield from sample_backup_states(self.name, index, doubts)
        if self.cluster.backup.copies:
            yield from sample_copy(self.name, self.store_name, find_newest_backup(index.sound(doubts), ()))

    def count_hidden_objects(self) -> None:
        count = len(list_hidden_objects(self.object_store, self.name))
        sample = MetricSample("quorate_hidden_objects", (self.name, self.store_name), count)
        self.board.publish(f"hidden of {self.label}", (sample,))


@dataclass(eq=False, slots=True)
class ClusterMonitor:
    """Metrics of one cluster. The primary store is the first of `stores`."""

    wiring: Wiring
    board: MetricBoard
    fleet: FleetWatch
    name: str
    cluster: Cluster
    stores: tuple[StoreMonitor, ...]
    unsaved_ticks: deque[tuple[str, RevisionSample]]  # of all clusters, which are written together
    statuses: Mapping[str, EtcdStatus | NoAnswer] = field(default_factory=dict)  # at the last poll
    last_tick: RevisionSample | None = None
    measured_backup: Manifest | None = None  # the backup whose loss `deciding_ticks` tell
    deciding_ticks: set[RevisionSample] = field(default_factory=set)
    outages: OutageTracker = field(default_factory=OutageTracker)
    clock_lock: threading.Lock = field(default_factory=threading.Lock)

    @property
    def answering_members(self) -> set[str]:
        return {name for name, each in self.statuses.items() if isinstance(each, EtcdStatus)}

    def get_statuses(self) -> Mapping[str, EtcdStatus | NoAnswer]:
        return self.statuses

    @property
    def primary_store(self) -> StoreMonitor:
        return self.stores[0]

    @property
    def store_failure(self) -> tuple[QuorateError | None, float]:
        """The error of the first store, and for how long all stores have failed. None while one of them works."""
        error = self.primary_store.error if all(each.error for each in self.stores) else None
        return error, time.monotonic() - max(each.failing_since for each in self.stores)

    @property
    def follower(self) -> FollowerState | None:
        """The state of the cluster's follower; None without a change log, and before the follower has reported."""
        return self.wiring.follower_states.get(self.name) if self.cluster.backup.continuous else None

    def publish_initial_samples(self) -> None:
        """Publish the samples that need no answer from the cluster or a store."""
        self.board.publish(f"settings of {self.name}", sample_settings(self.name, self.cluster))
        for store in self.stores:
            store.publish_initial_samples()
        self.last_tick = self.wiring.revision_samples.last(self.name)
        self._follow_newest_backup()

    def read_catalogue(self, store: StoreMonitor) -> None:
        store.read_catalogue()
        if self.primary_store.newest_backup != self.measured_backup:
            self._follow_newest_backup()

    def _follow_newest_backup(self) -> None:
        """Read the ticks since the newest backup. From then on, a poll needs no file."""
        backup, ticks = self.primary_store.newest_backup, set[RevisionSample]()
        if backup:
            with suppress(Failed):  # the writer reports a damaged clock, and later ticks still give bounds
                ticks.update(self.wiring.revision_samples.since(self.name, backup.created_at.timestamp()))
        with self.clock_lock:
            self.measured_backup, self.deciding_ticks = backup, ticks
            self._publish_clock([self.last_tick] if self.last_tick else [])

    def record_poll(
        self,
        statuses: Mapping[str, EtcdStatus | NoAnswer],
        *,
        asked_at: float,
        heard_at: float,
        is_sample: bool = True,
    ) -> None:
        """Take the answers of the members. This does not block, because one thread polls all clusters."""
        answers = (each for each in statuses.values() if isinstance(each, EtcdStatus))
        ticks = build_revision_samples(answers, asked_at, heard_at)
        earlier, self.statuses = self.statuses, statuses
        self.outages.record_poll(Poll(statuses, ticks, asked_at, self.measured_backup, self.follower))
        if not is_sample and fingerprint_members(statuses) == fingerprint_members(earlier):
            return
        self.board.publish(f"members of {self.name}", sample_members(self.name, statuses))
        if is_quorum_surely_lost(statuses):
            ticks += (RevisionSample(self._date_stop(ticks, heard_at), heard_at, NO_QUORUM, 0),)
        self.unsaved_ticks.extend([(self.name, tick) for tick in ticks])
        with self.clock_lock:
            self.last_tick = max(ticks, key=lambda tick: tick.revision, default=self.last_tick)
            loss = self._publish_clock(ticks)
        self.fleet.record_members(self.name, statuses, loss)

    def check_closed_ports(self) -> None:
        """If no member answers, ask the nodes whether etcd has stopped. A firewall can refuse a connection too."""
        if not self.cluster.has_nodes or not (names := list_refusing_majority(self.statuses)):
            return
        cluster, probe = self.cluster, build_process_probe(self.cluster.etcd.process)
        nodes = {each.name: build_node(self.name, cluster, each) for each in cluster.members}
        seen = ask_all(names, lambda name: self.wiring.hosts.survey(nodes[name], probe), SAMPLE_EVERY_S)
        if is_majority_stopped(cluster, seen) and not self.answering_members:
            with self.clock_lock:
                now = time.time()
                tick = RevisionSample(self._date_stop((), now), now, NO_QUORUM, 0)
                self.unsaved_ticks.append((self.name, tick))
                self._publish_clock([tick])

    def _date_stop(self, ticks: Iterable[RevisionSample], now: float) -> float:
        """Return since when no quorum exists. If the revision has risen, there was one after the last poll."""
        noticed_at = choose_stop_time(self.follower.unserved_since if self.follower else 0.0, now)
        if (last := self.last_tick) and any(each.revision > last.revision for each in ticks):
            return noticed_at if noticed_at > last.heard else now
        return find_stop_time(self.deciding_ticks, now) or noticed_at

    def _recall_stop(self, now: float) -> set[RevisionSample]:
        """While no member answers, take the stop from a command that has seen the nodes."""
        stop = None if self.answering_members else self.wiring.write_stops.read(self.name)
        if stop and is_stop_current(stop, answered_at=self.last_tick.heard if self.last_tick else 0.0, now=now):
            return {RevisionSample(stop.stopped_at, now, NO_QUORUM, 0)}
        return set()

    def _publish_clock(self, new_ticks: Iterable[RevisionSample]) -> LossEstimate | None:
        """Publish the samples of the clock and the change log, and return what a restore would lose."""
        samples = [*sample_revision_clock(self.name, self.last_tick)]
        follower, now, loss = self.follower, time.time(), None
        if policy := self.cluster.backup.continuous:
            gap = find_last_gap(follower, now) if follower else None
            samples += sample_change_log(self.name, policy.every, follower, gap)
        if (backup := self.measured_backup) and not backup.is_time_guessed:
            ticks = self.deciding_ticks | {tick for tick in new_ticks if tick.heard >= backup.created_at.timestamp()}
            self.deciding_ticks = select_deciding_samples(ticks, backup.cluster_id, backup.revision)
            log = None if self._is_log_stranded() else follower
            loss = estimate_least_loss(backup, self.deciding_ticks | self._recall_stop(now), log, now)
            samples += sample_loss(self.name, loss)
        self.board.publish(f"clock of {self.name}", samples)
        return loss

    def _is_log_stranded(self) -> bool:
        unread = [each.store_name for each in self.stores if each.error]
        gaps = (gap for each in self.stores if not each.error for gap in each.gaps)
        return is_log_stranded(self.cluster.backup.stores, unread, gaps)

    def thin_clock(self) -> None:
        self.wiring.revision_samples.thin(self.name, time.time())

    def check_credentials(self) -> None:
        """Measure when credentials expire. An unreadable one has no sample; `quorate doctor` gives the reason."""
        expiries = self.wiring.credential_expiry.read_expiries(self.cluster)
        samples = (*sample_credentials(self.name, expiries), *sample_backup_keys(self.name, self._can_decrypt()))
        self.board.publish(f"credentials of {self.name}", samples)

    def _can_decrypt(self) -> bool | None:
        """Whether the identities of the inventory can decrypt new backups; None if backups are not encrypted."""
        if not self.cluster.backup.recipients:
            return None
        try:
            check_encryption(self.wiring.cipher, self.cluster.backup)
        except QuorateError:
            return False
        return True


def build_cluster_monitor(
    wiring: Wiring,
    fleet: FleetWatch,
    saved_samples: SavedCatalogueSamples,
    unsaved_ticks: deque[tuple[str, RevisionSample]],
    name: str,
    cluster: Cluster,
) -> ClusterMonitor:
    """Build the monitor of one cluster. All clusters share `saved_samples` and `unsaved_ticks`, a file each."""
    board = MetricBoard()
    stores = tuple(
        StoreMonitor(
            wiring,
            board,
            fleet,
            saved_samples,
            name,
            cluster,
            store,
            wiring.open_backup_index(wiring.settings.get_store(name, store), name),
        )
        for store in cluster.backup.stores
    )
    for each in stores:
        each.siblings += stores
    return ClusterMonitor(wiring, board, fleet, name, cluster, stores, unsaved_ticks)
