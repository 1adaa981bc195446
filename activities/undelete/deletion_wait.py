"""Wait for the end of a deletion, and say what it waits for."""

from collections.abc import Callable, Iterator
from contextlib import suppress

from activities.undelete.live_objects import LiveObjects
from quorate.advice import Advice, decode_advice
from quorate.converge import Clock, Heartbeat
from quorate.engine.undeletion import ObjectName, Omission, Undeletion
from quorate.errors import DidNotConverge, Forbidden, Refusal
from quorate.kubernetes.recreation import Recreation, list_foreign_finalizers
from quorate.undelete.comparison import LiveState, name_object
from quorate.undelete.stuck_deletions import (
    STUCK_S,
    is_overdue,
    list_blockers,
    list_dead_api_services,
    list_true_conditions,
)

POLL_S = 0.5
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
        clock.sleep(POLL_S)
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
