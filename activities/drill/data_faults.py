"""The faults of a drill that harm data: a damaged backup, a deletion by mistake, and removed files."""

import hashlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import timedelta
from functools import partial

from activities.cluster.queries import ask_all, ask_any_member, write_absent_records
from activities.engine.services import Services
from activities.engine.step_context import StepContext, define_step
from quorate.backup import bundle
from quorate.backup.catalogue import (
    LATEST,
    Manifest,
    find_backup,
    format_snapshot_directory,
    get_snapshot_id,
    join_key,
)
from quorate.backup.signatures import sign_manifest
from quorate.common.advice import advise
from quorate.common.converge import Heartbeat
from quorate.common.errors import AlreadyThere, BadInput, Refusal, Unreachable
from quorate.drill import targets
from quorate.drill.runbook import (
    ApiServerFiles,
    DamagedBackup,
    DamageInput,
    DrillStepInput,
    KeyFingerprint,
    MistakeInput,
)
from quorate.drill.scenario import Mistake
from quorate.etcd.key_ranges import GuardedWrite, StoredRecord, split_into_batches
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.supervision.supervised_processes import build_process_probe
from quorate.ports import EtcdClient, KeySigner, ObjectStore
from quorate.restore import lay
from quorate.restore.node_plans import build_component

# Store a deliberately damaged copy of the newest backup under a name of its own, and remove it.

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


# Write keys, delete them by mistake in a drill, and compare their fingerprints after a restore.


@dataclass(frozen=True)
class MistakenDeletionActivities:
    services: Services

    @define_step("drill.write", has_receipt=False)
    def write(self, step: StepContext[MistakeInput]) -> None:
        """Write keys with fixed names, so that a retry adds none."""
        self._through_any(
            step, lambda etcd: write_own_keys(etcd, step.task.mistake, step.task.request.operation, step.tick)
        )

    @define_step("drill.fingerprint", has_receipt=False)
    def fingerprint(self, step: StepContext[MistakeInput]) -> KeyFingerprint:
        return self._through_any(step, lambda etcd: fingerprint_keys(etcd, step.task.mistake.prefix, step.tick))

    @define_step("drill.delete", has_receipt=False)
    def delete(self, step: StepContext[MistakeInput]) -> KeyFingerprint:
        """Delete the keys, and return the fingerprint of the remaining ones."""

        def delete(etcd: EtcdClient) -> KeyFingerprint:
            etcd.delete_prefix(step.task.mistake.prefix)
            return fingerprint_keys(etcd, step.task.mistake.prefix, step.tick)

        return self._through_any(step, delete)

    def _through_any[T](self, step: StepContext[MistakeInput], ask: Callable[[EtcdClient], T]) -> T:
        return ask_any_member(partial(self.services.etcds.at, ticket=step.ticket), step.task.request.targets, ask)


def list_written_keys(mistake: Mistake) -> list[bytes]:
    return [f"{mistake.prefix}{number:05}".encode() for number in range(mistake.writes)]


def write_own_keys(etcd: EtcdClient, mistake: Mistake, operation: str, tick: Heartbeat) -> None:
    """Write the id of the drill into each of its keys. A user's key of the same name keeps its value."""
    records = dict.fromkeys(list_written_keys(mistake), StoredRecord(operation.encode()))
    for batch in split_into_batches(records):
        write_absent_records(etcd, batch)
        tick(f"writing keys below {mistake.prefix}")


def remove_written_keys(etcd: EtcdClient, mistake: Mistake, operation: str) -> None:
    """Remove the keys that have the id of the drill as their value. The prefix may also have those of users."""
    present = etcd.read_records(list_written_keys(mistake))
    own = {key: record for key, record in present.items() if record.value == operation.encode()}
    for batch in split_into_batches(own):
        guards = {key: record.revision for key, record in batch.items()}
        if not etcd.commit_write(GuardedWrite(guards, deletes=tuple(batch))):
            raise Unreachable("a client has changed a key of the drill while it was removed")


def fingerprint_keys(etcd: EtcdClient, prefix: str, tick: Heartbeat) -> KeyFingerprint:
    """Compute the fingerprint of all keys below the prefix, one page at a time."""
    whole, count = hashlib.sha256(), 0
    for page in etcd.key_pages():
        for key in page:
            if key.name.startswith(prefix):
                whole.update(f"{key.name} {key.revision}\n".encode())
                count += 1
        tick(f"{count} keys below {prefix}")
    return KeyFingerprint(count, whole.hexdigest())


# Find the processes and files of API servers that a drill may remove, because a bundle can restore them.
# A drill hides single files, and not their directory. A kubelet would create a missing directory again, and a rename
# could then not bring the old one back.


@dataclass(frozen=True)
class RemovableFilesActivities:
    services: Services

    @define_step("drill.exposed", has_receipt=False)
    def exposed(self, step: StepContext[DrillStepInput]) -> ApiServerFiles:
        """Return the files. Refusal, before any fault, if no backup that counts has a bundle."""
        request, settings = step.task.request, step.task.request.settings
        manifest = self._newest(step)
        api = next((each for each in settings.control_plane if each.role == API_SERVER_PROGRAM), None)
        if api is None:
            raise Refusal(f"the inventory has no {API_SERVER_PROGRAM} of {request.cluster}; no fault was caused")
        etcd = settings.etcd
        wanted = (
            build_process_probe(etcd.process)
            | build_process_probe(api.process)
            | Probe(spaces=(etcd.data_dir,), running=True)
        )
        nodes = {each.name: each for each in request.nodes}
        seen = ask_all(nodes, lambda name: self.services.hosts.survey(nodes[name], wanted))
        there = {name: each for name, each in seen.items() if isinstance(each, NodeState)}
        return ApiServerFiles(
            manifest.id,
            {name: build_component(settings, api, each, quorum=True) for name, each in there.items()},
            {
                name: targets.select_api_files(
                    lay.list_bundle_files(manifest, name), bundle.collect_program_flags(each, etcd.process)
                )
                for name, each in there.items()
            },
        )

    def _newest(self, step: StepContext[DrillStepInput]) -> Manifest:
        request = step.task.request
        index = self.services.read_backup_index(
            self.services.stores.at(request.store, step.ticket), request.store, request.cluster
        )
        doubts = self.services.find_untrusted(index.manifests, request.cluster, request.settings.trust)
        holding = tuple(each for each in index.manifests if each.bundle)
        try:
            return find_backup(holding, LATEST, request.cluster, (), (*doubts, *index.quarantined))
        except BadInput as error:
            said = "no backup that counts has a bundle, so the files could not be restored; no fault was caused"
            raise Refusal(said, next=advise("backup", request.cluster)) from error
