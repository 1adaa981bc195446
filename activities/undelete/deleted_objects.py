"""Read the objects of an undelete in the sandbox, and keep them in memory from its plan to its last step."""

import threading
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from secrets import randbits
from typing import Any

from activities.drill.sandbox_session import SandboxSession
from activities.undelete.handover import ObjectHandover
from activities.undelete.served_objects import read_served_objects
from quorate.converge import Heartbeat
from quorate.engine.operation import OperationRequest, allow_sudo_log
from quorate.engine.undeletion import FormerState, UndeleteChoice
from quorate.inventory.models import Inventory
from quorate.kubernetes.recreation import Recreation
from quorate.operation_ids import format_operation_id
from quorate.runbooks.prove import build_reading_request
from quorate.runbooks.undelete import get_choice
from quorate.undelete.comparison import name_object
from quorate.undelete.selection import merge_recreations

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
