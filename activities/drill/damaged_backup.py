"""Store a deliberately damaged copy of the newest backup under a name of its own, and remove it."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import timedelta

from activities.engine.services import Services
from activities.engine.step_context import StepContext, define_step
from quorate.backup.catalogue import (
    LATEST,
    Manifest,
    find_backup,
    format_snapshot_directory,
    get_snapshot_id,
    join_key,
)
from quorate.backup.manifest_signature import sign_manifest
from quorate.converge import Heartbeat
from quorate.errors import AlreadyThere
from quorate.ports import KeySigner, ObjectStore
from quorate.runbooks.drill import DamagedBackup, DamageInput

TWIN_DELAY = timedelta(seconds=1)


@dataclass(frozen=True)
class DamagedBackupActivities:
    services: Services
    signing: KeySigner

    @define_step("drill.spoil", has_receipt=False)
    def spoil(self, step: StepContext[DamageInput]) -> DamagedBackup:
        """Store the copy.

        It is signed, because an unsigned one would not be trusted; only its bytes differ from the manifest.
        """
        request = step.task.request
        store = self.services.stores.at(request.store, step.ticket)
        index = self.services.read_backup_index(store, request.store, request.cluster)
        mine = [each for each in index.manifests if each.operation == request.operation]
        out = frozenset((*index.quarantined, *(each.id for each in mine)))
        sound = find_backup(index.manifests, LATEST, request.cluster, (), out)
        twin = mine[0] if mine else self._twin(sound, request.operation)
        store_damaged_twin(store, sound, twin, step.tick)
        return DamagedBackup(twin.id, sound.id, twin.directory)

    @define_step("drill.unspoil", has_receipt=False)
    def unspoil(self, step: StepContext[DamageInput]) -> None:
        """Remove the copy with its marks, and check that it is gone."""
        task = step.task
        assert task.spoiled
        store = self.services.stores.at(task.request.store, step.ticket)
        for each in store.ls(f"{task.spoiled.directory}/"):
            store.remove(each.key)
        assert not store.ls(f"{task.spoiled.directory}/"), "the store has said that it is gone"

    def _twin(self, sound: Manifest, operation: str) -> Manifest:
        where = format_snapshot_directory(
            sound.cluster, sound.cluster_id, sound.created_at + TWIN_DELAY, sound.revision
        )
        changed = {
            "id": get_snapshot_id(where),
            "key": join_key(where, sound.key.rpartition("/")[2]),
            "created_at": sound.created_at + TWIN_DELAY,
            "operation": operation,
            "bundle": None,
            "signature": "",
        }
        return sign_manifest(sound.model_copy(update=changed), self.signing)


def store_damaged_twin(store: ObjectStore, sound: Manifest, twin: Manifest, tick: Heartbeat) -> None:
    """Store the objects first and the manifest last, as for any backup."""
    for key, chunks in (
        (twin.key, flip_byte(store.get(sound.key), sound.stored_bytes // 2)),
        (twin.manifest_key, iter((twin.encode(),))),
    ):
        try:
            store.put(key, chunks, tick)
        except AlreadyThere:
            tick(f"{key} is there already")


def flip_byte(chunks: Iterator[bytes], at: int) -> Iterator[bytes]:
    """Yield the same bytes except for one."""
    passed = 0
    for chunk in chunks:
        if passed <= at < passed + len(chunk):
            whole = bytearray(chunk)
            whole[at - passed] ^= 0xFF
            yield bytes(whole)
        else:
            yield chunk
        passed += len(chunk)
