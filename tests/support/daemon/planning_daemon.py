"""A daemon that answers queries for plans on a real server. Its survey is of in-memory machines."""

import uuid
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, fields, replace
from pathlib import Path
from typing import Any

from temporalio.client import Client

from activities.cluster.cluster_observer import ComparisonActivities
from activities.cluster.fresh_plans import FreshPlans
from activities.cluster.survey import ignore_message
from activities.restore.survey import RestoreSurveyor
from quorate.cluster.comparison.observations import Look
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Plan
from quorate.engine.plan_query import PlanQuery
from quorate.restore.runbook import RUNBOOK
from tests.support.clock import ManualClock
from tests.support.daemon.edited_inventory import format_inventory
from tests.support.restore.restore_on_fakes import RestoreOnFakes
from tests.support.restore.restore_through_service import wait_for_poller
from worker.daemon.inventory_reload import InventoryInForce
from worker.daemon.temporal.admission import AdmissionActivity
from worker.daemon.temporal.answers import PlanAnswerActivity
from worker.daemon.temporal.task_queues import build_queue_workers
from worker.inventory_file import load_settings
from worker.runtime.namespace_ownership import read_ownership
from worker.runtime.wiring import Wiring
from worker.service.inputs import Requester, make_operation_id
from worker.service.operations.daemon_query import fetch_daemon_plan
from worker.service.operations.requests import build_request
from workflows.admission import AdmissionInterceptor


@dataclass
class PlanningDaemon:
    """Counts the surveys and the looks that reach the cluster."""

    fakes: RestoreOnFakes
    wiring: Wiring
    clock: ManualClock = field(default_factory=ManualClock)
    during_survey: Callable[[RestoreSurveyor], object] = lambda _surveyor: None
    surveys: int = 0
    looks: int = 0

    @property
    def request(self) -> OperationRequest:
        request = build_request(self.wiring.settings, "restore", "demo", Requester("ann"), RestoreOptions())
        return replace(request, operation=self.fakes.operation)

    async def fetch_plan(self, report: Callable[[str], None] = ignore_message, **changes: Any) -> Plan | None:
        query = PlanQuery("restore", replace(self.request, **changes), starts_at_once=True)
        return await fetch_daemon_plan(self.wiring.settings, query, report)

    def look(self, *_: object, within_s: float) -> Look:
        self.looks += 1
        return Look()


@dataclass(frozen=True)
class SurveyorOnFakes(RestoreSurveyor):
    daemon: PlanningDaemon = field(kw_only=True)

    def plan(self, request: OperationRequest[RestoreOptions]) -> Plan:
        self.daemon.surveys += 1
        self.daemon.during_survey(self)
        return self.daemon.fakes.plan


@asynccontextmanager
async def run_planning_daemon(client: Client, home: Path) -> AsyncIterator[PlanningDaemon]:
    address = client.service_client.config.target_host
    top = {"id": f"i{uuid.uuid4().hex[:8]}", "state_dir": str(home), "temporal": {"address": address}}
    (home / "quorate.yaml").write_text(format_inventory(top))
    wiring = Wiring(load_settings(home / "quorate.yaml"), "test")
    daemon = PlanningDaemon(RestoreOnFakes(client, home / "journals"), wiring)
    daemon.fakes.operation = make_operation_id("restore")
    parts = {each.name: getattr(wiring.surveyor, each.name) for each in fields(RestoreSurveyor)}
    wiring.surveyor = SurveyorOnFakes(**parts, daemon=daemon)
    wiring.observer = daemon  # type: ignore[assignment]
    wiring.fresh_plans = FreshPlans(daemon.clock)
    admission = AdmissionActivity(InventoryInForce(wiring.settings), wiring.claim_scan.found)
    activities = [
        *(each for each in daemon.fakes.activities() if each.__name__ not in {"plan_restore", "look"}),
        wiring.plan_activities.make_activity(RUNBOOK, wiring.fresh_plans),
        ComparisonActivities(wiring.observer, ignore_message, fresh_plans=wiring.fresh_plans).look,
        PlanAnswerActivity(admission, wiring).answer_query,
        admission.admit,
    ]
    names = read_ownership(wiring.settings).names
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(
            build_queue_workers(client, names, "tests", activities, [admission.admit], stack, AdmissionInterceptor())
        )
        await wait_for_poller(wiring.settings)
        yield daemon
