"""List the keys of a cluster before a restore, and compare them afterwards.

A failure here never fails the restore; it is described in the result.
"""

import json
from collections.abc import Callable
from dataclasses import asdict, dataclass

from temporalio import activity

from activities.engine.services import Services
from activities.restore.cluster_verification import read_member_states
from activities.restore.node_activities import build_node_ticket
from activities.streams.compression import compress_zstd, decompress_zstd
from activities.streams.encryption import decrypt_stream, encrypt_stream
from activities.streams.pipeline import run_with_heartbeat
from quorate.converge import Heartbeat, Receipt
from quorate.engine.operation_records import get_record_directory
from quorate.engine.step_input import ClusterStepInput
from quorate.errors import AlreadyThere, Failed, QuorateError, Unreachable
from quorate.etcd.key_differences import (
    KEYS_MAX,
    KeyRecord,
    compare_keys,
    encode_key_listing,
    limit_differences,
    parse_key_listing,
)
from quorate.etcd.members import EtcdStatus, EtcdTarget
from quorate.ports import EtcdClient, ObjectStore
from quorate.remote.command import Ticket

LIST_S = 20.0
STOPPED_BEFORE = "etcd was stopped before the restore"
KEYS_FILE = "keys-before.zst"


@dataclass(frozen=True)
class KeyListActivities:
    services: Services

    @activity.defn(name="members.list", no_thread_cancel_exception=True)
    def before(self, task: ClusterStepInput) -> Receipt:
        """List the keys and store the list with the operation's record, so that any daemon can end the restore.

        The first list counts. Names of keys are sensitive, so the list is encrypted for the snapshot's recipients.
        """
        return self._said(task, self._keep)

    @activity.defn(name="members.differ", no_thread_cancel_exception=True)
    def differ(self, task: ClusterStepInput) -> Receipt:
        """Compare by kind with the restored keys. Keys that were written afterwards do not count."""
        return self._said(task, self._differ)

    def _said(
        self, task: ClusterStepInput, ask: Callable[[ClusterStepInput, Ticket, Heartbeat], dict[str, str]]
    ) -> Receipt:
        started, began, ticket = self.services.clock.time(), self.services.clock.monotonic(), build_node_ticket(task)
        try:
            facts = run_with_heartbeat(lambda tick: ask(task, ticket, tick), self.services.tick)
        except QuorateError as error:
            facts = {"unlisted": str(error)}
        return Receipt(started=started, duration_s=self.services.clock.monotonic() - began, facts=facts)

    def _keep(self, task: ClusterStepInput, ticket: Ticket, tick: Heartbeat) -> dict[str, str]:
        target, seen = self._furthest(task, ticket)
        with self.services.etcds.at(target, ticket) as etcd:
            keys = self._keys(etcd, seen.revision, tick)

        def store_list(services: Services) -> dict[str, str]:
            assert task.store, "a restore always has one"
            listed = encrypt_stream(
                services.cipher, compress_zstd(encode_key_listing(keys)), task.snapshot.recipients
            )
            try:
                services.stores.at(task.store, ticket).put(build_list_key(task), listed, tick)
            except AlreadyThere:
                return {}
            return {"listed": str(len(keys)), "listed_at": str(seen.revision)}

        return self.services.store_or_defer(store_list)

    def _differ(self, task: ClusterStepInput, ticket: Ticket, tick: Heartbeat) -> dict[str, str]:
        snapshot, stored = task.snapshot, self._store(task, ticket).get(build_list_key(task))
        clear = decrypt_stream(
            self.services.cipher, stored, snapshot.recipients, snapshot.identities, build_list_key(task)
        )
        was = parse_key_listing(b"".join(decompress_zstd(clear, build_list_key(task))))
        with self.services.etcds.at(task.shares[0].target, ticket) as etcd:
            restored = min(task.snapshot.revision + task.bump, etcd.linearizable_revision())
            now = {each.name: each.revision for each in self._keys(etcd, 0 if task.mark else restored, tick)}
        found = limit_differences(compare_keys(was, now))
        return {"differs": json.dumps([asdict(each) for each in found])}

    def _furthest(self, task: ClusterStepInput, ticket: Ticket) -> tuple[EtcdTarget, EtcdStatus]:
        """Return the member with the highest revision. Unreachable quotes all members if none answers."""
        seen = read_member_states(self.services.etcds, task.shares, ticket)
        answers = [(share.target, each) for share, each in seen if isinstance(each, EtcdStatus)]
        if not answers:
            stopped = all(share.etcd.before not in {"active", "activating"} for share in task.shares)
            errors = "; ".join(str(error) for _, error in seen)
            raise Unreachable(STOPPED_BEFORE if stopped else f"no member answered before the restore: {errors}")
        return max(answers, key=lambda each: each[1].revision)

    def _keys(self, etcd: EtcdClient, revision: int, tick: Heartbeat) -> list[KeyRecord]:
        found, limit = list[KeyRecord](), self.services.clock.monotonic() + LIST_S
        for page in etcd.key_pages(revision):
            found += page
            tick(f"{len(found)} keys listed")
            if len(found) > KEYS_MAX:
                raise Failed(f"more than {KEYS_MAX} keys are not listed")
            if self.services.clock.monotonic() > limit:
                raise Failed(f"{len(found)} keys took longer than {LIST_S:.0f} s to list")
        return found

    def _store(self, task: ClusterStepInput, ticket: Ticket) -> ObjectStore:
        assert task.store, "a restore always has one"
        return self.services.stores.at(task.store, ticket)


def build_list_key(task: ClusterStepInput) -> str:
    suffix = ".age" if task.snapshot.recipients else ""
    return f"{get_record_directory(task.cluster, task.operation)}/{KEYS_FILE}{suffix}"
