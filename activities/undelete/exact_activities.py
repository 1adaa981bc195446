"""The plan and the steps of an exact undelete."""

from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import partial

from temporalio import activity

from activities.cluster.queries import ask_all
from activities.engine.services import Services
from activities.engine.step_ticket import build_ticket
from activities.streams.pipeline import run_both
from activities.undelete.control_plane import (
    LEASE_RIGHTS,
    ControlNodes,
    ControlPlanes,
    free_leader_lease,
    require_no_leader,
    wait_for_garbage_collector,
)
from activities.undelete.deleted_objects import KeptReadings
from activities.undelete.deleted_records import SYSTEM_NAMESPACE_KEY, DeletedRecords, read_deleted_records
from activities.undelete.former_records import FormerRecords, RecordSources
from activities.undelete.live_objects import LiveClusters, LiveObjects
from activities.undelete.object_check import ObjectCheck
from activities.undelete.record_write import RecordWrite
from activities.undelete.undelete_activities import build_stuck_error, open_audit, run_step
from quorate.converge import Heartbeat, Receipt
from quorate.engine.operation import OperationRequest
from quorate.engine.plan import Gate, Plan
from quorate.engine.undeletion import Omission, UndeletedObjects, Undeletion, Untouched
from quorate.errors import Failed, NoAnswer, Unreachable
from quorate.kubernetes.recreation import Recreation
from quorate.node.controllers.controller_pause import PAUSE_S, find_controller_manager
from quorate.remote.command import Ticket
from quorate.runbooks.undelete import (
    UndeleteStepInput,
    encode_undeleted_objects,
    get_choice,
    list_undelete_gates,
    plan_undelete,
)
from quorate.undelete.comparison import is_terminating, select_lasting
from quorate.undelete.exact_gates import CONTROLLERS_RULE, RECORDS_RULE
from quorate.undelete.rights import Right

POLL_S, ORPHAN_S = 0.5, 5.0
RECENT_PAUSE_S = 10.0  # the step `write` stops the controller managers again if the step before is older
NO_CONTROLLER_MANAGER = (
    "the exact way needs K3s, or a `control_plane` with kube-controller-manager that runs only on the members' nodes"
)
IN_USE = (
    "the controllers may have run since the first write, so the written objects may be in use, and they stay; "
    "abort this operation, and run the same command again"
)
OTHER_PREFIX = "the API server does not keep its objects under /registry/ in this etcd"


@dataclass(frozen=True)
class ExactActivities:
    services: Services
    sources: RecordSources
    planes: ControlPlanes
    clusters: LiveClusters
    kept_records: KeptReadings[DeletedRecords] = field(default_factory=KeptReadings)
    kept_nodes: KeptReadings[ControlNodes] = field(default_factory=KeptReadings)
    paused_at: dict[str, float] = field(default_factory=dict)  # by operation

    def plan(self, request: OperationRequest, tick: Heartbeat) -> tuple[Plan, Recreation]:
        choice = get_choice(request)
        self.kept_nodes.forget_operation(request)
        with self.sources.open_records(request, tick) as past:
            nodes, gates = run_both(
                lambda: self.planes.survey_nodes(request), lambda: list(self._list_cluster_gates(request, past))
            )
            manifest = past.find_manifest(choice.snapshot)
            gates += CONTROLLERS_RULE.judge_case(nodes)
            if not all(gate.overridable for gate in gates):
                nothing = Undeletion(choice.namespace, choice.selectors, choice.moment, (), (), ())
                return plan_undelete(request, manifest, nothing, Untouched(), gates), Recreation()
            self.kept_nodes.read(request, lambda: nodes)
            deleted = self._read_records(request, past)
            undeletion, untouched, present = deleted.compare_with_etcd(choice, past.etcd)
            with self.clusters.open_cluster(request.cluster, request.settings) as live:
                gates += RECORDS_RULE.judge_case(deleted.list_problems(undeletion, present, past.etcd, live))
                gates += list_undelete_gates(find_missing_rights(undeletion, deleted, live), ())
                check = ObjectCheck(
                    request.cluster, undeletion, deleted.recreation, manifest.revision, live, live.read_objects
                )
                untouched = check.complete_plan(untouched, present)
        return plan_undelete(request, manifest, undeletion, untouched, gates), deleted.recreation

    @activity.defn(name="exact.wait", no_thread_cancel_exception=True)
    def wait_for_deletion(self, task: UndeleteStepInput) -> Receipt:
        return run_step(self.services, partial(self._wait_for_deletion, task))

    @activity.defn(name="exact.pause", no_thread_cancel_exception=True)
    def pause_controllers(self, task: UndeleteStepInput) -> Receipt:
        return run_step(self.services, partial(self._pause_controllers, task.request, build_ticket(task)))

    @activity.defn(name="exact.write", no_thread_cancel_exception=True)
    def write_records(self, task: UndeleteStepInput) -> Receipt:
        return run_step(self.services, partial(self._write_records, task, build_ticket(task)))

    @activity.defn(name="exact.remove", no_thread_cancel_exception=True)
    def remove_records(self, task: UndeleteStepInput) -> Receipt:
        return run_step(self.services, partial(self._remove_records, task, build_ticket(task)))

    @activity.defn(name="exact.resume", no_thread_cancel_exception=True)
    def resume_controllers(self, task: UndeleteStepInput) -> Receipt:
        self.paused_at.pop(task.operation, None)
        return run_step(self.services, partial(self.planes.resume_controllers, task.request, build_ticket(task)))

    @activity.defn(name="exact.compare", no_thread_cancel_exception=True)
    def compare_objects(self, task: UndeleteStepInput) -> Receipt:
        return run_step(self.services, partial(self._compare_objects, task, build_ticket(task)))

    def _list_cluster_gates(self, request: OperationRequest, past: FormerRecords) -> Iterator[Gate]:
        def require_api_server(url: str) -> None:
            with self.clusters.open_cluster(request.cluster, request.settings, url):
                return

        assert request.settings.kubernetes
        if find_controller_manager(request.settings) is None:
            yield CONTROLLERS_RULE.close_gate(NO_CONTROLLER_MANAGER)
        if not past.etcd.read_records([SYSTEM_NAMESPACE_KEY]):
            yield RECORDS_RULE.close_gate(OTHER_PREFIX)
        yield from CONTROLLERS_RULE.judge_case(ask_all(request.settings.kubernetes.api_urls, require_api_server))
        yield from past.list_source_gates(each.snapshot for each in get_choice(request).list_states())

    def _read_nodes(self, request: OperationRequest) -> ControlNodes:
        """Return the survey of the plan. After a restart of the daemon, any one node has the keys of the records."""
        nodes = self.kept_nodes.read(request, lambda: self.planes.survey_nodes(request))
        if reasons := [each.reason for each in nodes.values() if isinstance(each, NoAnswer)]:
            self.kept_nodes.forget_operation(request)
            if len(reasons) == len(nodes):
                raise Unreachable("; ".join(reasons))
        return nodes

    def _read_records(self, request: OperationRequest, past: FormerRecords) -> DeletedRecords:
        keys = self.planes.collect_keys(self._read_nodes(request))
        deleted = self.kept_records.read(request, lambda: read_deleted_records(past, keys, get_choice(request)))
        return deleted if deleted.keys == keys else replace(deleted, keys=keys)

    def _wait_for_deletion(self, task: UndeleteStepInput, tick: Heartbeat) -> None:
        """Wait until nothing is terminating. The garbage collector may never get to an orphan, which then stays."""
        clock = self.services.clock
        with self.sources.open_records(task.request, tick) as past:
            deleted, began = self._read_records(task.request, past), clock.monotonic()
            while True:
                present, waited_s = deleted.read_present(past.etcd, deleted.objects), clock.monotonic() - began
                going = (
                    deleted.list_going(present) if waited_s < ORPHAN_S else present.keys() - select_lasting(present)
                )
                if (name := next((name for name in task.undeletion.creates if name in going), None)) is None:
                    return
                while True:  # only this object is polled, since there may be thousands
                    if clock.monotonic() - began > task.patience_s:
                        raise build_stuck_error(name, task.patience_s)
                    tick(f"{name} is terminating")
                    clock.sleep(POLL_S)
                    if not any(map(is_terminating, deleted.read_present(past.etcd, [name]).values())):
                        break

    def _pause_controllers(self, request: OperationRequest, ticket: Ticket, tick: Heartbeat) -> None:
        self.planes.pause_controllers(request, self._read_nodes(request), ticket, tick)
        self.paused_at[request.operation] = self.services.clock.monotonic()

    def _write_records(self, task: UndeleteStepInput, ticket: Ticket, tick: Heartbeat) -> dict[str, str]:
        request, clock = task.request, self.services.clock
        with self.sources.open_records(request, tick) as past:
            deleted = self._read_records(request, past)
        if unknown := [name for name in task.undeletion.creates if name not in deleted.objects]:
            raise Failed(f"{unknown[0]} could not be read from the former state again")
        if clock.monotonic() - self.paused_at.get(task.operation, -PAUSE_S) > RECENT_PAUSE_S:
            self._pause_controllers(request, ticket, tick)
        with self.sources.open_records(request, tick, ticket) as past, ExitStack() as stack:
            servers = [
                stack.enter_context(self.clusters.open_cluster(task.cluster, request.settings, url))
                for url in task.api_urls
            ]
            audit = open_audit(self.services, ticket, servers[0].url)
            # The keys may have changed while the daemon was down.
            present = deleted.read_present(past.etcd, deleted.objects)
            for gate in RECORDS_RULE.judge_case(
                deleted.list_problems(task.undeletion, present, past.etcd, servers[0])
            ):
                raise Failed(gate.evidence)
            free_leader_lease(servers[0].client, audit)
            write = RecordWrite(task.undeletion, deleted, past.etcd, audit, tick)
            done = write.write_objects(servers, is_repeated=ticket.attempt > 1)
            if clock.monotonic() - self.paused_at[task.operation] > PAUSE_S:
                raise Unreachable("the timers have started the controller managers during the write")
            require_no_leader(servers[0].client)
        return encode_undeleted_objects(done)

    def _remove_records(self, task: UndeleteStepInput, ticket: Ticket, tick: Heartbeat) -> None:
        """Remove the records first, because an unreadable one may have made the API servers unready."""
        with self.sources.open_records(task.request, tick, ticket) as past:
            deleted = self._read_records(task.request, past)
            readable_part = replace(
                task.undeletion, creates=tuple(name for name in task.undeletion.creates if name in deleted.objects)
            )
            write = RecordWrite(
                readable_part, deleted, past.etcd, open_audit(self.services, ticket, task.cluster), tick
            )
            if self.services.clock.time() - task.paused_at > PAUSE_S and write.has_written_records():
                with suppress(Unreachable), self.clusters.open_cluster(task.cluster, task.request.settings) as live:
                    write.remove_unreadable_records(live)
                self.planes.resume_controllers(task.request, ticket, tick)
                raise Failed(IN_USE)
            write.remove_records(containers=False)
            if deleted.read_present(past.etcd, readable_part.through_api):
                with self.clusters.open_cluster(task.cluster, task.request.settings) as live:
                    write.delete_created_objects(live)
            write.remove_records(containers=True)

    def _compare_objects(self, task: UndeleteStepInput, ticket: Ticket, tick: Heartbeat) -> dict[str, str]:
        request = task.request
        with (
            self.sources.open_records(request, tick) as past,
            self.clusters.open_cluster(task.cluster, request.settings) as live,
        ):
            deleted = self._read_records(request, past)
            problem = wait_for_garbage_collector(live.client, open_audit(self.services, ticket, live.url), tick)
            read_objects = partial(deleted.read_present, past.etcd)
            check = ObjectCheck(
                task.cluster, task.undeletion, deleted.recreation, task.snapshot.revision, live, read_objects
            )
            lost = check.compare_when_settled(self.services.clock, tick)
        self.kept_records.forget_operation(request)
        self.kept_nodes.forget_operation(request)
        doubt = Omission("the controller manager", f"it is unknown whether it keeps the objects, because {problem}")
        return encode_undeleted_objects(UndeletedObjects(lost=(*lost, doubt) if problem else lost))


def find_missing_rights(undeletion: Undeletion, deleted: DeletedRecords, live: LiveObjects) -> set[Right]:
    kinds = {(name.api_version, name.kind, name.namespace): name for name in undeletion.creates}.values()
    missing = (
        *(live.lacks_right(verb, name) for name in kinds for verb in ("list", "patch")),
        *(live.lacks_right("delete", name) for name in undeletion.through_api if name.kind in {"Pod", "Service"}),
        *(right for right in LEASE_RIGHTS if not live.is_allowed(right)),
        *live.find_missing_write_rights(replace(undeletion, creates=undeletion.through_api), deleted.objects),
    )
    return set(filter(None, missing))
