"""The versions of objects and keys in a change log. A write that changes only the status is no version."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from enum import StrEnum

from quorate.continuous.authors import (
    UNKNOWN_AUTHOR,
    Author,
    RecordChange,
    RecordTrace,
    find_author,
    list_last_managers,
    trace_record,
)
from quorate.continuous.changes import Change, Transaction
from quorate.continuous.object_keys import ObjectKey, parse_object_key
from quorate.kubernetes.kinds import KubeObject
from quorate.kubernetes.stored_objects import decode_stored_object

DecodeRecord = Callable[[bytes, bytes], KubeObject | None]  # from the key and the value


class VersionAction(StrEnum):
    CREATED = "created"
    CHANGED = "changed"
    DELETED = "deleted"


@dataclass(frozen=True, slots=True)
class Version:
    key: bytes
    action: VersionAction
    revision: int
    at: float
    author: Author = UNKNOWN_AUTHOR
    fields: tuple[str, ...] = ()  # that are known to have changed


@dataclass(slots=True)
class RecordTracker:
    """Remembers a trace of each object that it has seen."""

    traces: dict[bytes, RecordTrace] = field(default_factory=dict)
    deleted: set[bytes] = field(default_factory=set)

    def track_change(
        self, change: Change, key: ObjectKey | None, stored: KubeObject | None, transaction: Transaction
    ) -> RecordChange:
        before, after = self.traces.pop(change.key, None), trace_record(stored) if stored else None
        if after:
            self.traces[change.key] = after
        if key and change.is_deletion:
            self.deleted.add(change.key)
        return RecordChange(change, transaction, key, stored, before, after, was_deleted=change.key in self.deleted)


def find_version(record: RecordChange) -> Version | None:
    """Return the version that a change makes. Each write of an unreadable value makes one."""
    change, transaction = record.change, record.transaction
    if change.is_deletion:
        action = VersionAction.DELETED
    elif change.version == 1:
        action = VersionAction.CREATED
    elif has_new_content(record):
        action = VersionAction.CHANGED
    else:
        return None
    fields = record.before.list_changed_fields(record.after) if record.before and record.after else ()
    return Version(change.key, action, transaction.revision, transaction.not_after, find_author(record), fields)


def has_new_content(record: RecordChange) -> bool:
    if not (record.stored and record.after):
        return True
    if record.stored["metadata"].get("deletionTimestamp"):
        return False
    if record.before:
        return not record.before.has_same_content(record.after)
    # The version before is not in this part of the log.
    return {each.get("subresource") for each in list_last_managers(record.stored, record.transaction)} != {"status"}


def decode_without_keys(key: bytes, value: bytes) -> KubeObject | None:
    return decode_stored_object(value) if parse_object_key(key) else None


def list_versions(
    transactions: Iterable[Transaction],
    is_wanted: Callable[[bytes], bool],
    decode: DecodeRecord = decode_without_keys,
) -> Iterator[Version]:
    tracker = RecordTracker()
    for transaction in transactions:
        for change in (each for each in transaction.changes if is_wanted(each.key)):
            key, stored = parse_object_key(change.key), decode(change.key, change.value)
            if version := find_version(tracker.track_change(change, key, stored, transaction)):
                yield version
