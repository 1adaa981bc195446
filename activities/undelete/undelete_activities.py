"""The plan and the steps of an undelete through the API, and what the steps of all its ways share."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from temporalio import activity

from activities.engine.audited import AuditWriter
from activities.engine.services import Services
from activities.engine.step_ticket import build_ticket
from activities.undelete.admission_fence import try_probe
from activities.undelete.creation import ObjectCreation
from activities.undelete.deleted_objects import DeletedObjects
from activities.undelete.deletion_wait import find_blockers, wait_for_removal
from activities.undelete.live_objects import LiveClusters, LiveObjects
from activities.undelete.object_check import ObjectCheck
from quorate.advice import decode_advice
from quorate.backup.catalogue import Manifest, find_backup
from quorate.converge import Clock, Heartbeat, Receipt
from quorate.engine.operation import OperationRequest
from quorate.engine.plan import Plan
from quorate.engine.undeletion import ObjectName, Omission, Undeletion
from quorate.errors import Refusal
from quorate.kubernetes.api_health import find_dead_webhook
from quorate.kubernetes.recreation import Recreation
from quorate.ports import ObjectStores
from quorate.remote.command import Ticket
from quorate.runbooks.undelete import (
    WRITES_RULE,
    UndeleteStepInput,
    check_writes,
    encode_undeleted_objects,
    get_choice,
    list_undelete_gates,
    plan_undelete,
)
from quorate.undelete.comparison import (
    convert_remarks,
    is_terminating,
    list_compared_names,
)


@dataclass(frozen=True)
class UndeleteActivities:
    services: Services
    deleted: DeletedObjects
    clusters: LiveClusters
    stores: ObjectStores

    def plan(self, request: OperationRequest) -> Plan:
        """Read the objects, and plan. An API server has to answer before the sandbox is started."""
        choice = get_choice(request)
        index = self.services.read_backup_index(self.stores.at(request.store), request.store, request.cluster)
        manifest = find_backup(index.manifests, choice.snapshot, request.cluster, ())
        self.require_api_server(request)
        return self.plan_from_objects(request, manifest, self.deleted.read(request, lambda _text: None))

    def require_api_server(self, request: OperationRequest) -> None:
        """Refuse a sandbox if a webhook blocks writes. The exact way has a gate for that."""
        with self.clusters.open_cluster(request.cluster, request.settings) as live:
            if not get_choice(request).is_exact and find_dead_webhook(rejection := try_probe(live.client)):
                way_out = live.explain_rejection(request.cluster, rejection).next
                raise Refusal(f"{WRITES_RULE.id}: {check_writes(rejection)}", next=decode_advice(way_out))

    def plan_from_objects(self, request: OperationRequest, manifest: Manifest, recreation: Recreation) -> Plan:
        with self.clusters.open_cluster(request.cluster, request.settings) as live:
            undeletion, untouched, missing = live.compare(get_choice(request), recreation)
            check = ObjectCheck(request.cluster, undeletion, recreation, manifest.revision, live, live.read_objects)
            untouched = check.complete_plan(untouched, live.read_objects(list_compared_names(recreation)))
        unread = tuple(convert_remarks(recreation.unread))
        return plan_undelete(request, manifest, undeletion, untouched, list_undelete_gates(missing, unread))

    @activity.defn(name="undelete.wait", no_thread_cancel_exception=True)
    def wait_for_deletion(self, task: UndeleteStepInput) -> Receipt:
        """Wait until no object that is to be created is still terminating. Quorate removes no finalizer."""
        return run_step(self.services, lambda tick: self._wait_for_deletion(task, tick))

    @activity.defn(name="undelete.create", no_thread_cancel_exception=True)
    def create_objects(self, task: UndeleteStepInput) -> Receipt:
        ticket = build_ticket(task)
        return run_step(self.services, lambda tick: self._create_objects(task, ticket, tick))

    def _wait_for_deletion(self, task: UndeleteStepInput, tick: Heartbeat) -> dict[str, str]:
        with self.clusters.open_cluster(task.cluster, task.request.settings) as live:
            wait_until_gone(live, task.undeletion, task.patience_s, self.services.clock, tick)
        return {}

    def _create_objects(self, task: UndeleteStepInput, ticket: Ticket, tick: Heartbeat) -> dict[str, str]:
        recreation = self.deleted.read(task.request, tick)
        with self.clusters.open_cluster(task.cluster, task.request.settings) as live:
            audit = open_audit(self.services, ticket, live.url)
            is_repeated = task.is_repeated or ticket.attempt > 1
            done = ObjectCreation(task.undeletion, recreation, live, audit, tick, is_repeated).run()
            # This is no step of its own, so that the plans of open operations keep their digest.
            check = ObjectCheck(
                task.cluster, task.undeletion, recreation, task.snapshot.revision, live, live.read_objects
            )
            done = replace(done, lost=(*done.lost, *check.compare_when_settled(self.services.clock, tick)))
        self.deleted.kept.forget_operation(task.request)
        return encode_undeleted_objects(done)


def wait_until_gone(
    live: LiveObjects, undeletion: Undeletion, patience_s: float, clock: Clock, tick: Heartbeat
) -> None:
    def is_going(name: ObjectName) -> bool:
        return bool((found := live.read_object(name)) and is_terminating(found))

    def find_causes() -> tuple[Omission, ...]:
        return find_blockers(live, undeletion, Recreation(), clock.time())

    deadline = clock.monotonic() + patience_s
    for name in filter(is_going, undeletion.creates):
        wait_for_removal(name, partial(is_going, name), find_causes, deadline - clock.monotonic(), clock, tick)


def open_audit(services: Services, ticket: Ticket, place: str) -> AuditWriter:
    return AuditWriter(services.journals(ticket.operation), ticket, place, services.clock)


def run_step(services: Services, work: Callable[[Heartbeat], dict[str, str] | None]) -> Receipt:
    """Run the work of a step. It returns the facts of the receipt."""
    clock = services.clock
    started, began = clock.time(), clock.monotonic()
    facts = work(services.tick)
    return Receipt(started=started, duration_s=clock.monotonic() - began, facts=facts or {})
