"""The versions of objects and keys in a change log. A write that changes only the status is no version."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum

from quorate.continuous.changes import Change, Transaction
from quorate.continuous.object_keys import parse_object_key
from quorate.kubernetes.kinds import KubeObject
from quorate.kubernetes.object_content import read_content
from quorate.kubernetes.stored_objects import decode_stored_object

MANAGER_LATE_S = 5.0  # a field manager whose time is so much older than a put has not made that put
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


@dataclass(slots=True)
class ContentTracker:
    """Remembers the content of each object that it has seen, by its hash."""

    hashes: dict[bytes, int] = field(default_factory=dict)

    def track_change(
        self, change: Change, stored: KubeObject | None, transaction: Transaction
    ) -> VersionAction | None:
        """Return what the change is; None if it is no version. Each write of an unreadable value is one."""
        before = self.hashes.pop(change.key, None)
        if change.is_deletion:
            return VersionAction.DELETED
        if stored:
            self.hashes[change.key] = hash(repr(read_content(stored)))
        if change.version == 1:
            return VersionAction.CREATED
        if not stored:
            return VersionAction.CHANGED
        if before is None:  # the version before is not in this part of the log
            is_same = {each.get("subresource") for each in list_last_managers(stored, transaction)} == {"status"}
        else:
            is_same = before == self.hashes[change.key]
        return None if is_same or stored["metadata"].get("deletionTimestamp") else VersionAction.CHANGED


def list_last_managers(stored: KubeObject, transaction: Transaction) -> list[dict[str, str]]:
    """List the field managers that may have made a put. Their times have whole seconds."""
    managers = [each for each in stored["metadata"].get("managedFields") or () if each.get("time")]
    newest = max((each["time"] for each in managers), default="")
    is_recent = newest and datetime.fromisoformat(newest).timestamp() >= transaction.not_before - MANAGER_LATE_S
    return [each for each in managers if is_recent and each["time"] == newest]


def decode_without_keys(key: bytes, value: bytes) -> KubeObject | None:
    return decode_stored_object(value) if parse_object_key(key) else None


def list_versions(
    transactions: Iterable[Transaction],
    is_wanted: Callable[[bytes], bool],
    decode: DecodeRecord = decode_without_keys,
) -> Iterator[Version]:
    tracker = ContentTracker()
    for transaction in transactions:
        for change in transaction.changes:
            if is_wanted(change.key) and (
                action := tracker.track_change(change, decode(change.key, change.value), transaction)
            ):
                yield Version(change.key, action, transaction.revision, transaction.not_after)
