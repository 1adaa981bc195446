"""A real restore of in-memory machines that writes its record, and that the console finds as it finds any."""

import threading
import time
from dataclasses import dataclass, field, replace
from secrets import randbits

from temporalio import activity, workflow

from activities.adapters.local.audit_files import FileJournals
from activities.engine.record_writer import RecordWriter
from quorate.common.converge import Receipt
from quorate.common.operation_ids import format_operation_id
from quorate.engine.operation import OperationProgress, OperationRequest, StepRecord
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Plan
from quorate.engine.step_input import NodeStepInput
from quorate.runbooks.row import Lock
from tests.support.console.console_server import RunningConsole
from tests.support.daemon.queues import STEPS_QUEUE
from tests.support.restore.restore_on_fakes import RestoreOnFakes

PAUSED_ACTIVITY = "nodes.stage"


def make_operation_id(kind: str) -> str:
    return format_operation_id(kind, int(time.time() * 1000), randbits(80))


def build_memo(operation: str) -> dict[str, str]:
    return {"operation": operation, "cluster": "demo", "kind": operation.rpartition("-")[0], "actor": "ann"}


@workflow.defn(name="drill", sandboxed=False)
class RestoringDrill:
    """Only the stage of a drill that restores the cluster."""

    @workflow.run
    async def run(self, request: OperationRequest, lock_id: str) -> None:
        await workflow.execute_child_workflow("restore", request, id=lock_id, memo=build_memo(request.operation))

    @workflow.query
    def progress(self) -> OperationProgress:
        steps = (StepRecord("restore", "cluster", "running"),)
        return OperationProgress("", "running", "Restore the cluster", steps, notes=("etcd serves again on <c>",))


@dataclass(kw_only=True)
class RecordedRestore(RestoreOnFakes):
    """It waits for a second person. One step goes on only when `may_continue` is set."""

    console: RunningConsole
    remarks: dict = field(default_factory=dict)  # fields of the plan
    may_continue: threading.Event = field(default_factory=threading.Event)

    def __post_init__(self) -> None:
        self.operation, self.people, self.patience_s = make_operation_id("restore"), 2, 600.0
        self.journals = FileJournals(self.console.settings.operations, "chain", time.time)
        self.workflows = (RestoringDrill,)

    @property
    def plan(self) -> Plan:
        return replace(super().plan, **self.remarks)

    def ledger(self) -> list:
        writer = RecordWriter(self.console.settings.operations, self.journals.at, self.console.backend.wiring.stores)
        return [super().ledger()[0], writer.write_record, writer.seal_record]

    def activities(self) -> list:
        by_name = {getattr(each, "__temporal_activity_definition").name: each for each in super().activities()}
        run_step = by_name.pop(PAUSED_ACTIVITY)

        @activity.defn(name=PAUSED_ACTIVITY)
        def pause_step(task: NodeStepInput) -> Receipt:
            while not (self.may_continue.wait(0.1) or activity.is_worker_shutdown()):
                activity.heartbeat("12 MiB sent")
            return run_step(task)

        return [*by_name.values(), pause_step]

    async def start(self, *, drill: str = ""):
        """Start the restore, or a drill with this id that starts it."""
        settings, names = self.console.settings, self.console.backend.operations.names
        cluster, store = settings.get_cluster("demo"), settings.get_store("demo")
        request = OperationRequest(self.operation, "demo", cluster, store, "ann", RestoreOptions())
        request = replace(request, approved=self.plan.chosen.digest(), reason=self.plan.reason)
        lock_id = names.workflow("demo", Lock.NODES)
        return await self.client.start_workflow(
            "drill" if drill else "restore",
            args=(request, lock_id) if drill else (request,),
            id=names.workflow("demo", Lock.DRILL) if drill else lock_id,
            task_queue=STEPS_QUEUE,
            memo=build_memo(drill or self.operation),
        )
