"""Write keys, delete them by mistake in a drill, and compare their fingerprints after a restore."""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from temporalio import activity

from activities.cluster.queries import ask_any_member, write_absent_records
from activities.engine.services import Services
from activities.engine.step_ticket import build_ticket
from quorate.converge import Heartbeat
from quorate.errors import Unreachable
from quorate.etcd.transactions import GuardedWrite, StoredRecord, split_into_batches
from quorate.ports import EtcdClient
from quorate.runbooks.drill import KeyFingerprint, MistakeInput
from quorate.scenario.fields import Mistake


@dataclass(frozen=True)
class MistakenDeletionActivities:
    services: Services

    @activity.defn(name="drill.write", no_thread_cancel_exception=True)
    def write(self, task: MistakeInput) -> None:
        """Write keys with fixed names, so that a retry adds none."""
        self._through_any(task, lambda etcd, tick: write_own_keys(etcd, task.mistake, task.request.operation, tick))

    @activity.defn(name="drill.fingerprint", no_thread_cancel_exception=True)
    def fingerprint(self, task: MistakeInput) -> KeyFingerprint:
        return self._through_any(task, lambda etcd, tick: fingerprint_keys(etcd, task.mistake.prefix, tick))

    @activity.defn(name="drill.delete", no_thread_cancel_exception=True)
    def delete(self, task: MistakeInput) -> KeyFingerprint:
        """Delete the keys, and return the fingerprint of the remaining ones."""

        def delete(etcd: EtcdClient, tick: Heartbeat) -> KeyFingerprint:
            etcd.delete_prefix(task.mistake.prefix)
            return fingerprint_keys(etcd, task.mistake.prefix, tick)

        return self._through_any(task, delete)

    def _through_any[T](self, task: MistakeInput, ask: Callable[[EtcdClient, Heartbeat], T]) -> T:
        at = partial(self.services.etcds.at, ticket=build_ticket(task))
        return ask_any_member(at, task.request.targets, lambda etcd: ask(etcd, self.services.tick))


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
