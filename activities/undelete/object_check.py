"""Compare the cluster with the former state: once for the plan, and again when the controllers have settled."""

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace

from activities.undelete.live_objects import LiveObjects
from quorate.common.advice import Advice, decode_advice
from quorate.common.converge import Clock, Heartbeat
from quorate.common.errors import DidNotConverge, Forbidden, Refusal
from quorate.engine.undeletion import ObjectName, Omission, Undeletion, Untouched
from quorate.kubernetes.kinds import KubeObject
from quorate.kubernetes.recreation import Recreation, list_foreign_finalizers
from quorate.kubernetes.stored_objects import PROTOBUF_MARK
from quorate.undelete.comparison import LiveState, is_terminating, list_compared_names, name_object, select_lasting
from quorate.undelete.differences import StateComparison
from quorate.undelete.obstacles import (
    STUCK_S,
    is_overdue,
    list_blockers,
    list_dead_api_services,
    list_true_conditions,
)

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


# Wait for the end of a deletion, and say what it waits for.

DELETION_POLL_S = 0.5
API_SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"


def wait_for_removal(
    name: ObjectName,
    is_going: Callable[[], bool],
    find_causes: Callable[[], tuple[Omission, ...]],
    patience_s: float,
    clock: Clock,
    tick: Heartbeat,
) -> None:
    """Wait for at least one poll, and then until the object is gone."""
    began = looked_at = clock.monotonic()
    cause: Omission | None = None
    while True:
        if clock.monotonic() - looked_at > STUCK_S:
            cause, looked_at = next(iter(find_causes()), None), clock.monotonic()
        if clock.monotonic() - began > patience_s:
            raise explain_stuck_deletion(name, cause)
        tick(f"waiting for {cause.describe_with_command()}" if cause else f"{name} is terminating")
        clock.sleep(DELETION_POLL_S)
        if not is_going():
            return


def explain_stuck_deletion(name: ObjectName, cause: Omission | None) -> DidNotConverge:
    message = f"{name} is still terminating, and nothing was created"
    if cause:
        return DidNotConverge(f"{message}. It waits for {cause} the next command", next=decode_advice(cause.next))
    advice = Advice("kubectl describe", name.arguments, "shows what the deletion waits for")
    return DidNotConverge(message, next=advice)


def find_blockers(
    live: LiveObjects, undeletion: Undeletion, recreation: Recreation, now: float
) -> tuple[Omission, ...]:
    """Look at the kinds of the undelete, and at the pods in the namespaces that come back."""
    pods = (ObjectName("v1", "Pod", name.name, "") for name in undeletion.creates if name.kind == "Namespace")
    names = {*undeletion.creates, *(name_object(each.former) for each in recreation.awaited)}
    namespaces = {name.name for name in undeletion.creates if name.kind == "Namespace"}
    try:
        listed = live.list_metadata((*names, *pods))
    except Forbidden:
        return ()
    own = {name: each for name, each in sorted(listed.items()) if name in names or name.namespace in namespaces}
    overdue = {name: each for name, each in own.items() if is_overdue(each, now)}
    causes = {each.next: each for each in list_outer_causes(live, overdue) if each.next}
    return (*causes.values(), *list_blockers(own, undeletion.namespace, now))


def list_outer_causes(live: LiveObjects, overdue: LiveState) -> Iterator[Omission]:
    """List the webhooks and the APIs that keep a deletion from ending. Their pods may have gone with it."""
    with suppress(Forbidden):
        for name in {each.kind: each for each in overdue if list_foreign_finalizers(overdue[each])}.values():
            try:
                live.client.patch_object(live.format_path(name), {"metadata": {"finalizers": None}}, dry_run=True)
            except Refusal as error:
                yield live.explain_rejection(str(name), f"{error}; run")
        for name in (each for each in overdue if each.kind == "Namespace"):
            conditions = list_true_conditions(live.read_object(name) or {})
            yield live.explain_rejection(str(name), f"{conditions.get('NamespaceDeletionContentFailure')}; run")
            if "NamespaceDeletionDiscoveryFailure" in conditions:
                yield from list_dead_api_services((live.client.read_object(API_SERVICES) or {}).get("items", ()))
