"""Compare a former version with the present one, and write it: an object through the API, and a key into etcd."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import cached_property

from activities.engine.audited import AuditWriter
from activities.engine.services import Services
from activities.engine.step_context import Facts, StepContext, define_step
from activities.undelete.control_plane import ControlPlanes
from activities.undelete.former_records import FormerRecords, Records, RecordSources
from activities.undelete.live_objects import LiveClusters, LiveObjects
from quorate.common.converge import Heartbeat
from quorate.common.errors import BadInput, Failed, Forbidden, Refusal
from quorate.continuous.object_keys import decode_key, name_key
from quorate.engine.operation import OperationRequest
from quorate.engine.recovery_option import RecoveryOption
from quorate.engine.undeletion import Omission, RevertedItems, RevertItem
from quorate.etcd.key_ranges import GuardedWrite, StoredRecord
from quorate.kubernetes.encryption import is_encrypted
from quorate.kubernetes.kinds import KubeObject
from quorate.kubernetes.object_cleanup import list_field_managers
from quorate.kubernetes.object_content import (
    FieldDifference,
    build_replacement,
    compare_content,
    get_field,
    is_autoscaler,
    list_autoscaled_paths,
)
from quorate.ports import EtcdClient
from quorate.remote.command import Ticket
from quorate.remote.sudo_log import require_sudo_consent
from quorate.undelete.comparison import name_object
from quorate.undelete.record_keys import RecordKeys, decode_object
from quorate.undelete.revert import RevertStepInput, encode_reverted_items, get_reversion

ATTEMPTS = 5  # a controller may write the status in between
CHANGED_REASON = "it has changed since the plan"


@dataclass(frozen=True)
class KeyVersions:
    """The versions of keys that are not Kubernetes'. Each method raises Refusal if the key cannot be reverted."""

    etcd: EtcdClient

    def decode_record(self, _key: bytes, _value: bytes, /) -> KubeObject | None:
        return None

    def is_same(self, _key: bytes, one: StoredRecord, other: StoredRecord, /) -> bool:
        return one.value == other.value

    def list_changed_fields(self, key: bytes, former: StoredRecord, present: StoredRecord) -> list[FieldDifference]:
        if self.is_same(key, former, present):
            return []
        if former.lease or present.lease:
            raise Refusal("it has a lease, so only its holder may write it")
        return [FieldDifference("value", former.value, present.value)]

    def list_kept_fields(self, _key: bytes, _former: StoredRecord, _present: StoredRecord, /) -> list[str]:
        return []

    def explain_failure(self, name: str, error: Refusal | Forbidden) -> Omission:
        return Omission(name, str(error))

    def write(self, key: bytes, former: StoredRecord, present: StoredRecord, _audit: AuditWriter, /) -> None:
        if not self.etcd.commit_write(GuardedWrite({key: present.revision}, {key: former})):
            raise Refusal(CHANGED_REASON)


@dataclass(frozen=True)
class ObjectVersions:
    """The versions of objects. The nodes are asked for their keys only if a record is encrypted."""

    request: OperationRequest
    planes: ControlPlanes
    live: LiveObjects

    @cached_property
    def keys(self) -> RecordKeys:
        nodes = self.planes.survey_nodes(self.request)
        require_sudo_consent(nodes)
        return self.planes.collect_keys(nodes)

    @cached_property
    def ways_to_rights(self) -> tuple[RecoveryOption, ...]:
        return self.planes.offer_admin_binding(self.request)

    def explain_failure(self, name: str, error: Refusal | Forbidden) -> Omission:
        """Add the command that leads out of a deleted role binding or a dead webhook."""
        for way in self.ways_to_rights if isinstance(error, Forbidden) else ():
            return Omission(name, f"{error}; {way.what}", next=way.command)
        return self.live.explain_rejection(name, str(error))

    def decode_record(self, key: bytes, value: bytes) -> KubeObject | None:
        return self.keys.decode_record(key, value) if is_encrypted(value) else decode_object(key, value)

    def is_same(self, key: bytes, one: StoredRecord, other: StoredRecord) -> bool:
        return one.value == other.value or not compare_content(self._open(key, one), self._open(key, other))

    def list_changed_fields(self, key: bytes, former: StoredRecord, present: StoredRecord) -> list[FieldDifference]:
        if self.is_same(key, former, present):
            return []
        if differences := self.live.try_replacement(self._open(key, former), self._open(key, present)):
            return differences
        raise Refusal("the API server keeps the present values of the fields that differ")

    def list_kept_fields(self, key: bytes, former: StoredRecord, present: StoredRecord) -> list[str]:
        """List the fields that differ, and that an autoscaler manages."""
        one, other = self._open(key, former), self._open(key, present)
        paths = list_autoscaled_paths(other)
        return [".".join(path) for path in paths if get_field(one, path) != get_field(other, path)]

    def write(self, key: bytes, former: StoredRecord, present: StoredRecord, audit: AuditWriter) -> None:
        wanted, client = self._open(key, former), self.live.client
        name, replacement = (
            name_object(wanted),
            self.live.convert_to_served(build_replacement(wanted, self._open(key, present))),
        )
        path = self.live.format_path(name)
        written = audit.record_call(("replace", *name.arguments), lambda: client.replace_object(path, replacement))
        # Quorate manages the changed fields now, so the next server-side apply would report a conflict.
        if any(each.get("operation") == "Apply" for each in list_field_managers(wanted)):
            former_entries = (each for each in list_field_managers(wanted) if not is_autoscaler(each))
            kept_entries = (
                each
                for each in written["metadata"].get("managedFields", ())
                if each.get("subresource") == "status" or is_autoscaler(each)
            )
            metadata = {"uid": written["metadata"]["uid"], "managedFields": [*former_entries, *kept_entries]}
            audit.record_call(
                ("complete", *name.arguments), lambda: client.patch_object(path, {"metadata": metadata})
            )

    def _open(self, key: bytes, record: StoredRecord) -> KubeObject:
        if (each := self.decode_record(key, record.value)) is None:
            if not is_encrypted(record.value):
                raise Refusal(f"its record of revision {record.revision} is in a format that Quorate does not know")
            raise Refusal("no key on the nodes opens its record; `quorate snapshots extract` reads it in the sandbox")
        each["metadata"]["resourceVersion"] = str(record.revision)
        return each


Versions = KeyVersions | ObjectVersions


@dataclass(frozen=True)
class RevertActivities:
    services: Services
    sources: RecordSources
    planes: ControlPlanes
    clusters: LiveClusters

    @contextmanager
    def open_versions(
        self, request: OperationRequest, prefix: str, tick: Heartbeat, ticket: Ticket | None = None
    ) -> Iterator[tuple[FormerRecords, Versions]]:
        with self.sources.open_records(request, tick, ticket) as past:
            if prefix:
                past.refuse_api_prefix(prefix, past.etcd.list_keys(prefix.encode()))
                yield past, KeyVersions(past.etcd)
            else:
                with self.clusters.open_cluster(request.cluster, request.settings) as live:
                    yield past, ObjectVersions(request, self.planes, live)

    @define_step("revert.write")
    def write_versions(self, step: StepContext[RevertStepInput]) -> Facts:
        request = step.task.request
        reversion, done = get_reversion(request), list[RevertItem]()
        audit = self.services.open_audit(step.ticket, request.cluster)
        left_alone = list(reversion.left_alone)
        with self.open_versions(request, reversion.prefix, step.tick, step.ticket) as (past, versions):
            exact_keys = (
                {decode_key(key): key for key in past.etcd.list_keys(reversion.prefix.encode())}
                if reversion.prefix
                else {}
            )
            items = {exact_keys.get(each.key) or each.key.encode(): each for each in reversion.items}
            former = past.read_versions({key: each.revision for key, each in items.items()})
            seen = read_seen_records(past, items, reversion.seen_revision)
            for key, item in items.items():
                step.tick(name := name_key(key, reversion.namespace))
                try:
                    ItemWrite(past.etcd, versions, audit, key, item).run(former.get(key), seen.get(key))
                    done.append(item)
                except (Refusal, Forbidden) as error:
                    left_alone.append(versions.explain_failure(name, error))
        return encode_reverted_items(RevertedItems(tuple(done), tuple(left_alone), reversion.kept))


@dataclass(frozen=True, slots=True)
class ItemWrite:
    """The write of one item. It can be repeated, because it ends when the item has its former content."""

    etcd: EtcdClient
    versions: Versions
    audit: AuditWriter
    key: bytes
    item: RevertItem

    def run(self, former: StoredRecord | None, seen: StoredRecord | None) -> None:
        key, versions, reason = self.key, self.versions, CHANGED_REASON
        for _ in range(ATTEMPTS):
            if not (former and (present := self.etcd.read_records([key]).get(key))):
                raise Refusal("it is deleted")
            if versions.is_same(key, former, present):
                return
            if not (
                seen and seen.create_revision == present.create_revision and versions.is_same(key, seen, present)
            ):
                raise Refusal(reason)
            try:
                if not {each.path for each in versions.list_changed_fields(key, former, present)} <= set(
                    self.item.fields
                ):
                    raise Refusal("the revert would change fields that the plan does not name")
                versions.write(key, former, present, self.audit)
                reason = "it was written, but the API server or a controller has kept or set other values"
            except Refusal as error:
                reason = str(error)
        raise Refusal(reason)


def read_seen_records(past: FormerRecords, keys: Iterable[bytes], revision: int) -> Records:
    """Read the records as the plan saw them. One that cannot be read any more counts as changed."""
    present = past.etcd.read_records(keys)
    records = {key: each for key, each in present.items() if each.revision <= revision}
    with suppress(Failed):
        return records | past.etcd.read_records(present.keys() - records.keys(), revision)
    with suppress(BadInput):
        return records | past.read_versions(dict.fromkeys(present.keys() - records.keys(), revision))
    return records
