"""Monitor one cluster: its revision clock, its certificates, and the contents of each of its stores."""

import math
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from activities.cluster.cached_backup_index import CachedBackupIndex
from quorate.backup.catalogue import BackupIndex, Manifest, find_newest_backup
from quorate.backup.cluster_listing import list_hidden_objects
from quorate.backup.manifest_signature import find_signature_problem
from quorate.continuous.follower_state import FollowerState
from quorate.diagnosis.change_log import estimate_loss_with_log, find_last_gap
from quorate.errors import NoAnswer, QuorateError, Unreachable
from quorate.etcd.members import EtcdStatus
from quorate.inventory.models import Cluster
from quorate.monitoring.metrics import (
    MetricSample,
    estimate_snapshot_loss,
    sample_backup_keys,
    sample_catalogue,
    sample_change_log,
    sample_copy,
    sample_credentials,
    sample_loss,
    sample_members,
    sample_revision_clock,
    sample_settings,
)
from quorate.ports import ObjectStore
from worker.daemon.metrics_server import MetricBoard, SavedCatalogueSamples
from worker.key_checks import check_encryption
from worker.runtime.wiring import Wiring

THIN_EVERY_S = 3600.0  # interval at which old ticks of the revision clock are thinned out
READ_TIMEOUT_S = 20.0  # for a store to answer, or three times as long as its last answer took


@dataclass(slots=True)
class StoreMonitor:
    """Metrics of the snapshots of one cluster in one store."""

    wiring: Wiring
    board: MetricBoard
    saved_samples: SavedCatalogueSamples
    name: str  # of the cluster
    cluster: Cluster
    store_name: str
    cached_index: CachedBackupIndex
    newest_backup: Manifest | None = None  # the newest backup that can be restored
    last_attempt_at: float = 0.0  # creation time of the newest manifest, whether it can be restored or not
    index: BackupIndex | None = None  # of the last read that succeeded
    error: QuorateError | None = None  # of the last read, or of the present one if it is overdue
    failing_since: float = 0.0  # by `time.monotonic()`
    read_started_at: float | None = None  # of the read that is under way, by `time.monotonic()`
    last_read_s: float = READ_TIMEOUT_S  # duration of the last read; the first one fetches every manifest

    @property
    def is_readable(self) -> bool:
        return self.index is not None and self.error is None

    @property
    def label(self) -> str:
        return f"{self.name} in {self.store_name}"

    @property
    def object_store(self) -> ObjectStore:
        return self.wiring.stores.at(self.wiring.settings.get_store(self.name, self.store_name))

    def publish_initial_samples(self) -> None:
        """Publish the samples that the last daemon saved."""
        self.newest_backup, samples = self.saved_samples.load(self.label)
        self.last_attempt_at = self.newest_backup.created_at.timestamp() if self.newest_backup else 0.0
        self.board.publish(f"catalogue of {self.label}", samples)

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

    def _record_result(self, error: QuorateError | None, started_at: float) -> None:
        if self.error is None:
            self.failing_since = started_at
        self.error = error
        reachable = MetricSample("quorate_store_reachable", (self.name, self.store_name), float(error is None))
        self.board.publish(f"store of {self.label}", (reachable,))

    def _publish_catalogue(self) -> None:
        self.index = index = self.cached_index.compare_with_store(self.object_store)
        doubts = self.cached_index.find_distrust_reasons(index, self.cluster.trust, self._find_signature_problem)
        self.newest_backup = find_newest_backup(index.sound(doubts), ())
        self.last_attempt_at = max((each.created_at.timestamp() for each in index.manifests), default=0.0)
        samples = tuple(self._build_samples(index, doubts))
        self.board.publish(f"catalogue of {self.label}", samples)
        with suppress(OSError):  # a full disk of this machine says nothing about the store
            self.saved_samples.save(self.label, self.newest_backup, samples)

    def _build_samples(self, index: BackupIndex, doubts: Mapping[str, str]) -> Iterator[MetricSample]:
        yield MetricSample("quorate_catalogue_read_timestamp_seconds", (self.name, self.store_name), time.time())
        if self.store_name == self.cluster.backup.store:
            yield from sample_catalogue(self.name, index, doubts)
        else:
            yield from sample_copy(self.name, self.store_name, self.newest_backup)

    def count_hidden_objects(self) -> None:
        count = len(list_hidden_objects(self.object_store, self.name))
        sample = MetricSample("quorate_hidden_objects", (self.name, self.store_name), count)
        self.board.publish(f"hidden of {self.label}", (sample,))

    def _find_signature_problem(self, manifest: Manifest) -> str:
        return find_signature_problem(manifest, self.cluster.trust, self.wiring.signatures)


@dataclass(slots=True)
class ClusterMonitor:
    """Metrics of one cluster. The primary store is the first of `stores`."""

    wiring: Wiring
    board: MetricBoard
    name: str
    cluster: Cluster
    stores: tuple[StoreMonitor, ...]
    thinned_at: float = -math.inf
    statuses: Mapping[str, EtcdStatus | NoAnswer] = field(default_factory=dict)  # at the last sample

    def get_statuses(self) -> Mapping[str, EtcdStatus | NoAnswer]:
        return self.statuses

    @property
    def primary_store(self) -> StoreMonitor:
        return self.stores[0]

    @property
    def follower(self) -> FollowerState | None:
        """The state of the cluster's follower; None without a change log, and before the follower has reported."""
        return self.wiring.follower_states.get(self.name) if self.cluster.backup.continuous else None

    def publish_initial_samples(self) -> None:
        """Publish the samples that need no answer from the cluster or a store."""
        self.board.publish(f"settings of {self.name}", sample_settings(self.name, self.cluster))
        for store in self.stores:
            store.publish_initial_samples()
        self.publish_clock()

    def sample_clock(self) -> None:
        """Sample the revision clock. A silent member is not a failure here: its own metric shows that."""
        self.statuses = statuses = self.wiring.revision_sampler.tick(self.name, self.cluster)
        self.board.publish(f"members of {self.name}", sample_members(self.name, statuses))
        self.publish_clock()
        if (now := time.monotonic()) - self.thinned_at > THIN_EVERY_S:
            self.wiring.revision_samples.thin(self.name, time.time())
            self.thinned_at = now

    def publish_clock(self) -> None:
        samples = [*sample_revision_clock(self.name, self.wiring.revision_samples.last(self.name))]
        follower, now = self.follower, time.time()
        if policy := self.cluster.backup.continuous:
            gap = find_last_gap(follower, now) if follower else None
            samples += sample_change_log(self.name, policy.every, follower, gap)
        if latest := self.primary_store.newest_backup:
            ticks = self.wiring.revision_samples.since(self.name, latest.created_at.timestamp())
            samples += sample_loss(
                self.name, estimate_loss_with_log(estimate_snapshot_loss(latest, ticks, now), follower, now)
            )
        self.board.publish(f"clock of {self.name}", samples)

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
    wiring: Wiring, board: MetricBoard, saved_samples: SavedCatalogueSamples, name: str, cluster: Cluster
) -> ClusterMonitor:
    """Build the monitor of one cluster. All clusters share `saved_samples`, because it is one file."""
    stores = tuple(
        StoreMonitor(
            wiring,
            board,
            saved_samples,
            name,
            cluster,
            store,
            wiring.open_backup_index(wiring.settings.get_store(name, store), name),
        )
        for store in cluster.backup.stores
    )
    return ClusterMonitor(wiring, board, name, cluster, stores)
