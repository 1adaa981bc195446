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
from quorate.errors import NoAnswer, QuorateError, Unreachable
from quorate.etcd.members import EtcdStatus
from quorate.inventory.models import Cluster
from quorate.monitoring.metrics import (
    MetricSample,
    estimate_snapshot_loss,
    sample_backup_keys,
    sample_catalogue,
    sample_copy,
    sample_credentials,
    sample_loss,
    sample_members,
    sample_revision_clock,
    sample_settings,
)
from quorate.ports import ObjectStore
from worker.daemon.metrics_server import LastCatalogueFigures, MetricBoard
from worker.key_checks import check_encryption
from worker.runtime.wiring import Wiring

THIN_S = 3600.0
READ_S = 20.0  # for a store to answer, or three times as long as its last answer took


@dataclass(slots=True)
class StoreMonitor:
    """Metrics of the snapshots of one cluster in one store."""

    wiring: Wiring
    board: MetricBoard
    kept: LastCatalogueFigures
    name: str
    cluster: Cluster
    store: str
    catalogued: CachedBackupIndex
    latest: Manifest | None = None
    attempted: float = 0.0
    index: BackupIndex | None = None  # of the last read that succeeded
    error: QuorateError | None = None  # of the last read, or of the present one if it is overdue
    failing_since: float = 0.0  # this and the next one are times of `time.monotonic()`
    read_began: float | None = None  # of the read that is under way
    read_s: float = READ_S  # duration of the last read; the first one fetches every manifest

    @property
    def is_readable(self) -> bool:
        return self.index is not None and self.error is None

    @property
    def place(self) -> str:
        return f"{self.name} in {self.store}"

    @property
    def there(self) -> ObjectStore:
        return self.wiring.stores.at(self.wiring.settings.store(self.name, self.store))

    def begin(self) -> None:
        """Load the figures that the last daemon saved."""
        self.latest, figures = self.kept.of(self.place)
        self.attempted = self.latest.created_at.timestamp() if self.latest else 0.0
        self.board.tell(f"catalogue of {self.place}", figures)

    def read(self) -> None:
        """Read the store. If it does not answer, keep the known figures and report the failure."""
        self.read_began = began = time.monotonic()
        error: QuorateError | None = Unreachable("the daemon's log has the reason")
        try:
            self.tell_catalogue()
            error, self.read_s = None, time.monotonic() - began
        except QuorateError as raised:
            error = raised
            raise
        finally:
            self.read_began = None
            self._note_result(error, began)

    def notice_silence(self) -> None:
        """Count a read that is overdue as failed. It goes on: a dead file server never ends it."""
        limit_s = max(READ_S, 3 * self.read_s)
        if (began := self.read_began) is not None and time.monotonic() - began > limit_s:
            self._note_result(Unreachable(f"{self.store} has not answered within {limit_s:.0f} s"), began)

    def _note_result(self, error: QuorateError | None, began: float) -> None:
        if self.error is None:
            self.failing_since = began
        self.error = error
        reachable = MetricSample("quorate_store_reachable", (self.name, self.store), float(error is None))
        self.board.tell(f"store of {self.place}", (reachable,))

    def tell_catalogue(self) -> None:
        self.index = shelf = self.catalogued.look(self.there)
        doubted = self.catalogued.doubted(shelf, self.cluster.trust, self.doubt)
        self.latest = find_newest_backup(shelf.sound(doubted), ())
        self.attempted = max((each.created_at.timestamp() for each in shelf.manifests), default=0.0)
        figures = tuple(self.figures(shelf, doubted))
        self.board.tell(f"catalogue of {self.place}", figures)
        with suppress(OSError):  # a full disk of this machine says nothing about the store
            self.kept.keep(self.place, self.latest, figures)

    def figures(self, shelf: BackupIndex, doubted: Mapping[str, str]) -> Iterator[MetricSample]:
        yield MetricSample("quorate_catalogue_read_timestamp_seconds", (self.name, self.store), time.time())
        if self.store == self.cluster.backup.store:
            yield from sample_catalogue(self.name, shelf, doubted)
        else:
            yield from sample_copy(self.name, self.store, self.latest)

    def hidden(self) -> None:
        found = len(list_hidden_objects(self.there, self.name))
        told = MetricSample("quorate_hidden_objects", (self.name, self.store), found)
        self.board.tell(f"hidden of {self.place}", (told,))

    def doubt(self, manifest: Manifest) -> str:
        return find_signature_problem(manifest, self.cluster.trust, self.wiring.signatures)


@dataclass(slots=True)
class ClusterMonitor:
    """Metrics of one cluster. `stocks` are its stores; the primary one comes first."""

    wiring: Wiring
    board: MetricBoard
    name: str
    cluster: Cluster
    stocks: tuple[StoreMonitor, ...]
    thinned: float = -math.inf
    heard: Mapping[str, EtcdStatus | NoAnswer] = field(default_factory=dict)  # at the last sample

    def get_statuses(self) -> Mapping[str, EtcdStatus | NoAnswer]:
        return self.heard

    @property
    def stock(self) -> StoreMonitor:
        return self.stocks[0]

    def begin(self) -> None:
        """Load the figures that are available locally."""
        self.board.tell(f"settings of {self.name}", sample_settings(self.name, self.cluster))
        for each in self.stocks:
            each.begin()
        self.tell_clock()

    def tick(self) -> None:
        """Sample the revision clock. A silent member is not a failure here: its own figure shows that."""
        self.heard = heard = self.wiring.clock.tick(self.name, self.cluster)
        self.board.tell(f"members of {self.name}", sample_members(self.name, heard))
        self.tell_clock()
        if (now := time.monotonic()) - self.thinned > THIN_S:
            self.wiring.ticks.thin(self.name, time.time())
            self.thinned = now

    def tell_clock(self) -> None:
        figures = [*sample_revision_clock(self.name, self.wiring.ticks.last(self.name))]
        if latest := self.stock.latest:
            ticks = self.wiring.ticks.since(self.name, latest.created_at.timestamp())
            figures += sample_loss(self.name, estimate_snapshot_loss(latest, ticks, time.time()))
        self.board.tell(f"clock of {self.name}", figures)

    def expiries(self) -> None:
        """Measure when credentials expire. An unreadable one has no figure; `quorate doctor` gives the reason."""
        found = self.wiring.credentials.expiries(self.cluster)
        figures = (*sample_credentials(self.name, found), *sample_backup_keys(self.name, self.opens()))
        self.board.tell(f"credentials of {self.name}", figures)

    def opens(self) -> bool | None:
        """Whether our identities can decrypt new backups; None if backups are not encrypted."""
        if not self.cluster.backup.recipients:
            return None
        try:
            check_encryption(self.wiring.cipher, self.cluster.backup)
        except QuorateError:
            return False
        return True


def build_cluster_monitor(
    wiring: Wiring, board: MetricBoard, kept: LastCatalogueFigures, name: str, cluster: Cluster
) -> ClusterMonitor:
    """Build the monitor of one cluster. `kept` is shared by all clusters, because they share its file."""
    stores = {each: wiring.settings.store(name, each) for each in cluster.backup.stores}
    stocks = tuple(
        StoreMonitor(wiring, board, kept, name, cluster, each, wiring.catalogued(settings, name))
        for each, settings in stores.items()
    )
    return ClusterMonitor(wiring, board, name, cluster, stocks)
