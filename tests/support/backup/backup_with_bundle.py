"""The steps of a backup that takes a bundle of the nodes' files."""

import io
import tarfile
from collections.abc import AsyncIterator, Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from typing import Any
from uuid import uuid4

import zstandard
from pyrage import decrypt, x25519
from temporalio.client import Client, WorkflowHandle

from activities.backup.bundle_upload import BundleActivities
from activities.engine.interceptors import ErrorInterceptor, HeartbeatInterceptor
from activities.engine.registration import collect_activities
from deploy.lab.pki import create_authority
from quorate.backup.catalogue import Manifest
from quorate.backup.request import BundleRequest
from quorate.backup_runbooks.backup import BackupResult, BackupStepInput
from quorate.common.converge import ActRun
from quorate.node.facts.probe import Probe
from tests.fakes.machine import Machine, Unit
from tests.fakes.store import MemoryStore
from tests.support.backup.backup_steps import BackupRun, filled_cluster, seal_record
from tests.support.daemon.queues import STREAMS_QUEUE
from tests.support.daemon.temporal_worker import build_worker
from tests.support.journal import MemoryJournal
from workflows.backup import Backup

ETCD_CA, OTHER_CA = create_authority("etcd-ca"), create_authority("another")


SERVER_PAIR = ETCD_CA.sign("a", hosts=("127.0.0.1",))


ENCRYPTION_KEY = "the key that opens every Secret"


NODE_FILES = {
    "/etc/systemd/system/etcd.service": "[Service]\nExecStart=/usr/bin/etcd",
    "/etc/default/etcd.service": "ETCD_NAME=a",
    "/etc/etcd/server.crt": SERVER_PAIR.cert.decode(),
    "/etc/etcd/server.key": SERVER_PAIR.key.decode(),
    "/etc/etcd/ca.crt": ETCD_CA.pair.cert.decode(),
    "/etc/etcd/root.pem": ETCD_CA.pair.key.decode(),  # a CA key that is not called one
    "/etc/kubernetes/pki/ca.key": OTHER_CA.pair.key.decode(),
    "/etc/kubernetes/pki/enc.yaml": ENCRYPTION_KEY,
    "/etc/kubernetes/scheduler.conf": "users:\n- user:\n    client-key: /opt/keys/scheduler.key\n",
    "/opt/keys/scheduler.key": "of the scheduler",
    "/etc/passwd-": "of nobody's business",
}


ETCD_ARGV = ("/usr/bin/etcd", "--cert-file=/etc/etcd/server.crt", "--key-file=/etc/etcd/server.key",
        "--trusted-ca-file=/etc/etcd/ca.crt,/etc/etcd/root.pem", "--data-dir=/var/lib/etcd/default")  # fmt: skip


def machines_with_files(**more: str) -> dict[str, Machine]:
    files = {**NODE_FILES, **{f"/{name}": text for name, text in more.items()}}
    return {n: Machine(n, dict(files), units={"etcd.service": Unit(argv=ETCD_ARGV)}) for n in "abc"}


@dataclass
class OutcomeJournal(MemoryJournal):
    """With what was kept of every answer."""

    kept: list[str] = field(default_factory=list)

    def outcome(self, seq: int, ran: ActRun | BaseException) -> None:
        self.kept.append(str(ran))
        super().outcome(seq, ran)


BUNDLE_REQUEST = BundleRequest(
    look=Probe(units=("etcd.service",)), units=("etcd.service",), directories=("/var/lib/etcd/default",),
    inventory="apiVersion: quorate/v1\n",
)  # fmt: skip


class BundleBackup:
    def __init__(
        self, wanted: BundleRequest = BUNDLE_REQUEST, key: x25519.Identity | None = None, **backup_run: Any
    ) -> None:
        self.key, self.notes = key or x25519.Identity.generate(), OutcomeJournal()
        backup_run = {
            "recipients": (str(self.key.to_public()),),
            "machines": machines_with_files(),
            "store": MemoryStore(),
            **backup_run,
        }
        self.backup_run = BackupRun(filled_cluster(), notes=self.notes, **backup_run)
        self.wanted, self.store = wanted, self.backup_run.store

    @property
    def bundling(self) -> BundleActivities:
        return BundleActivities(replace(self.backup_run.services, tick=lambda _: None))

    def bundled(self) -> BackupStepInput:
        task = self.backup_run.read_back()
        task = replace(task, request=replace(task.request, bundle=self.wanted), turn=4, step="bundle")
        return replace(task, bundled=self.backup_run.environment.run(self.bundling.bundle, task))

    def published(self) -> Manifest:
        task = self.bundled()
        self.result = self.backup_run.environment.run(
            self.backup_run.snapshots.publish, replace(task, turn=5, step="publish")
        )
        return self.backup_run.manifest()

    def opened(self, kept: Manifest) -> dict[str, bytes]:
        """As `age -d | zstd -d | tar x` does it."""
        assert kept.bundle
        whole = b"".join(self.store.get(kept.bundle.key))
        clear = decrypt(whole, [self.key]) if kept.encryption else whole
        return unpack_bundle(zstandard.ZstdDecompressor().decompressobj().decompress(clear))


def unpack_bundle(tar: bytes) -> dict[str, bytes]:
    with tarfile.open(fileobj=io.BytesIO(tar)) as whole:
        return {each.name: whole.extractfile(each).read() for each in whole if each.isreg()}  # type: ignore[union-attr]


def snapshot_steps(bundle_backup: BundleBackup) -> tuple[Callable[..., Any], ...]:
    """But for the bundle's."""
    return tuple(collect_activities(bundle_backup.backup_run.snapshots, seal_record))


@asynccontextmanager
async def run_bundle_backup(
    client: Client, bundle_backup: BundleBackup, steps: Iterable[Callable[..., Any]] = ()
) -> AsyncIterator[WorkflowHandle[Backup, BackupResult]]:
    """A backup, with its workers."""
    queue, activities = (
        f"bundle-{uuid4()}",
        tuple(steps) or (*snapshot_steps(bundle_backup), bundle_backup.bundling.bundle),
    )
    with ThreadPoolExecutor(4) as pool:
        flows = build_worker(client, task_queue=queue, workflows=[Backup])
        streams = build_worker(
            client,
            task_queue=STREAMS_QUEUE,
            activities=activities,
            activity_executor=pool,
            interceptors=[ErrorInterceptor(), HeartbeatInterceptor()],
        )
        async with flows, streams:
            wanted = replace(bundle_backup.backup_run.request(), bundle=bundle_backup.wanted)
            yield await client.start_workflow(Backup.run, wanted, id=queue, task_queue=queue)
