"""Fold the moment of a restore into a snapshot, keep it until the nodes have staged it, and remove it.

A restore has several readers: each node, each retry, and a daemon that takes over. So the result is stored once. It
has no manifest, so nothing that lists backups can take it for one. Until this step has run, the plan's snapshot has
no key, so the backup cannot be staged in place of the moment.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from activities.attempt import show_transfer
from activities.continuous.moment_snapshot import FoldedSnapshot, open_snapshot
from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, Facts, define_step
from activities.restore.early_staging import send_while_read
from activities.streams.checksums import StreamChecksum
from activities.streams.compression import compress_zstd
from activities.streams.encryption import encrypt_stream
from activities.streams.pipeline import prefetch_chunks
from quorate.backup.catalogue import ENCRYPTED_SNAPSHOT_FILE, SNAPSHOT_FILE, parse_manifest, read_small_object
from quorate.engine.approved_plan import SnapshotRef
from quorate.engine.step_results import Leftover, TakenSnapshot
from quorate.errors import Corrupt, Missing, QuorateError
from quorate.ports import ObjectStore
from quorate.restore.moments import get_fold_prefix, hash_manifest

PREFETCHED_CHUNKS = 4


@dataclass(frozen=True)
class MomentActivities:
    services: Services

    @define_step("moment.fold")
    def fold_moment(self, step: ClusterStep) -> Facts:
        """Store the snapshot of the moment. It is folded once, and every node checks it when it is staged."""

        def fold(services: Services) -> Facts:
            return TakenSnapshot(MomentActivities(services).store_fold(step)).encode()

        return self.services.store_nearby(fold, [each.node.host for each in step.task.shares])

    @define_step("moment.discard")
    def discard_folds(self, step: ClusterStep) -> Facts:
        """Remove the folded snapshots of the cluster. A failure is only reported, because it harms no restore.

        The operation has claimed the nodes, so any other folded snapshot is one that an aborted restore has left.
        """
        prefix, store = get_fold_prefix(step.task.cluster), self._open_store(step)
        try:
            remove_objects(store, prefix)
        except QuorateError as error:
            return Leftover(
                f"a folded snapshot stays in the store under {prefix}, and you can delete it: {error}"
            ).encode()
        return {}

    def store_fold(self, step: ClusterStep) -> SnapshotRef:
        task = step.task
        assert task.moment, "only a plan with a moment has this step"
        source, planned, services = task.moment, task.snapshot, self.services
        store = self._open_store(step)
        backup = parse_manifest(read_small_object(store, source.manifest_key), source.manifest_key)
        if hash_manifest(backup) != source.manifest_sha256:
            raise Corrupt(f"{source.manifest_key} has changed since the plan was made; nothing was stopped")
        name = ENCRYPTED_SNAPSHOT_FILE if planned.recipients else SNAPSHOT_FILE
        key = f"{get_fold_prefix(task.cluster)}{task.operation}/{step.ticket.turn}-{step.ticket.attempt}-{name}"
        stored = StreamChecksum()
        with (
            open_snapshot(
                store,
                services.cipher,
                backup,
                planned.identities,
                source.moment,
                signers=services.find_signers(task.cluster),
                directory=services.fold_directory,
                tick=step.tick,
            ) as snapshot,
            send_while_read(services, task.shares, step.ticket, snapshot.size_bytes) as copy_to_nodes,
            prefetch_chunks(snapshot.read_chunks(), PREFETCHED_CHUNKS, step.tick) as chunks,
        ):
            compressed = copy_to_nodes(compress_zstd(show_transfer("folded", chunks, snapshot.size_bytes)))
            store.put(key, stored.of(encrypt_stream(services.cipher, compressed, planned.recipients)), step.tick)
            folded = snapshot.manifest
        return replace(
            planned,
            key=key,
            created_at=datetime.fromtimestamp(source.moment.not_before, UTC).isoformat(),
            size_bytes=folded.size_bytes,
            sha256=folded.sha256,
            db_sha256=folded.db_sha256,
            stored_bytes=stored.size_bytes,
            stored_sha256=stored.sha256,
            keys=dict(folded.keys),
            is_examined=isinstance(snapshot, FoldedSnapshot) or planned.is_examined,
        )

    def _open_store(self, step: ClusterStep) -> ObjectStore:
        assert step.task.store, "a restore always has one"
        return self.services.stores.at(step.task.store, step.ticket)


def remove_objects(store: ObjectStore, prefix: str) -> None:
    """Remove the newest first: the store may refuse to remove what an earlier restore has left."""
    for each in reversed(store.ls(prefix)):
        with suppress(Missing):
            store.remove(each.key)
