"""The steps of an exact undelete, without those of its admission fence."""

from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import partial

from activities.engine.audited import AuditWriter
from activities.engine.services import Services
from activities.engine.step_context import Facts, StepContext, define_step
from activities.undelete.control_plane import (
    ControlNodes,
    ControlPlanes,
    free_leader_lease,
    require_no_leader,
    wait_for_garbage_collector,
)
from activities.undelete.deleted_objects import KeptReadings
from activities.undelete.deleted_records import DeletedRecords, open_deleted_records, read_selected_records
from activities.undelete.former_records import FormerRecords, RecordSources
from activities.undelete.handover import ObjectHandover
from activities.undelete.live_objects import LiveClusters, LiveObjects
from activities.undelete.object_check import ObjectCheck, find_blockers, wait_for_removal
from activities.undelete.record_write import RecordWrite
from activities.undelete.undelete_activities import ObjectCreation
from quorate.common.errors import Failed, NoAnswer, Unreachable
from quorate.engine.operation import OperationRequest
from quorate.engine.undeletion import ObjectName, Omission, UndeletedObjects
from quorate.node.controllers import PAUSE_S
from quorate.ports import EtcdClient
from quorate.undelete.comparison import is_terminating, select_lasting
from quorate.undelete.exact_gates import RECORDS_RULE
from quorate.undelete.runbook import (
    UndeleteStepInput,
    encode_undeleted_objects,
    get_choice,
)

ORPHAN_S = 5.0
RECENT_PAUSE_S = 10.0  # the step `write` stops the controller managers again if the step before is older
IN_USE = (
    "the controllers may have run since the first write, so the written objects may be in use, and they stay; "
    "abort this operation, and run the same command again"
)


@dataclass(frozen=True)
class ExactActivities:
    services: Services
    sources: RecordSources
    planes: ControlPlanes
    clusters: LiveClusters
    handover: ObjectHandover
    kept_records: KeptReadings[DeletedRecords] = field(default_factory=KeptReadings)
    kept_nodes: KeptReadings[ControlNodes] = field(default_factory=KeptReadings)
    paused_at: dict[str, float] = field(default_factory=dict)  # by operation

    @define_step("exact.wait")
    def wait_for_deletion(self, step: StepContext[UndeleteStepInput]) -> None:
        """Wait until nothing is terminating. The garbage collector may never get to an orphan, which then stays."""
        task, clock = step.task, step.clock
        with self.sources.open_records(task.request, step.tick) as past:
            deleted, began = self.read_records(task.request, past), clock.monotonic()
            while True:
                present, waited_s = deleted.read_present(past.etcd, deleted.objects), clock.monotonic() - began
                going = (
                    deleted.list_going(present) if waited_s < ORPHAN_S else present.keys() - select_lasting(present)
                )
                if (name := next((name for name in task.undeletion.creates if name in going), None)) is None:
                    return
                # Only this object is polled, since there may be thousands.
                is_going = partial(is_record_terminating, deleted, past.etcd, name)
                find_causes = partial(self._find_blockers, task, deleted)
                wait_for_removal(name, is_going, find_causes, task.patience_s - waited_s, clock, step.tick)

    @define_step("exact.pause")
    def pause_controllers(self, step: StepContext[UndeleteStepInput]) -> None:
        self.planes.pause_controllers(step, self.read_nodes(step.task.request))
        self.paused_at[step.task.operation] = step.clock.monotonic()

    @define_step("exact.write")
    def write_records(self, step: StepContext[UndeleteStepInput]) -> Facts:
        task = step.task
        request, clock = task.request, step.clock
        with self.sources.open_records(request, step.tick) as past:
            self.read_approved_records(task, past)
        if clock.monotonic() - self.paused_at.get(task.operation, -PAUSE_S) > RECENT_PAUSE_S:
            self.pause_controllers(step)
        with self.sources.open_for_writing(step) as past, ExitStack() as stack:
            servers = [
                stack.enter_context(self.clusters.open_cluster(task.cluster, request.settings, url))
                for url in task.api_urls
            ]
            audit = self.services.open_audit(step.ticket, servers[0].url)
            write = self.prepare_write(step, past, servers[0], audit)
            free_leader_lease(servers[0].client, audit)
            done = write.write_objects(servers, is_repeated=step.ticket.attempt > 1)
            if clock.monotonic() - self.paused_at[task.operation] > PAUSE_S:
                raise Unreachable("the timers have started the controller managers during the write")
            require_no_leader(servers[0].client)
        return encode_undeleted_objects(done)

    @define_step("exact.remove")
    def remove_records(self, step: StepContext[UndeleteStepInput]) -> None:
        task = step.task
        with self.sources.open_for_writing(step) as past:
            write = self.prepare_removal(step, past)
            if step.clock.time() - task.paused_at > PAUSE_S and write.find_first_revision():
                self.remove_unreadable(task, write)
                self.planes.resume_controllers(step)
                raise Failed(IN_USE)
            self.remove_written(task, write)

    @define_step("exact.resume")
    def resume_controllers(self, step: StepContext[UndeleteStepInput]) -> None:
        self.paused_at.pop(step.task.operation, None)
        self.planes.resume_controllers(step)

    @define_step("exact.create")
    def create_objects(self, step: StepContext[UndeleteStepInput]) -> Facts:
        task = step.task
        with (
            self.sources.open_records(task.request, step.tick) as past,
            self.clusters.open_cluster(task.cluster, task.request.settings) as live,
        ):
            deleted = self.read_records(task.request, past).select_for_creation(get_choice(task.request))
            audit = self.services.open_audit(step.ticket, live.url)
            is_repeated = task.is_repeated or step.ticket.attempt > 1
            done = ObjectCreation(task.undeletion, deleted.recreation, live, audit, step.tick, is_repeated).run()
            lost = self._compare_when_settled(step, deleted, past, live)
        return encode_undeleted_objects(replace(done, lost=(*done.lost, *lost)))

    @define_step("exact.compare")
    def compare_objects(self, step: StepContext[UndeleteStepInput]) -> Facts:
        task, request = step.task, step.task.request
        with (
            self.sources.open_records(request, step.tick) as past,
            self.clusters.open_cluster(task.cluster, request.settings) as live,
        ):
            deleted = self.read_records(request, past)
            audit = self.services.open_audit(step.ticket, live.url)
            is_restarted = task.paused_at or task.undeletion.restarts_controllers
            problem = wait_for_garbage_collector(live.client, audit, step.tick) if is_restarted else ""
            lost = self._compare_when_settled(step, deleted, past, live)
        doubt = Omission("the controller manager", f"it is unknown whether it keeps the objects, because {problem}")
        return encode_undeleted_objects(UndeletedObjects(lost=(*lost, doubt) if problem else lost))

    def read_nodes(self, request: OperationRequest, *, keeps_silence: bool = False) -> ControlNodes:
        """Return the survey of the plan. After a restart of the daemon, any one node has the keys of the records.

        If a node was silent, the next call asks again, unless `keeps_silence` says that the work needs no such node.
        """
        nodes = self.kept_nodes.read(request, lambda: self.planes.survey_nodes(request))
        reasons = [each.reason for each in nodes.values() if isinstance(each, NoAnswer)]
        if len(reasons) == len(nodes) or (reasons and not keeps_silence):
            self.kept_nodes.forget_operation(request)
        if len(reasons) == len(nodes):
            raise Unreachable("; ".join(reasons))
        return nodes

    def read_records(self, request: OperationRequest, past: FormerRecords) -> DeletedRecords:
        choice = get_choice(request)
        keys = self.planes.collect_keys(self.read_nodes(request, keeps_silence=choice.may_fence))

        def open_records() -> DeletedRecords:
            states = self.handover.take_content(request).states or read_selected_records(past, keys, choice)
            return open_deleted_records(states, keys, choice)

        deleted = self.kept_records.read(request, open_records)
        return deleted if deleted.keys == keys else replace(deleted, keys=keys)

    def read_approved_records(self, task: UndeleteStepInput, past: FormerRecords) -> DeletedRecords:
        deleted = self.read_records(task.request, past)
        if unknown := [name for name in task.undeletion.creates if name not in deleted.objects]:
            raise Failed(f"{unknown[0]} could not be read from the former state again")
        return deleted

    def prepare_write(
        self, step: StepContext[UndeleteStepInput], past: FormerRecords, live: LiveObjects, audit: AuditWriter
    ) -> RecordWrite:
        """Try the records again, because the keys may have changed while the daemon was down."""
        deleted = self.read_approved_records(step.task, past)
        present = deleted.read_present(past.etcd, deleted.objects)
        for gate in RECORDS_RULE.judge_case(deleted.list_problems(step.task.undeletion, present, past.etcd, live)):
            raise Failed(gate.evidence)
        return RecordWrite(step.task.undeletion, deleted, past.etcd, audit, step.tick)

    def prepare_removal(self, step: StepContext[UndeleteStepInput], past: FormerRecords) -> RecordWrite:
        task = step.task
        deleted = self.read_records(task.request, past)
        readable = tuple(name for name in task.undeletion.creates if name in deleted.objects)
        audit = self.services.open_audit(step.ticket, task.cluster)
        return RecordWrite(replace(task.undeletion, creates=readable), deleted, past.etcd, audit, step.tick)

    def remove_written(self, task: UndeleteStepInput, write: RecordWrite) -> None:
        """Remove the records first, because an unreadable one may have made the API servers unready."""
        write.remove_records(containers=False)
        if write.deleted.read_present(write.etcd, write.undeletion.through_api):
            with self.clusters.open_cluster(task.cluster, task.request.settings) as live:
                write.delete_created_objects(live)
        write.remove_records(containers=True)

    def remove_unreadable(self, task: UndeleteStepInput, write: RecordWrite) -> None:
        with suppress(Unreachable), self.clusters.open_cluster(task.cluster, task.request.settings) as live:
            write.remove_unreadable_records(live)

    def _find_blockers(self, task: UndeleteStepInput, deleted: DeletedRecords) -> tuple[Omission, ...]:
        with suppress(Unreachable), self.clusters.open_cluster(task.cluster, task.request.settings) as live:
            return find_blockers(live, task.undeletion, deleted.recreation, self.services.clock.time())
        return ()

    def _compare_when_settled(
        self, step: StepContext[UndeleteStepInput], deleted: DeletedRecords, past: FormerRecords, live: LiveObjects
    ) -> tuple[Omission, ...]:
        task = step.task
        read_objects = partial(deleted.read_present, past.etcd)
        check = ObjectCheck(
            task.cluster, task.undeletion, deleted.recreation, task.snapshot.revision, live, read_objects
        )
        lost = check.compare_when_settled(step.clock, step.tick)
        self.kept_records.forget_operation(task.request)
        self.kept_nodes.forget_operation(task.request)
        return lost


def is_record_terminating(deleted: DeletedRecords, etcd: EtcdClient, name: ObjectName) -> bool:
    return any(map(is_terminating, deleted.read_present(etcd, [name]).values()))
