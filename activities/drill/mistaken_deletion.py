"""Write keys, delete them by mistake in a drill, and compare their fingerprints after a restore."""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from activities.cluster.queries import ask_any_member, write_absent_records
from activities.engine.services import Services
from activities.engine.step_context import StepContext, define_step
from quorate.converge import Heartbeat
from quorate.errors import Unreachable
from quorate.etcd.transactions import GuardedWrite, StoredRecord, split_into_batches
from quorate.ports import EtcdClient
from quorate.runbooks.drill import KeyFingerprint, MistakeInput
from quorate.scenario.fields import Mistake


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
