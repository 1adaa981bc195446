"""The services that activities share, and the callback with which work in a command reports its steps."""

import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path

from activities.engine.audited import AuditedEtcds, AuditedHosts, AuditedStores, AuditWriter, OpenJournal
from activities.engine.unsent_objects import UndeliveredFiles
from activities.links import MeasuredLinks
from quorate.backup.catalogue import BackupIndex, Manifest, load_backup_index
from quorate.backup.signatures import find_untrusted_backups
from quorate.backup.signers import TrustedSigners
from quorate.common.converge import Clock, Heartbeat
from quorate.common.errors import NoSpace, Unreachable
from quorate.engine.step_results import Delivery
from quorate.inventory.stores import Store
from quorate.ports import (
    Certificates,
    Cipher,
    DiskStatsReader,
    EtcdClients,
    KeySigner,
    ObjectStore,
    ObjectStores,
    ReleaseFiles,
    RemoteNodes,
    SignatureVerifier,
)
from quorate.remote.command import Ticket

DEFAULT_FOLD_DIRECTORY = Path("/var/tmp")  # noqa: S108 - the file has no name, and is encrypted

# Lists the present backups of a cluster in the store.
ReadBackupIndex = Callable[[ObjectStore, Store, str], BackupIndex]


def read_uncached_index(store: ObjectStore, _settings: Store, cluster: str) -> BackupIndex:
    """Read the whole index without a cache."""
    return load_backup_index(store, cluster)


@dataclass(frozen=True)
class Services:
    """What every class of activities works with. Actions on nodes, members and stores go to the audit trail."""

    hosts: AuditedHosts
    etcds: AuditedEtcds
    stores: AuditedStores
    journals: OpenJournal
    cipher: Cipher
    signatures: SignatureVerifier
    certificates: Certificates
    releases: ReleaseFiles
    tick: Heartbeat
    load_key: Callable[[], KeySigner]  # of this machine, which signs marks
    find_signers: Callable[[str], TrustedSigners]  # by cluster
    read_backup_index: ReadBackupIndex = read_uncached_index
    clock: Clock = time
    disks: DiskStatsReader | None = None  # None if no disk metrics are read
    fold_directory: Path = DEFAULT_FOLD_DIRECTORY  # for the encrypted temporary file of a fold
    deferring_stores: ObjectStores | None = None  # they keep new objects in the state directory
    links: MeasuredLinks = field(default_factory=MeasuredLinks)
    undelivered: UndeliveredFiles | None = None
    list_stores: Callable[[str], Mapping[str, Store]] = lambda _cluster: {}  # all stores of a cluster, by name

    def find_untrusted(
        self, manifests: Iterable[Manifest], cluster: str, trust: tuple[str, ...]
    ) -> Mapping[str, str]:
        """Say by id why a backup is not trusted. `trust` is that of a request."""
        return find_untrusted_backups(manifests, replace(self.find_signers(cluster), trust=trust))

    def read_utc_time(self) -> datetime:
        return datetime.fromtimestamp(self.clock.time(), UTC)

    def open_audit(self, ticket: Ticket, place: str) -> AuditWriter:
        """Open the audit trail for actions that no audited port records, such as those through an API server."""
        return AuditWriter(self.journals(ticket.operation), ticket, place, self.clock)

    def store_or_defer(self, work: Callable[[Services], dict[str, str]]) -> dict[str, str]:
        """Run work that stores something, and return the facts of its receipt.

        After a refusal it runs again, and its objects wait in the state directory. A `Delivery` has the error.
        """
        try:
            return work(self)
        except Unreachable as error:
            if self.deferring_stores is None:
                raise
            return work(self._defer_writes(self.deferring_stores)) | Delivery(unsent=str(error)).encode()

    def store_nearby(self, work: Callable[[Services], dict[str, str]], hosts: Iterable[str]) -> dict[str, str]:
        """Run work that stores a snapshot for these nodes.

        If they are distant, they need the whole link. The snapshot then goes to the state directory if that has room.
        """
        if self.deferring_stores and self.links.find_farthest(hosts).is_distant:
            with suppress(NoSpace):
                return work(self._defer_writes(self.deferring_stores)) | Delivery(local_copy=True).encode()
        return self.store_or_defer(work)

    def _defer_writes(self, stores: ObjectStores) -> Services:
        return replace(self, stores=replace(self.stores, stores=stores, remark=" (writes deferred)"))


def build_services(
    *,
    hosts: RemoteNodes,
    etcds: EtcdClients,
    stores: ObjectStores,
    journals: OpenJournal,
    cipher: Cipher,
    signatures: SignatureVerifier,
    certificates: Certificates,
    releases: ReleaseFiles,
    tick: Heartbeat,
    load_key: Callable[[], KeySigner],
    find_signers: Callable[[str], TrustedSigners],
    read_backup_index: ReadBackupIndex = read_uncached_index,
    clock: Clock = time,
    disks: DiskStatsReader | None = None,
    fold_directory: Path = DEFAULT_FOLD_DIRECTORY,
    deferring_stores: ObjectStores | None = None,
    links: MeasuredLinks | None = None,
) -> Services:
    """Put the recorders of the audit trail in front of the connections."""
    return Services(
        AuditedHosts(hosts, journals, clock),
        AuditedEtcds(etcds, journals, clock),
        AuditedStores(stores, journals, clock),
        journals,
        cipher,
        signatures,
        certificates,
        releases,
        tick,
        load_key,
        find_signers,
        read_backup_index,
        clock,
        disks,
        fold_directory,
        deferring_stores,
        links or MeasuredLinks(),
    )


# How work that a command runs in its own process tells the command which step is running.

StepTracker = Callable[[str], AbstractContextManager[None]]
"""Takes the key of a step. The step runs inside the returned context, and has failed if an exception leaves it."""


def track_nothing(_step: str) -> AbstractContextManager[None]:
    return nullcontext()
