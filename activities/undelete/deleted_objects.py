"""Read the objects of an undelete in the sandbox, and keep them in memory from its plan to its last step."""

import threading
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from secrets import randbits
from typing import Any

from activities.drill.sandbox_objects import NamespaceObjects
from activities.drill.sandbox_session import SandboxSession
from activities.undelete.cluster_scoped import read_cluster_objects
from activities.undelete.handover import ObjectHandover
from quorate.converge import Heartbeat
from quorate.engine.operation import OperationRequest
from quorate.engine.undeletion import UndeleteChoice
from quorate.errors import BadInput
from quorate.inventory.models import Inventory
from quorate.kubernetes.recreation import Recreation, plan_recreation
from quorate.operation_ids import format_operation_id
from quorate.runbooks.prove import build_reading_request
from quorate.runbooks.undelete import get_choice

KEPT_S = 900.0  # after a longer wait for an approval, the objects are read again


@dataclass(frozen=True)
class DeletedObjects:
    """The objects of each open operation. The sandbox starts only if the command has not handed them over."""

    get_inventory: Callable[[], Inventory]
    open_session: Callable[[Heartbeat], SandboxSession]
    record_outcome: Callable[[str, str, dict[str, Any]], AbstractContextManager[None]]
    handover: ObjectHandover
    kept: dict[tuple[str, UndeleteChoice], Recreation] = field(default_factory=dict, repr=False)

    def read(self, request: OperationRequest, tick: Heartbeat) -> Recreation:
        key = (request.operation, get_choice(request))
        if (recreation := self.kept.get(key)) is None:
            recreation = self.handover.take_objects(request) or self.read_in_session(self.open_session(tick), request)
            self.kept[key] = recreation
            timer = threading.Timer(KEPT_S, self.forget, (request,))
            timer.daemon = True
            timer.start()
        return recreation

    def read_in_session(self, session: SandboxSession, request: OperationRequest) -> Recreation:
        """Read as an operation of its own: a sandbox takes no command of an operation that has released it."""
        operation = format_operation_id("browse", time.time_ns() // 1_000_000, randbits(80))
        fields = {"cluster": request.cluster, "snapshot": get_choice(request).snapshot, "exit": 0}
        with self.record_outcome(operation, "browsed", {**fields, "undelete": request.operation}):
            return read_recreation(session, self.get_inventory(), replace(request, operation=operation))

    def forget(self, request: OperationRequest) -> None:
        self.kept.pop((request.operation, get_choice(request)), None)


def read_recreation(session: SandboxSession, inventory: Inventory, request: OperationRequest) -> Recreation:
    """Serve the chosen state and read its objects. BadInput if it does not have them."""
    choice = get_choice(request)
    reading = build_reading_request(
        inventory, request.cluster, request.operation, request.actor, store=request.store, on_member=choice.on_member
    )
    with (
        session.served(replace(reading, snapshot=choice.snapshot, moment=choice.moment)) as backup,
        session.track_step("read"),
    ):
        if choice.namespace:
            contents, wanted = NamespaceObjects(backup).read(choice.namespace, choice.selectors)
        else:
            contents, wanted = read_cluster_objects(backup, choice.selectors)
        recreation = plan_recreation(contents, wanted)
        if secrets := [f"secret/{choice.namespace}/{name}" for name in recreation.secrets]:
            backup.record("memory", ("read", *secrets), lambda: len(secrets))
    if not (recreation.objects or recreation.unread):
        raise BadInput(f"this backup has no {', '.join(choice.selectors)} that has to be created again")
    return recreation
