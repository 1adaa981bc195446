"""Manifests of backups of the clusters `demo` and `prod`, and a store that has them."""

import hashlib
from dataclasses import replace
from datetime import UTC, datetime, timedelta

from quorate.backup.catalogue import (
    SNAPSHOT_FILE,
    Manifest,
    SnapshotSource,
    format_snapshot_directory,
    get_snapshot_id,
    join_key,
)
from quorate.backup.request import BackupRequest
from quorate.backup_runbooks.backup import (
    BackupSource,
    BackupStepInput,
    ReadBackResult,
    StreamedSnapshot,
    build_manifest,
)
from quorate.etcd.members import EtcdTarget, HashKV
from quorate.inventory.stores import Store
from tests.fakes.etcd import CLUSTER, FakeCluster
from tests.fakes.store import MemoryStore
from tests.support.backup.signing import sign_anew
from tests.support.cluster.demo_cluster import DATABASE_BYTES, SNAPSHOT_BYTES

BACKUP_TIME = datetime(2026, 11, 21, 10, 45, tzinfo=UTC)


def manifest(revision: int = 41, cluster_id: str = "c1", stored: bytes = SNAPSHOT_BYTES) -> Manifest:
    where = format_snapshot_directory("demo", cluster_id, BACKUP_TIME, revision)
    return Manifest(
        id=get_snapshot_id(where),
        key=join_key(where, SNAPSHOT_FILE),
        cluster="demo",
        cluster_id=cluster_id,
        created_at=BACKUP_TIME,
        duration_s=1.0,
        revision=revision,
        size_bytes=len(SNAPSHOT_BYTES),
        sha256=hashlib.sha256(SNAPSHOT_BYTES).hexdigest(),
        db_sha256=hashlib.sha256(DATABASE_BYTES).hexdigest(),
        stored_bytes=len(stored),
        stored_sha256=hashlib.sha256(stored).hexdigest(),
        source=SnapshotSource(name="a", id="1", version="3.6.14"),
        members=(),
        keys={"": 20},
        hash_kv=None,
        operation="backup-1",
        actor="tester",
        outcome="verified",
    )


STORED_BYTES = b"compressed"


def prod_manifest(
    minutes: int = 0, cluster_id: str = CLUSTER, revision: int = 100, **differently: object
) -> Manifest:
    at = BACKUP_TIME + timedelta(minutes=minutes)
    where = format_snapshot_directory("prod", cluster_id, at, revision)
    streamed = StreamedSnapshot(
        directory=where,
        key=f"{where}/snapshot.db.zst",
        revision=revision,
        size_bytes=20512,
        sha256="1" * 64,
        db_sha256="2" * 64,
        stored_bytes=len(STORED_BYTES),
        stored_sha256="3" * 64,
        level=3,
        started=at.timestamp(),
        keys={"": 12, "/registry/": 10},
        hash_kv=HashKV(7, revision, -1),
    )
    request = BackupRequest("backup-1", "prod", (), Store(directory="/backups"), "ada")
    choice = BackupSource(EtcdTarget("b", "http://b"), "b", "3.6.14", cluster_id, revision, FakeCluster().members())
    read_back = ReadBackResult(streamed.size_bytes, streamed.sha256, streamed.stored_sha256)
    task = BackupStepInput(request, "publish", 4, choice, replace(streamed, **differently), 1.5, read_back)
    return sign_anew(build_manifest(task))


def store_with(*manifests: Manifest) -> MemoryStore:
    store = MemoryStore()
    for each in manifests:
        store.objects[each.key] = STORED_BYTES
        store.objects[each.manifest_key] = each.encode()
    return store
