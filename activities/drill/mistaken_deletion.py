"""Write keys, delete them by mistake in a drill, and compare their fingerprints after a restore."""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import TypeVar

from temporalio import activity

from activities.cluster.queries import ask_any_member
from activities.engine.services import Services
from activities.engine.step_ticket import build_ticket
from quorate.converge import Heartbeat
from quorate.ports import EtcdClient
from quorate.runbooks.drill import KeyFingerprint, MistakeInput
from quorate.scenario.fields import Mistake

T = TypeVar("T")


@dataclass(frozen=True)
class MistakenDeletionActivities:
    services: Services

    @activity.defn(name="drill.write", no_thread_cancel_exception=True)
    def write(self, task: MistakeInput) -> None:
        """Write keys with fixed names, so that a retry adds none."""

        def put(etcd: EtcdClient, tick: Heartbeat) -> None:
            for number, key in enumerate(list_written_keys(task.mistake)):
                etcd.put(key, task.request.operation.encode())
                tick(f"{number} keys written")

        self._through_any(task, put)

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

    def _through_any(self, task: MistakeInput, ask: Callable[[EtcdClient, Heartbeat], T]) -> T:
        at = partial(self.services.etcds.at, ticket=build_ticket(task))
        return ask_any_member(at, task.request.targets, lambda etcd: ask(etcd, self.services.tick))


def list_written_keys(mistake: Mistake) -> list[str]:
    return [f"{mistake.prefix}{number:05}" for number in range(mistake.writes)]


def remove_written_keys(etcd: EtcdClient, mistake: Mistake) -> None:
    """Remove the drill's own keys. The prefix may also have those of users, which the restore has brought back."""
    own = {key.encode() for key in list_written_keys(mistake)}
    present = set(etcd.list_keys(mistake.prefix.encode()))
    if present <= own:
        etcd.delete_prefix(mistake.prefix)
    else:
        for key in sorted(present & own):
            etcd.delete(key.decode())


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
