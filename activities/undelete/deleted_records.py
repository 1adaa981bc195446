"""Read the former records of an exact undelete, and compare them with those that etcd has now."""

from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import filterfalse

from activities.undelete.former_records import SYSTEM_NAMESPACE_SUFFIX, FormerRecords, Records, RecordState
from activities.undelete.live_objects import LiveObjects
from quorate.continuous.object_keys import DEFINITIONS, ObjectKey, format_object_key, parse_object_key
from quorate.engine.undeletion import FormerState, ObjectName, Omission, UndeleteChoice, Undeletion, Untouched
from quorate.errors import BadInput
from quorate.etcd.heartbeats import is_heartbeat_key
from quorate.etcd.transactions import BATCH_KEYS
from quorate.kubernetes.encryption import KMS, parse_envelope
from quorate.kubernetes.finished_objects import is_finished
from quorate.kubernetes.kinds import KubeObject, get_annotations
from quorate.kubernetes.recreation import RecreatedObject, Recreation
from quorate.kubernetes.storage_names import REGISTRY_PREFIX
from quorate.ports import EtcdClient
from quorate.undelete.comparison import (
    DEFINITION_KIND,
    LiveState,
    compare_objects,
    drop_orphans,
    index_bound_claims,
    index_objects,
    is_terminating,
    list_compared_names,
    list_owner_uids,
    name_volume,
    select_lasting,
)
from quorate.undelete.job_clocks import EXPIRED_REASON, find_expired
from quorate.undelete.record_keys import SEALED_FIELD, RecordKeys
from quorate.undelete.selection import (
    ACCOUNT_UID,
    build_recreation,
    is_uninstalling,
    list_deleted_objects,
    list_token_accounts,
    merge_recreations,
    select_objects,
)

REGISTRY = REGISTRY_PREFIX.encode()
SYSTEM_NAMESPACE_KEY = REGISTRY.rstrip(b"/") + SYSTEM_NAMESPACE_SUFFIX
# The API server or a controller has to allocate something for these, or has to look at them anew.
CREATED_RESOURCES = frozenset(
    {"ipaddresses", "nodes", "persistentvolumes", "pods", "resourceclaims", "services", "volumeattachments"}
)


@dataclass(frozen=True)
class DeletedRecords:
    """The objects of an exact undelete with their stored bytes. They stay in memory."""

    recreation: Recreation = field(repr=False)
    records: Records = field(repr=False)
    keys: RecordKeys

    @cached_property
    def objects(self) -> dict[ObjectName, RecreatedObject]:
        return index_objects(self.recreation)

    def get_key(self, name: ObjectName) -> bytes:
        """Return the key of one of the objects, or of a namespace, a claim, a volume or a Node."""
        if name in self.objects:
            return self.objects[name].key.encode()
        return format_object_key(f"{name.kind.lower()}s", name.namespace, name.name)

    def parse_key(self, name: ObjectName) -> ObjectKey:
        key = parse_object_key(self.get_key(name))
        assert key, "it was selected as the key of an object"
        return key

    def open_present(self, name: ObjectName, value: bytes) -> KubeObject:
        key = self.get_key(name)
        is_former = name in self.objects and self.records[key].value == value
        return self.objects[name].former if is_former else self.keys.open_record(key, value)

    def read_present(self, etcd: EtcdClient, names: Iterable[ObjectName]) -> LiveState:
        by_key = {self.get_key(name): name for name in names}
        return {
            by_key[key]: self.open_present(by_key[key], each.value) for key, each in etcd.read_records(by_key).items()
        }

    def list_going(self, present: LiveState) -> set[ObjectName]:
        """List the objects that still exist, and that the deletion is going to remove."""
        return present.keys() - drop_orphans(self.objects, select_lasting(present)).keys()

    def compare_with_etcd(self, choice: UndeleteChoice, etcd: EtcdClient) -> tuple[Undeletion, Untouched, LiveState]:
        """Decide what is written and what is created through the API. Also return the objects that stay."""
        present = self.read_present(etcd, list_compared_names(self.recreation))
        going = self.list_going(present) & self.objects.keys()
        present = {name: each for name, each in present.items() if name not in going}
        undeletion, untouched = compare_objects(choice, self.recreation, present, ())
        if not choice.is_exact:
            return replace(undeletion, is_exact=True, through_api=undeletion.creates), untouched, present
        if expired := sorted(find_expired(self.objects, choice.asked_at).intersection(undeletion.creates)):
            left_out = (Omission(name.format_outside(choice.namespace), EXPIRED_REASON) for name in expired)
            untouched = replace(untouched, left_out=(*untouched.left_out, *left_out))
            undeletion = replace(
                undeletion, creates=tuple(filterfalse(set(expired).__contains__, undeletion.creates))
            )
        retained = {each.claim for each in undeletion.binds if is_retained(present.get(name_volume(each.volume)))}
        unbound = index_bound_claims(self.recreation).keys() - retained
        through_api = tuple(
            name
            for name in undeletion.creates
            if name in present
            or name in unbound
            or has_replaced_account(self.parse_key(name), self.objects[name].former, present)
            or is_created_through_api(self.parse_key(name), self.objects[name].former)
        )
        return replace(undeletion, is_exact=True, through_api=through_api), untouched, present

    def has_written_owners(self, undeletion: Undeletion) -> bool:
        """Tell whether an object gets its former uid again that the garbage collector remembers as deleted."""
        written = set(undeletion.creates) - set(undeletion.through_api)
        return not {self.objects[name].old_uid for name in written}.isdisjoint(self.recreation.owner_uids)

    def list_problems(
        self, undeletion: Undeletion, present: LiveState, etcd: EtcdClient, live: LiveObjects
    ) -> dict[str, str]:
        """Say of each object why the cluster may be unable to read its record; "" if it can."""
        unserved, through_api = set(live.list_unserved(self.objects, present)), set(undeletion.through_api)
        known_kms_keys, problems = dict[tuple[str, bytes], bool](), dict[str, str]()
        for name in undeletion.creates:
            key, stored_key = self.parse_key(name), self.get_key(name)
            former, value = self.objects[name].former, self.records[stored_key].value
            problem = self.keys.explain_unreadable(key, stored_key, value, former)
            envelope = parse_envelope(value)
            if envelope.provider == KMS and not problem:
                if (kms_key := (envelope.name, envelope.kms_key_id)) not in known_kms_keys:
                    known_kms_keys[kms_key] = has_record_with_kms_key(etcd, key.resource, *kms_key)
                problem = "" if known_kms_keys[kms_key] else "no present record shows that the KMS still has its key"
            if name in unserved or (key.is_custom and not self._is_stored_version(name, key, present)):
                problem = problem or f"the cluster no longer stores and serves {name.kind} in {name.api_version}"
            if is_terminating(former) and name not in through_api:
                problem = problem or "it was already being deleted in this state"
            problems[name.format_outside(undeletion.namespace)] = problem
        return problems

    def _is_stored_version(self, name: ObjectName, key: ObjectKey, present: LiveState) -> bool:
        definition = present.get(ObjectName("apiextensions.k8s.io/v1", DEFINITION_KIND, "", key.resource))
        return definition is None or name.api_version.rpartition("/")[2] in definition["status"]["storedVersions"]


def is_retained(volume: KubeObject | None) -> bool:
    return bool(volume and volume["spec"].get("persistentVolumeReclaimPolicy") == "Retain")


def has_replaced_account(key: ObjectKey, former: KubeObject, present: LiveState) -> bool:
    """Tell whether the object is a token whose account has a new uid. Kubernetes would delete its former record."""
    former_uid = get_annotations(former).get(ACCOUNT_UID)
    accounts = (
        ObjectName("v1", "ServiceAccount", key.namespace, each.name) for each in list_token_accounts(key, former)
    )
    return any(former_uid not in {None, present[each]["metadata"]["uid"]} for each in accounts if each in present)


def is_created_through_api(key: ObjectKey, former: KubeObject) -> bool:
    return key.resource in CREATED_RESOURCES and not is_finished(former, is_custom=False)


def has_record_with_kms_key(etcd: EtcdClient, resource: str, plugin: str, key_id: bytes) -> bool:
    keys = list(etcd.list_keys(format_object_key(resource, "", "") + b"/")) if key_id else []
    pages = (etcd.read_records(keys[at : at + BATCH_KEYS]) for at in range(0, len(keys), BATCH_KEYS))
    envelopes = (parse_envelope(each.value) for page in pages for each in page.values())
    return any((each.name, each.kms_key_id) == (plugin, key_id) for each in envelopes)


def read_deleted_records(past: FormerRecords, keys: RecordKeys, choice: UndeleteChoice) -> DeletedRecords:
    """Read what the undelete is about. BadInput if the former state lacks what is named."""
    parts = [
        StateReading(past, keys, choice.namespace, each, choice.is_exact).read() for each in choice.list_states()
    ]
    records = {key: record for part in reversed(parts) for key, record in part.records.items()}
    return DeletedRecords(merge_recreations([part.recreation for part in parts]), records, keys)


@dataclass(frozen=True, slots=True)
class StateReading:
    """The reading of one former state."""

    past: FormerRecords
    keys: RecordKeys
    namespace: str
    state: FormerState
    is_exact: bool

    def read(self) -> DeletedRecords:
        return self.past.read_state(self.state.snapshot, self.state.moment, self._read_objects)

    def _read_objects(self, source: RecordState) -> DeletedRecords:
        names = {
            key: name
            for key in source.list_keys(REGISTRY)
            if not is_heartbeat_key(key) and (name := parse_object_key(key))
        }
        records = source.read_records(self._select_keys(names))
        for key in records.keys() & map(str.encode, self.state.deleted):
            self._go_back_before_deletion(key, names[key], records)
        objects = {names[key]: self._open_record(key, names[key], record.value) for key, record in records.items()}
        sealed = [name for name, each in objects.items() if SEALED_FIELD in each]
        selection = select_objects(objects, self.namespace, self.state, sealed)
        claims = (
            objects[name].get("spec", {}) for name in selection.keys if name.resource == "persistentvolumeclaims"
        )
        bound = source.read_records(
            format_object_key("persistentvolumes", "", each.get("volumeName", "")) for each in claims
        )
        volumes = {
            names[key].name: found
            for key, each in bound.items()
            if (found := self.keys.decode_record(key, each.value))
        }
        recreation = build_recreation(objects, selection, volumes, is_exact=self.is_exact)
        # Any object may have been the owner of one that cannot be opened.
        owners = {each.old_uid for each in recreation.objects} if set(sealed) - selection.named else set()
        recreation = replace(recreation, owner_uids=tuple(owners.union(*map(list_owner_uids, objects.values()))))
        return DeletedRecords(
            recreation, {each.key.encode(): records[each.key.encode()] for each in recreation.objects}, self.keys
        )

    def _select_keys(self, names: Mapping[bytes, ObjectKey]) -> Collection[bytes]:
        """Select all that the undelete may reach. An owner without a namespace may have owned any missing object."""
        causes = list_deleted_objects(self.state)
        for selector in () if self.namespace else self.state.selectors:
            causes |= {name for name in names.values() if name.may_be_selected("", selector)}
        defined = {name.name for name in causes if name.resource == DEFINITIONS}
        causes |= {name for name in names.values() if name.resource in defined}
        scopes = {self.namespace, *(name.scope for name in causes)}
        keys = {key for key, name in names.items() if name in causes or (name.scope and name.scope in scopes)}
        if "" in scopes:
            keys |= names.keys() - set(self.past.etcd.list_keys(REGISTRY))
        return keys | {container for key in keys for container in names[key].container_keys}

    def _open_record(self, key: bytes, name: ObjectKey, value: bytes) -> KubeObject:
        """Open a record. Field managers are most of its memory, and only a creation through the API needs them."""
        each = self.keys.open_record(key, value)
        if self.is_exact and name.resource not in {*CREATED_RESOURCES, "persistentvolumeclaims", "serviceaccounts"}:
            each["metadata"].pop("managedFields", None)
        return each

    def _go_back_before_deletion(self, key: bytes, name: ObjectKey, records: Records) -> None:
        """Take a record from before its mark, or before Helm's first write. The log cannot tell an encrypted one."""
        with suppress(BadInput, KeyError):
            while not name.is_namespace:
                each = self.keys.open_record(key, records[key].value)
                if not (is_terminating(each) or is_uninstalling(name, each)):
                    return
                records[key] = self.past.read_versions({key: records[key].revision - 1})[key]
