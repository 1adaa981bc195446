"""The steps of a backup, one after another, on fakes or on the real thing."""

from collections.abc import Iterator
from concurrent.futures import Executor, Future
from dataclasses import dataclass, field, replace

from temporalio import activity
from temporalio.testing import ActivityEnvironment

from activities.adapters.crypto.age import PyrageCipher
from activities.adapters.local.local_secrets import LocalSecrets
from activities.backup.snapshot_upload import SnapshotActivities
from activities.engine.services import Services
from quorate.backup.catalogue import Manifest, load_manifests
from quorate.backup.request import BackupRequest
from quorate.backup_runbooks.backup import BackupResult, BackupStepInput
from quorate.engine.operation_records import RecordFile
from quorate.etcd.members import EtcdTarget
from quorate.inventory.backup_policy import Lock
from quorate.inventory.stores import Store
from quorate.node.facts.probe import Probe
from quorate.ports import DiskStatsReader, EtcdClients
from quorate.ports import ObjectStore as StorePort
from tests.fakes.etcd import NAMES, FakeCluster, member_status
from tests.fakes.machine import FakeHosts, Machine, Unit
from tests.fakes.store import MemoryStore, MemoryStores
from tests.fakes.uploads import MemoryUploads
from tests.support.backup.signing import SIGNING_KEY
from tests.support.clock import ManualClock
from tests.support.cluster.demo_cluster import node as node_named
from tests.support.journal import MemoryJournal
from tests.support.services import memory_services

STORE_SETTINGS = Store(directory="/unused")


AGE_CIPHER = PyrageCipher(LocalSecrets({}))


HEALTHY_MEMBERS = {name: member_status(name) for name in NAMES}


def filled_cluster() -> FakeCluster:
    cluster = FakeCluster()
    for number in range(500):
        cluster.add(f"/registry/pods/{number % 40}", b"v" * 900)
    cluster.add("/elsewhere", b"x")
    return cluster


def machines_with_etcd() -> dict[str, Machine]:
    argv = ("/usr/bin/etcd", "--quota-backend-bytes", "8589934592", "--auth-token=jwt,priv-key=/k")
    return {name: Machine(name, units={"etcd.service": Unit(argv=argv)}) for name in NAMES}


class InlineThreads(Executor):
    """Answers at once, so that a guard keeps up with a manual clock."""

    def submit(self, work):
        (answer := Future()).set_result(work())
        return answer


@dataclass
class BackupRun:
    """The activities of a backup, one after another, on fakes or on the real thing."""

    cluster: EtcdClients = field(default_factory=filled_cluster)
    store: StorePort = field(default_factory=MemoryStore)
    members: tuple[EtcdTarget, ...] = tuple(EtcdTarget(name, f"https://{name}:2379") for name in NAMES)
    machines: dict[str, Machine] = field(default_factory=machines_with_etcd)
    name: str = "prod"
    notes: MemoryJournal = field(default_factory=MemoryJournal)
    clock: ManualClock = field(default_factory=ManualClock)
    beats: list[str] = field(default_factory=list)
    environment: ActivityEnvironment = field(default_factory=ActivityEnvironment)
    recipients: tuple[str, ...] = ()
    identities: tuple[str, ...] = ()
    accepted: str = ""
    compare_bytes: int = 1 << 30
    compares_remembered: bool = False
    rate_bytes_s: int = 0
    lock: Lock | None = None
    when_sick: str = "refuse"
    uploads: MemoryUploads = field(default_factory=MemoryUploads)
    disks: DiskStatsReader | None = None

    @property
    def services(self) -> Services:
        return memory_services(
            self.journal,
            hosts=FakeHosts(self.machines),
            etcds=self.cluster,
            stores=MemoryStores(self.store),
            clock=self.clock,
            tick=self.beats.append,
        )

    @property
    def snapshots(self) -> SnapshotActivities:
        steps = SnapshotActivities(self.services, SIGNING_KEY, self.uploads, self.disks)
        return replace(steps, start_guard_threads=InlineThreads) if isinstance(self.clock, ManualClock) else steps

    def journal(self, _: str) -> MemoryJournal:
        return self.notes

    def request(self) -> BackupRequest:
        nodes = tuple(node_named(name) for name in self.machines)
        made = BackupRequest(
            "backup-1", self.name, self.members, STORE_SETTINGS, "ada", nodes, Probe(units=("etcd.service",))
        )
        return replace(
            made,
            recipients=self.recipients,
            identities=self.identities,
            shrink_percent=50,
            compare_bytes=self.compare_bytes,
            compares_remembered=self.compares_remembered,
            rate_bytes_s=self.rate_bytes_s,
            accepted=self.accepted,
            lock=self.lock,
            when_sick=self.when_sick,
        )

    def chosen(self) -> BackupStepInput:
        task = BackupStepInput(self.request(), "choose", 1)
        return replace(task, choice=self.environment.run(self.snapshots.choose, task))

    def streamed(self) -> BackupStepInput:
        task = replace(self.chosen(), turn=2, step="stream")
        return replace(task, streamed=self.environment.run(self.snapshots.stream, task))

    def read_back(self) -> BackupStepInput:
        task = replace(self.streamed(), turn=3, step="read-back")
        return replace(task, read_back=self.environment.run(self.snapshots.read_back, task))

    def publish(self, task: BackupStepInput) -> BackupResult:
        return self.environment.run(self.snapshots.publish, replace(task, turn=4, step="publish"))

    def carry_out(self) -> BackupResult:
        return self.publish(self.read_back())

    def manifest(self) -> Manifest:
        (only,) = load_manifests(self.store, self.name)
        return only


def dump_snapshot(cluster: FakeCluster, name: str = "b") -> bytes:
    with cluster.at(EtcdTarget(name, "")) as etcd:
        return b"".join(etcd.snapshot())


def replace_trailer(blobs: Iterator[bytes]) -> Iterator[bytes]:
    *most, _ = blobs
    yield from (*most, bytes(32))


@activity.defn(name="ledger.seal")
def seal_record(entry: RecordFile) -> None:
    """The record is the ledger's business."""
