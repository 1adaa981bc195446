"""Open the former records of an exact undelete, and compare them with those that etcd has now."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache, cached_property, partial
from itertools import filterfalse

from activities.undelete.former_records import (
    SYSTEM_NAMESPACE_SUFFIX,
    FormerRecords,
    Records,
    RecordState,
    SelectedRecords,
)
from activities.undelete.live_objects import LiveObjects
from quorate.common.errors import BadInput
from quorate.continuous.burst_collector import FOLLOWING_RESOURCES
from quorate.continuous.object_keys import DEFINITIONS, ObjectKey, decode_key, format_object_key, parse_object_key
from quorate.engine.undeletion import FormerState, ObjectName, Omission, UndeleteChoice, Undeletion, Untouched
from quorate.etcd.key_ranges import BATCH_KEYS
from quorate.etcd.routine_keys import is_heartbeat_key
from quorate.kubernetes.encryption import parse_envelope
from quorate.kubernetes.kinds import REGISTRY_PREFIX, KubeObject, get_annotations
from quorate.kubernetes.recreation import RecreatedObject, Recreation
from quorate.kubernetes.skipped_objects import is_finished
from quorate.ports import EtcdClient
from quorate.undelete.comparison import (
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
from quorate.undelete.differences import EXPIRED_REASON, find_expired
from quorate.undelete.record_keys import SEALED_FIELD, FormerRecord, RecordKeys, find_record_problem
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
RESOURCES_WITH_MANAGERS = CREATED_RESOURCES | {"persistentvolumeclaims", "serviceaccounts"}


@dataclass(frozen=True)
class DeletedRecords:
    """The objects of an exact undelete with their stored bytes. They stay in memory."""

    recreation: Recreation = field(repr=False)
    records: Records = field(repr=False)
    keys: RecordKeys
    states: tuple[SelectedRecords, ...] = field(repr=False)  # all that was read

    @cached_property
    def objects(self) -> dict[ObjectName, RecreatedObject]:
        return index_objects(self.recreation)

    def select_for_creation(self, choice: UndeleteChoice) -> DeletedRecords:
        """Select the objects as on the way through the API, which leaves out what controllers create again."""
        return open_deleted_records(self.states, self.keys, replace(choice, is_exact=False))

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

    def has_written_owners(self, undeletion: Undeletion, etcd: EtcdClient) -> bool:
        """Tell whether an object gets its former uid again that the garbage collector remembers as deleted."""
        written = set(undeletion.creates) - set(undeletion.through_api)
        if not {self.objects[name].old_uid for name in written}.isdisjoint(self.recreation.owner_uids):
            return True
        # Any other object may have owned one that cannot be opened, unless that one has outlasted the deletion.
        keys, sealed = set(map(self.get_key, written)), set(map(str.encode, self.recreation.sealed_keys))
        if sealed and not etcd.read_records(keys):
            sealed -= etcd.read_records(sealed).keys()
        return any(keys - {key} for key in sealed)

    def list_problems(
        self, undeletion: Undeletion, present: LiveState, etcd: EtcdClient, live: LiveObjects
    ) -> dict[str, str]:
        """Say of each object why the cluster may be unable to read its record; "" if it can."""
        unserved, through_api = set(live.list_unserved(self.objects, present)), set(undeletion.through_api)
        has_kms_key = cache(partial(has_record_with_kms_key, etcd))
        problems = dict[str, str]()
        for name in undeletion.creates:
            key = self.get_key(name)
            record = FormerRecord(name, key, self.parse_key(name), self.records[key].value, self.objects[name].former)
            problems[name.format_outside(undeletion.namespace)] = find_record_problem(
                record,
                self.keys,
                present,
                has_kms_key,
                is_served=name not in unserved,
                is_written=name not in through_api,
            )
        return problems


def is_retained(volume: KubeObject | None) -> bool:
    return bool(volume and volume.get("spec", {}).get("persistentVolumeReclaimPolicy") == "Retain")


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


def open_deleted_records(
    states: tuple[SelectedRecords, ...], keys: RecordKeys, choice: UndeleteChoice
) -> DeletedRecords:
    """Decide what the undelete is about. BadInput if the former state lacks what is named."""
    parts = [
        build_state_recreation(selected, keys, choice, state)
        for selected, state in zip(states, choice.list_states(), strict=True)
    ]
    records = {
        (key := each.key.encode()): selected.records[key]
        for part, selected in reversed(list(zip(parts, states, strict=True)))
        for each in part.objects
    }
    return DeletedRecords(merge_recreations(parts), records, keys, states)


def build_state_recreation(
    selected: SelectedRecords, keys: RecordKeys, choice: UndeleteChoice, state: FormerState
) -> Recreation:
    objects = dict[ObjectKey, KubeObject]()
    for key, record in selected.records.items():
        name = parse_object_key(key)
        assert name, "only objects are selected"
        objects[name] = keys.open_record(key, record.value)
        # Field managers are most of an object's memory, and only a creation through the API needs them.
        if choice.is_exact and name.resource not in RESOURCES_WITH_MANAGERS:
            objects[name]["metadata"].pop("managedFields", None)
    sealed = [name for name, each in objects.items() if SEALED_FIELD in each]
    selection = select_objects(objects, choice.namespace, state, sealed)
    decoded = (keys.decode_record(key, each.value) for key, each in selected.volumes.items())
    volumes = {each["metadata"]["name"]: each for each in decoded if each}
    recreation = build_recreation(objects, selection, volumes, is_exact=choice.is_exact)
    return replace(
        recreation,
        owner_uids=tuple(set[str]().union(*map(list_owner_uids, objects.values()))),
        sealed_keys=tuple(decode_key(format_object_key(each.resource, each.namespace, each.name)) for each in sealed),
    )


# Read the former records that an exact undelete may reach. The other keys of the state are not kept.

PAGE_KEYS = 2000


def read_selected_records(
    past: FormerRecords, keys: RecordKeys, choice: UndeleteChoice
) -> tuple[SelectedRecords, ...]:
    return tuple(StateReading(past, keys, choice.namespace, each).read_records() for each in choice.list_states())


@dataclass(frozen=True, slots=True)
class StateReading:
    """The reading of one former state."""

    past: FormerRecords
    keys: RecordKeys
    namespace: str
    state: FormerState

    def read_records(self) -> SelectedRecords:
        selected = self.past.read_state(self.state.snapshot, self.state.moment, self._read_selected)
        deleted = {
            key: selected.records[key] for key in selected.records.keys() & map(str.encode, self.state.deleted)
        }
        selected.records.update(self._read_before_deletion(deleted))
        return selected

    def _read_selected(self, source: RecordState) -> SelectedRecords:
        names = {
            key: name
            for key in source.list_keys(REGISTRY)
            if not is_heartbeat_key(key) and (name := parse_object_key(key))
        }
        records = source.read_records(self._select_keys(source, names))
        claims = (
            self.keys.open_record(key, each.value).get("spec", {})
            for key, each in records.items()
            if names[key].resource == "persistentvolumeclaims"
        )
        volumes = (format_object_key("persistentvolumes", "", each.get("volumeName", "")) for each in claims)
        return SelectedRecords(records, source.read_records(volumes))

    def _select_keys(self, source: RecordState, names: Mapping[bytes, ObjectKey]) -> Collection[bytes]:
        """Select all that the undelete may reach. An owner without a namespace may have owned any missing object."""
        causes = list_deleted_objects(self.state)
        for selector in () if self.namespace else self.state.selectors:
            causes |= {name for name in names.values() if name.may_be_selected("", selector)}
        defined = {name.name for name in causes if name.resource == DEFINITIONS}
        causes |= {name for name in names.values() if name.resource in defined}
        scopes = {self.namespace, *(name.scope for name in causes)}
        keys = {key for key, name in names.items() if name in causes or (name.scope and name.scope in scopes)}
        if "" in scopes:
            present = set(self.past.etcd.list_keys(REGISTRY))
            keys |= names.keys() - present
            # If the owner exists, its dependents may too: the deletion has not ended, or Quorate has written both.
            owners = {key for key in keys & present if names[key] in causes and may_own_anywhere(names[key])}
            keys |= self._find_dependents(source, list(names), owners) if owners else set()
        return keys | {container for key in keys for container in names[key].container_keys}

    def _find_dependents(self, source: RecordState, keys: Sequence[bytes], owners: set[bytes]) -> set[bytes]:
        """Look through all records of the state, and keep only the keys of what the owners have owned."""
        uids, dependents = dict[bytes, str](), dict[str, list[bytes]]()
        for first in range(0, len(keys), PAGE_KEYS):
            for key, record in source.read_records(keys[first : first + PAGE_KEYS]).items():
                stored = self.keys.open_record(key, record.value)
                uids[key] = stored["metadata"]["uid"]
                for uid in list_owner_uids(stored):
                    dependents.setdefault(uid, []).append(key)
        found, pending = set[bytes](), list(owners)
        while pending:
            found.add(key := pending.pop())
            pending += dependents.pop(uids[key], ())
        return found

    def _read_before_deletion(self, records: Records) -> Records:
        """Read records from before their mark, or before Helm's first write. The log cannot tell an encrypted one."""
        revisions = {key: each.revision - 1 for key, each in records.items() if self._is_going(key, each.value)}
        while revisions:
            with suppress(BadInput):
                earlier = self.past.read_versions(revisions)
                return earlier | self._read_before_deletion(earlier)
            del revisions[min(revisions, key=revisions.__getitem__)]  # the log does not reach back so far
        return {}

    def _is_going(self, key: bytes, value: bytes) -> bool:
        name, each = parse_object_key(key), self.keys.open_record(key, value)
        return bool(name and not name.is_namespace and (is_terminating(each) or is_uninstalling(name, each)))


def may_own_anywhere(name: ObjectKey) -> bool:
    return not name.scope and name.resource not in {DEFINITIONS, *FOLLOWING_RESOURCES}
