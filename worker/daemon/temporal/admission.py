"""The check in front of every operation and every scheduled run: the daemon obeys its own inventory."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any, get_args

import structlog
from temporalio import activity
from temporalio.common import RawValue

from activities.path_checks import path_exists
from quorate.admission.requests import AnyRequest, admit_adoption, admit_request, admit_restore, check_request_names
from quorate.common.errors import OtherInventory, Refusal
from quorate.drill.runbook import DrillRequest
from quorate.drill.scenario import parse_scenario
from quorate.engine.operation import OperationRequest
from quorate.engine.temporal_names import get_run_workflow_id
from quorate.inventory.models import Cluster
from quorate.restore.adopt import NodeTraces, find_adoption_point
from quorate.runbooks.table import get_abilities
from worker.daemon.inventory_reload import InventoryInForce
from worker.inventory_file import Settings
from worker.scenarios import require_own_name
from worker.service.schedules.wanted_schedules import DueRun, list_wanted_schedules
from worker.state.removed_members import RemovedMemberNotes
from workflows.admission import ADMIT_ACTIVITY, get_wire_name

REQUEST_TYPES = {get_wire_name(each): each for each in (*get_args(AnyRequest), *get_args(DueRun))}
log = structlog.get_logger("quorate.daemon")


@dataclass(frozen=True)
class AdmissionActivity:
    """Answers `workflows/admission.py`. `read_traces` reads claims and plan from the nodes of a cluster."""

    inventory: InventoryInForce
    read_traces: Callable[[str, Cluster], NodeTraces]

    @activity.defn(name=ADMIT_ACTIVITY, no_thread_cancel_exception=True)
    def admit(self, type_name: str, raw_request: RawValue) -> Any:
        """Return the request to work with."""
        request = activity.payload_converter().from_payload(raw_request.payload, REQUEST_TYPES[type_name])
        workflow_id, kind = str(activity.info().workflow_id), str(activity.info().workflow_type)
        try:
            if isinstance(request, DueRun):
                return find_due_run(self.inventory.settings, request, workflow_id)
            return self.admit_operation(kind, request)
        except Refusal as error:
            log.warning("request refused", workflow=workflow_id, reason=str(error))
            raise

    def admit_operation(self, kind: str, request: AnyRequest) -> AnyRequest:
        """Read the file first: a person may have saved it a moment before they typed the command."""
        self.inventory.reload("request")
        settings = self.inventory.settings
        try:
            check_request_names(request, settings.inventory)
            if not request.operation.startswith(f"{kind}-"):  # the id decides how long the record is kept
                raise Refusal(f"{request.operation} is not the id of a {kind}; nothing was started")
            if isinstance(request, OperationRequest) and request.adopted:
                return self.admit_adoption(kind, request, settings)
            if path_exists(settings.operations / request.operation):
                raise Refusal(f"an earlier operation has the id {request.operation}; nothing was started")
            if get_abilities(kind).restores_cluster and isinstance(request, OperationRequest):
                return admit_restore(
                    request, settings.inventory, RemovedMemberNotes(settings.state).read(request.cluster)
                )
            if isinstance(request, DrillRequest):
                return admit_request(admit_scenario(request, settings), settings.inventory)
            return admit_request(request, settings.inventory)
        except OtherInventory as error:
            raise self.explain_difference(error) from None

    def admit_adoption(self, kind: str, request: OperationRequest, settings: Settings) -> OperationRequest:
        """Take the plan from the nodes, not from the request, since an adopted plan is not approved again."""
        traces = self.read_traces(request.cluster, settings.get_cluster(request.cluster))
        adopted = find_adoption_point(traces, request.cluster)
        if adopted.plan.chosen.runbook != kind:
            raise Refusal(f"{adopted.plan.operation} is a {adopted.plan.chosen.runbook}; nothing was started")
        return admit_adoption(request, adopted, settings.inventory)

    def explain_difference(self, error: OtherInventory) -> OtherInventory:
        settings = self.inventory.settings
        if problem := self.inventory.status.problem:
            return OtherInventory(f"{error}; {problem}; nothing was started", next=settings.advise("reload"))
        return OtherInventory(
            f"{error}; the daemon uses {settings.path}; nothing was started",
            next=settings.advise("config show", comment="on the daemon's machine; use that file, or edit it"),
        )


def admit_scenario(request: DrillRequest, settings: Settings) -> DrillRequest:
    """Run the text that the record will have, under a name that belongs to no other scenario."""
    scenario = parse_scenario(request.scenario.text, "the scenario of the request")
    require_own_name(scenario, settings.get_cluster(request.cluster).drills)
    return replace(request, scenario=scenario)


def find_due_run(settings: Settings, due: DueRun, workflow_id: str) -> DueRun:
    """Build a scheduled run from the inventory. The server appends the time to the workflow id of a schedule."""
    schedules = [
        each
        for each in list_wanted_schedules(settings, only_cluster=due.request.cluster).values()
        if type(each.due) is type(due) and workflow_id.startswith(get_run_workflow_id(each.id))
    ]
    if not schedules:
        raise Refusal(f"the daemon's inventory has no schedule for {workflow_id}; nothing was started")
    return max(schedules, key=lambda each: len(each.id)).due
