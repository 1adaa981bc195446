"""Read the former records that an exact undelete may reach. The other keys of the state are not kept."""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from activities.undelete.deleted_records import REGISTRY
from activities.undelete.former_records import FormerRecords, Records, RecordState, SelectedRecords
from quorate.continuous.burst_collector import FOLLOWING_RESOURCES
from quorate.continuous.object_keys import DEFINITIONS, ObjectKey, format_object_key, parse_object_key
from quorate.engine.undeletion import FormerState, UndeleteChoice
from quorate.errors import BadInput
from quorate.etcd.heartbeats import is_heartbeat_key
from quorate.undelete.comparison import is_terminating, list_owner_uids
from quorate.undelete.record_keys import RecordKeys
from quorate.undelete.selection import is_uninstalling, list_deleted_objects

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
