"""Compare the cluster with the former state: once for the plan, and again when the controllers have settled."""

import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace

from activities.undelete.deletion_wait import find_blockers
from activities.undelete.live_objects import LiveObjects
from quorate.converge import Clock, Heartbeat
from quorate.engine.undeletion import ObjectName, Omission, Undeletion, Untouched
from quorate.errors import Forbidden, Refusal
from quorate.kubernetes.kinds import KubeObject
from quorate.kubernetes.recreation import Recreation
from quorate.kubernetes.stored_objects import PROTOBUF_MARK
from quorate.undelete.comparison import LiveState, is_terminating, list_compared_names, name_object, select_lasting
from quorate.undelete.differences import StateComparison

QUIET_S = 2.0  # the controllers have settled if the comparison gives the same result after this time
SETTLE_S = 60.0  # the longest wait for what they still have to create or to bind
POLL_S = 1.0


class ObjectCheck:
    """`read_objects` reads the cluster in the form that the former objects have: through the API, or from etcd."""

    def __init__(
        self,
        cluster: str,
        undeletion: Undeletion,
        recreation: Recreation,
        backup_revision: int,
        live: LiveObjects,
        read_objects: Callable[[Iterable[ObjectName]], LiveState],
    ) -> None:
        self.comparison = StateComparison(cluster, undeletion, recreation, backup_revision, self._name_fields)
        self.recreation, self.live, self.read_objects = recreation, live, read_objects

    def complete_plan(self, untouched: Untouched, present: LiveState, *, is_going: bool = False) -> Untouched:
        """Add what exists again with other content, what is withheld, the effects, and what the deletion waits for.

        `is_going` says that objects are still being deleted which `present` leaves out.
        """
        comparison = self.comparison
        others = {name: each for name, each in select_lasting(present).items() if name not in comparison.created}
        lost = (*untouched.lost, *comparison.list_different(others), *comparison.list_withheld(others))
        lost, blockers = (*lost, *comparison.list_overdue_jobs(time.time())), tuple[Omission, ...]()
        if is_going or any(map(is_terminating, present.values())):
            blockers = find_blockers(self.live, comparison.undeletion, self.recreation, time.time())
        effects = comparison.list_effects({each.subject for each in blockers}, time.time())
        return replace(untouched, lost=lost, effects=tuple(effects), blockers=blockers)

    def compare_when_settled(self, clock: Clock, tick: Heartbeat) -> tuple[Omission, ...]:
        comparison, names = self.comparison, list_compared_names(self.recreation)
        last: tuple[Omission, ...] | None = None
        began = changed = clock.monotonic()
        while True:
            now, present = clock.monotonic(), select_lasting(self.read_objects(names))
            awaited, other_versions = self._compare_awaited()
            pending = (*comparison.list_unbound(present), *awaited)
            found = (
                *comparison.list_missing(present, clock.time()),
                *other_versions,
                *comparison.list_different(present),
                *pending,
            )
            if found != last:
                last, changed = found, now
            if now - began >= SETTLE_S or (not pending and now - changed >= QUIET_S):
                return found
            tick(f"waiting for {pending[0].subject if pending else 'the controllers to settle'}")
            clock.sleep(POLL_S)

    def _compare_awaited(self) -> tuple[Iterable[Omission], Iterable[Omission]]:
        """Return what controllers have not created again, and the pods that run another version."""
        awaited = (name_object(each.former) for each in self.recreation.awaited)
        try:
            listed = self.live.list_metadata((*awaited, *self.comparison.former_pods))
        except Forbidden as error:
            return (Omission("what controllers create", f"it is unknown whether it is back: {error}"),), ()
        lasting = {name: each for name, each in listed.items() if not is_terminating(each)}
        return self.comparison.list_not_recreated(lasting), self.comparison.list_other_versions(lasting)

    def _name_fields(self, former: KubeObject, present: KubeObject) -> list[str]:
        with suppress(Refusal, Forbidden):
            if PROTOBUF_MARK in former and PROTOBUF_MARK in present:
                return [each.path for each in self.live.try_replacement(former, present)]
        return []
