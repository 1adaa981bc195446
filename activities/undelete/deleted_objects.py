"""Read the objects of an undelete in the sandbox, and keep them in memory from its plan to its last step."""

import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from secrets import randbits
from typing import Any

from activities.drill.sandbox_objects import (
    DEFINITION,
    NAMESPACES,
    OK,
    NamespaceObjects,
    iterate_items,
    parse_answer,
    read_objects,
)
from activities.drill.sandbox_session import SandboxSession, ServedBackup
from activities.undelete.handover import ObjectHandover
from quorate.common.converge import Heartbeat
from quorate.common.errors import CommandFailed
from quorate.common.operation_ids import format_operation_id
from quorate.continuous.object_keys import ObjectKey
from quorate.drill.prove import build_reading_request
from quorate.engine.operation import OperationRequest, allow_sudo_log
from quorate.engine.undeletion import FormerState, UndeleteChoice
from quorate.inventory.models import Inventory
from quorate.kubernetes.kinds import KubeObject, ObjectKind, ObjectSelector
from quorate.kubernetes.recreation import Recreation
from quorate.kubernetes.skipped_objects import ObjectRemark
from quorate.undelete.comparison import name_object
from quorate.undelete.runbook import get_choice
from quorate.undelete.selection import (
    build_recreation,
    list_cluster_kinds,
    list_deleted_objects,
    merge_recreations,
    parse_stored_kind,
    select_cluster_kinds,
    select_objects,
)

KEPT_S = 900.0  # after a longer wait for an approval, the objects are read again


@dataclass(frozen=True)
class KeptReadings[T]:
    """Keeps in memory what each open operation has read."""

    values: dict[tuple[str, UndeleteChoice], T] = field(default_factory=dict, repr=False)
    timers: dict[tuple[str, UndeleteChoice], threading.Timer] = field(default_factory=dict, repr=False)

    def read(self, request: OperationRequest, read_anew: Callable[[], T]) -> T:
        key = (request.operation, get_choice(request))
        if (value := self.values.get(key)) is None:
            value = self.values[key] = read_anew()
            timer = self.timers[key] = threading.Timer(KEPT_S, self.forget_operation, (request,))
            timer.daemon = True
            timer.start()
        return value

    def forget_operation(self, request: OperationRequest) -> None:
        """Drop what the operation has read from any source, and end the threads that would do so later."""
        for key in [each for each in self.values.copy() if each[0] == request.operation]:
            self.values.pop(key, None)
            if timer := self.timers.pop(key, None):
                timer.cancel()


@dataclass(frozen=True)
class DeletedObjects:
    """The objects of each open operation. The sandbox starts only if the command has not handed them over."""

    get_inventory: Callable[[], Inventory]
    open_session: Callable[[Heartbeat], SandboxSession]
    record_outcome: Callable[[str, str, dict[str, Any]], AbstractContextManager[None]]
    handover: ObjectHandover
    kept: KeptReadings[Recreation] = field(default_factory=KeptReadings)

    def read(self, request: OperationRequest, tick: Heartbeat) -> Recreation:
        return self.kept.read(
            request,
            lambda: (
                self.handover.take_content(request).recreation
                or self.read_in_session(self.open_session(tick), request)
            ),
        )

    def read_in_session(self, session: SandboxSession, request: OperationRequest) -> Recreation:
        return merge_recreations(
            [self._read_state(session, request, each) for each in get_choice(request).list_states()]
        )

    def _read_state(self, session: SandboxSession, request: OperationRequest, state: FormerState) -> Recreation:
        """Read as an operation of its own: a sandbox takes no command of an operation that has released it."""
        choice, operation = (
            get_choice(request),
            format_operation_id("browse", time.time_ns() // 1_000_000, randbits(80)),
        )
        fields = {"cluster": request.cluster, "snapshot": state.snapshot, "exit": 0, "undelete": request.operation}
        inventory = self.get_inventory()
        if request.allows_sudo_log:
            allowed = {request.cluster: allow_sudo_log(inventory.cluster(request.cluster))}
            inventory = inventory.model_copy(update={"clusters": {**inventory.clusters, **allowed}})
        reading = build_reading_request(
            inventory,
            request.cluster,
            operation,
            request.actor,
            store=request.store,
            on_member=choice.on_member,
        )
        with (
            self.record_outcome(operation, "browsed", fields),
            session.served(replace(reading, snapshot=state.snapshot, moment=state.moment)) as backup,
            session.track_step("read"),
        ):
            recreation = read_served_objects(backup, choice.namespace, state)
            names = (name_object(each.manifest) for each in recreation.objects if each.is_secret)
            if secrets := [f"secret/{each.namespace}/{each.name}" for each in names]:
                backup.record("memory", ("read", *secrets), lambda: len(secrets))
        return recreation


# Read the objects of an undelete through the API server in the sandbox, from all namespaces that it reaches.


@dataclass
class ServedObjects:
    """The objects that are read so far."""

    backup: ServedBackup
    objects: dict[ObjectKey, KubeObject] = field(default_factory=dict)
    volumes: dict[str, KubeObject] = field(default_factory=dict)
    unread: dict[str, ObjectRemark] = field(default_factory=dict)  # by resource
    elsewhere: tuple[ObjectRemark, ...] = ()

    def add_kind(self, kind: ObjectKind) -> None:
        try:
            objects, remarks = read_objects(self.backup, kind, format_list_path(kind))
            self._add_objects(kind, objects)
            self.unread |= {self.name_resource(kind): each for each in remarks}
        except CommandFailed as error:
            self.unread[self.name_resource(kind)] = ObjectRemark(kind.name, "", str(error))

    def add_namespace(self, name: str) -> None:
        contents, _ = NamespaceObjects(self.backup).read(name, ())
        assert contents.namespace
        self.objects[ObjectKey("namespaces", "", name)] = contents.namespace
        self.volumes |= contents.volumes
        self.elsewhere = contents.elsewhere
        for kind in contents.kinds:
            self._add_objects(kind, list(filter(ObjectSelector(kind).has, contents.objects)))
            self.unread |= {self.name_resource(kind): each for each in contents.unread if each.kind == kind.name}

    def name_resource(self, kind: ObjectKind) -> str:
        custom = f"{kind.plural}.{kind.group}"
        return custom if ObjectKey(DEFINITION.plural, "", custom) in self.objects else kind.plural

    def _add_objects(self, kind: ObjectKind, objects: Iterable[KubeObject]) -> None:
        for each in objects:
            metadata = each["metadata"]
            self.objects[ObjectKey(self.name_resource(kind), metadata.get("namespace", ""), metadata["name"])] = each


def read_served_objects(backup: ServedBackup, namespace: str, state: FormerState) -> Recreation:
    """Read what the undelete is about, with all that it owned. BadInput if the backup lacks what is named."""
    served, deleted = ServedObjects(backup), list_deleted_objects(state)
    served.add_kind(DEFINITION)
    reached = {key.scope for key in deleted}
    if not namespace or "" in reached:
        reached |= add_cluster_objects(served, () if namespace else state.selectors, deleted)
    for name in sorted(filter(None, reached | {namespace})):
        if name == namespace or backup.get(f"{NAMESPACES}/{name}").status == OK:
            served.add_namespace(name)
    selection = select_objects(served.objects, namespace, state)
    unread = tuple(each for resource, each in served.unread.items() if selection.may_reach(resource))
    recreation = build_recreation(served.objects, selection, served.volumes, unread=unread, is_exact=False)
    return replace(
        recreation, left_out=(*recreation.left_out, *(served.elsewhere if selection.has_namespace else ()))
    )


def add_cluster_objects(served: ServedObjects, selectors: tuple[str, ...], deleted: set[ObjectKey]) -> set[str]:
    """Read the wanted kinds that have no namespace. Return the namespaces in which their objects may own others."""
    kinds, resources = tuple(discover_kinds(served.backup)), {key.resource for key in deleted if not key.scope}
    named_kinds = tuple(select_cluster_kinds(selectors, kinds))
    for kind in {each.kind for each in named_kinds} | {
        each for each in kinds if served.name_resource(each) in resources
    }:
        served.add_kind(kind)
    wanted = {
        key for key, each in served.objects.items() if key in deleted or any(one.has(each) for one in named_kinds)
    }
    defined = {key.name: served.objects[key] for key in wanted if key.resource == DEFINITION.plural}
    for kind in filter(None, map(parse_stored_kind, defined.values())):
        served.add_kind(kind)
    wanted |= {key for key in served.objects if key.resource in defined}
    if not deleted and any(key.is_custom and not key.namespace for key in wanted):
        return {each["metadata"]["name"] for each in iterate_items(served.backup, NAMESPACES)}
    return {key.scope for key in wanted}


def discover_kinds(backup: ServedBackup) -> Iterator[ObjectKind]:
    groups = parse_answer(backup.get("/apis"))["groups"]
    for path in ("/api/v1", *(f"/apis/{each['preferredVersion']['groupVersion']}" for each in groups)):
        if (answer := backup.get(path)).status == OK:  # another API server serves the other groups
            yield from list_cluster_kinds(parse_answer(answer))


def format_list_path(kind: ObjectKind) -> str:
    """Return the path of all objects of a kind, in all namespaces if it has any."""
    return f"/{'apis' if kind.group else 'api'}/{kind.api_version}/{kind.plural}"
