"""Tell a person's action from a controller's, by the record alone. What is unknown counts as a person's action.

An apply by Helm or by a GitOps tool is a person's action too. Any client can choose its field manager, so the answer
only orders and hides entries; it proves nothing.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Any

from quorate.continuous.changes import Change, Transaction
from quorate.continuous.object_keys import ObjectKey
from quorate.kubernetes.kinds import RESOURCE_NAMES, KubeObject, get_controller, get_labels
from quorate.kubernetes.object_cleanup import QUORATE_MANAGERS, USER_MANAGERS, list_field_managers
from quorate.kubernetes.object_content import (
    REPLICAS,
    SYSTEM_MANAGERS,
    get_field,
    is_autoscaler,
    list_autoscaled_paths,
    read_content,
    replace_field,
)
from quorate.kubernetes.stored_objects import list_images

MANAGER_LATE_S = 5.0  # a field manager whose time is so much older than a put has not made that put
AUTOMATIC_LABEL = "kube-aggregator.kubernetes.io/automanaged"
AUTOMATIC_OBJECTS = frozenset({"configmaps/kube-root-ca.crt", "serviceaccounts/default"})
ALLOCATIONS = RESOURCE_NAMES["ranges"]
PASSING_RESOURCES = frozenset({"certificatesigningrequests", "csinodes", "csistoragecapacities", "jobs", "pods"})
PASSING_OWNER_KINDS = frozenset({"Job", "Pod"})
ManagerEntry = Mapping[str, Any]  # of `managedFields`


class AuthorKind(StrEnum):
    """The order is that of their interest to a reader."""

    PERSON = "person"
    QUORATE = "quorate"
    CONTROLLER = "controller"


@dataclass(frozen=True, slots=True)
class Author:
    kind: AuthorKind = AuthorKind.PERSON
    manager: str = ""  # "" if it is unknown, as for every deletion


UNKNOWN_AUTHOR, UNNAMED_CONTROLLER = Author(), Author(AuthorKind.CONTROLLER)


@dataclass(frozen=True, slots=True)
class RecordTrace:
    """What is remembered of a record until its next change. A log may have a million, so it has mostly hashes."""

    content_hash: int  # without the replicas
    replicas_hash: int
    images_hash: int
    manager_hashes: tuple[int, ...]
    has_owner: bool
    is_passing: bool  # it belongs to Pods or Jobs, or Kubernetes keeps it for itself

    def has_same_content(self, other: RecordTrace) -> bool:
        return (self.content_hash, self.replicas_hash) == (other.content_hash, other.replicas_hash)

    def list_changed_fields(self, other: RecordTrace) -> tuple[str, ...]:
        """Name the two fields that people change most often. Others may differ too."""
        is_changed = {
            "image": self.images_hash != other.images_hash,
            "replicas": self.replicas_hash != other.replicas_hash,
        }
        return tuple(filter(is_changed.get, is_changed))


@dataclass(frozen=True, slots=True)
class RecordChange:
    """A change of one key, with what the log tells about its record."""

    change: Change
    transaction: Transaction
    key: ObjectKey | None = None  # None if the key is not Kubernetes'
    stored: KubeObject | None = None  # None if it is deleted or encrypted
    before: RecordTrace | None = None
    after: RecordTrace | None = None
    was_deleted: bool = False  # earlier in this part of the log


def trace_record(stored: KubeObject) -> RecordTrace:
    content, paths = read_content(stored), dict.fromkeys((REPLICAS, *list_autoscaled_paths(stored)))
    replicas = [get_field(content, path) for path in paths]
    for path in paths:
        content = replace_field(content, path, None)
    owner_kinds = {each.get("kind") for each in stored["metadata"].get("ownerReferences") or ()}
    is_erased_volume = stored["kind"] == "PersistentVolume" and (
        get_field(stored, ("status", "phase")),
        get_field(stored, ("spec", "persistentVolumeReclaimPolicy")),
    ) == ("Released", "Delete")
    return RecordTrace(
        content_hash=hash(repr(content)),
        replicas_hash=hash(repr(replicas)),
        images_hash=hash(list_images(stored)),
        manager_hashes=tuple(hash(repr(each)) for each in list_field_managers(stored)),
        has_owner=bool(owner_kinds),
        is_passing=bool(owner_kinds and owner_kinds <= PASSING_OWNER_KINDS)
        or AUTOMATIC_LABEL in get_labels(stored)
        or is_erased_volume,
    )


def find_author(record: RecordChange) -> Author:
    """Decide who has made a change. `changes`, the timeline, `undelete` and `revert` all ask this function."""
    change, key, stored = record.change, record.key, record.stored
    if key is None:
        return UNNAMED_CONTROLLER if change.lease else UNKNOWN_AUTHOR
    if change.is_deletion or (stored and stored["metadata"].get("deletionTimestamp")):
        return UNNAMED_CONTROLLER if is_routine_deletion(key, record.after or record.before) else UNKNOWN_AUTHOR
    if change.version == 1 and is_written_back(record):
        return Author(AuthorKind.QUORATE)
    if key.resource == ALLOCATIONS or (change.version == 1 and str(key) in AUTOMATIC_OBJECTS):
        return UNNAMED_CONTROLLER
    if stored and (authors := [judge_manager(each, stored) for each in list_writers(record, stored)]):
        # Several managers may have written in the same second. If the record before is known, each has changed
        # something, so a person among them counts. If not, a controller may only have answered the person.
        choose = min if record.before or change.version == 1 else max
        return choose(authors, key=lambda each: list(AuthorKind).index(each.kind))
    is_orphan = stored and stored["kind"] == "ReplicaSet" and "pod-template-hash" in get_labels(stored)
    return (
        UNNAMED_CONTROLLER
        if is_orphan or is_derived(key, has_owner=not record.after or record.after.has_owner)
        else UNKNOWN_AUTHOR
    )


def is_routine_deletion(key: ObjectKey, trace: RecordTrace | None) -> bool:
    is_passing = key.resource in PASSING_RESOURCES or bool(trace and trace.is_passing)
    return is_passing or is_derived(key, has_owner=not trace or trace.has_owner)


def is_derived(key: ObjectKey, *, has_owner: bool) -> bool:
    """Tell whether a controller makes the object. People make Pods and ReplicaSets too, which then have no owner."""
    return key.is_derived and (has_owner or key.resource not in {"pods", "replicasets"})


def is_written_back(record: RecordChange) -> bool:
    """Tell whether an exact undelete has put the record. An API server puts one at a time, with a new manager."""
    if len(record.transaction.changes) > 1:
        return True
    stored = record.stored
    has_managers = stored and any(each.get("time") for each in list_field_managers(stored))
    return bool(record.was_deleted and stored and has_managers and not list_last_managers(stored, record.transaction))


def list_writers(record: RecordChange, stored: KubeObject) -> list[ManagerEntry]:
    """List the field managers that may have made a put. An entry of the subresource `scale` has no time."""
    entries, before = list_field_managers(stored), record.before
    last = [each for each in list_last_managers(stored, record.transaction) if each.get("subresource") != "status"]
    if before is None:
        return last
    autoscalers = list(filter(is_autoscaler, entries))
    if autoscalers and record.after and record.after.content_hash == before.content_hash:
        return list(autoscalers)
    changed = [each for each in entries if hash(repr(each)) not in before.manager_hashes]
    scaling: list[ManagerEntry] = [each for each in changed if each.get("subresource") == "scale"]
    return scaling or [each for each in last if each in changed] or last


def judge_manager(entry: ManagerEntry, stored: KubeObject) -> Author:
    name = str(entry.get("manager", ""))
    if name in QUORATE_MANAGERS:
        return Author(AuthorKind.QUORATE, name)
    if name in USER_MANAGERS or name.startswith("kubectl"):
        return Author(AuthorKind.PERSON, name)
    # The name of an operator is unknown, but only an operator sets the owner that controls an object.
    is_owner = get_controller(stored) and get_field(entry, ("fieldsV1", "f:metadata", "f:ownerReferences"))
    is_controller = is_owner or name in SYSTEM_MANAGERS or is_autoscaler(entry)
    return Author(AuthorKind.CONTROLLER if is_controller else AuthorKind.PERSON, name)


def list_last_managers(stored: KubeObject, transaction: Transaction) -> list[ManagerEntry]:
    """List the field managers with the newest time, if that is recent. Their times have whole seconds."""
    managers = [each for each in stored["metadata"].get("managedFields") or () if each.get("time")]
    newest = max((each["time"] for each in managers), default="")
    is_recent = newest and datetime.fromisoformat(newest).timestamp() >= transaction.not_before - MANAGER_LATE_S
    return [each for each in managers if is_recent and each["time"] == newest]
