"""The plan and the steps of an undelete through the API."""

from dataclasses import dataclass, replace
from functools import partial

from activities.engine.deadlines import start_deadline
from activities.engine.services import Services
from activities.engine.step_context import Facts, StepContext, define_step
from activities.undelete.admission_fence import try_probe
from activities.undelete.creation import ObjectCreation
from activities.undelete.deleted_objects import DeletedObjects
from activities.undelete.deletion_wait import find_blockers, wait_for_removal
from activities.undelete.live_objects import LiveClusters, LiveObjects
from activities.undelete.object_check import ObjectCheck
from quorate.advice import decode_advice
from quorate.backup.catalogue import Manifest, find_backup
from quorate.converge import Clock, Heartbeat
from quorate.engine.operation import OperationRequest
from quorate.engine.plan import Plan
from quorate.engine.undeletion import ObjectName, Omission, Undeletion
from quorate.errors import Refusal
from quorate.kubernetes.api_health import find_dead_webhook
from quorate.kubernetes.recreation import Recreation
from quorate.ports import ObjectStores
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

    @define_step("undelete.wait")
    def wait_for_deletion(self, step: StepContext[UndeleteStepInput]) -> None:
        """Wait until no object that is to be created is still terminating. Quorate removes no finalizer."""
        task = step.task
        with self.clusters.open_cluster(task.cluster, task.request.settings) as live:
            wait_until_gone(live, task.undeletion, task.patience_s, step.clock, step.tick)

    @define_step("undelete.create")
    def create_objects(self, step: StepContext[UndeleteStepInput]) -> Facts:
        task = step.task
        recreation = self.deleted.read(task.request, step.tick)
        with self.clusters.open_cluster(task.cluster, task.request.settings) as live:
            audit = self.services.open_audit(step.ticket, live.url)
            is_repeated = task.is_repeated or step.ticket.attempt > 1
            done = ObjectCreation(task.undeletion, recreation, live, audit, step.tick, is_repeated).run()
            # This is no step of its own, so that the plans of open operations keep their digest.
            check = ObjectCheck(
                task.cluster, task.undeletion, recreation, task.snapshot.revision, live, live.read_objects
            )
            done = replace(done, lost=(*done.lost, *check.compare_when_settled(step.clock, step.tick)))
        self.deleted.kept.forget_operation(task.request)
        return encode_undeleted_objects(done)


def wait_until_gone(
    live: LiveObjects, undeletion: Undeletion, patience_s: float, clock: Clock, tick: Heartbeat
) -> None:
    def is_going(name: ObjectName) -> bool:
        return bool((found := live.read_object(name)) and is_terminating(found))

    def find_causes() -> tuple[Omission, ...]:
        return find_blockers(live, undeletion, Recreation(), clock.time())

    deadline = start_deadline(clock, patience_s)
    for name in filter(is_going, undeletion.creates):
        wait_for_removal(name, partial(is_going, name), find_causes, deadline.left_s, clock, tick)
