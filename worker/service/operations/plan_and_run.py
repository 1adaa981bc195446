"""Plan an operation that changes nodes, and run it with the approval of the plan that was shown."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from quorate.common.advice import advise
from quorate.common.errors import Busy, QuorateError
from quorate.engine.gates import name_exposed_secrets
from quorate.engine.operation import AdoptedOperation, OperationRequest
from quorate.engine.options import TidyOptions
from quorate.engine.plan import Plan
from quorate.engine.plan_query import PlanQuery
from quorate.restore.distributions import add_untried_gate
from quorate.runbooks.row import RunbookResult
from quorate.runbooks.table import get_runbook
from worker.inventory_file import Settings
from worker.runtime import daemon_status
from worker.service.operations.changed_members import complete_member_change
from worker.service.operations.requests import approve_shown_plan, build_adoption_request
from worker.service.operations.waiting import Waiting, run_operation
from worker.service.server_query import list_open_operations
from worker.service.settings import gc_disabled
from worker.service.threads import start_thread
lazy from activities.planning import TidySurvey
lazy from quorate.restore.adopt import find_adoption_point
lazy from worker.runtime.operations_client import build_no_daemon_error

if TYPE_CHECKING:
    from worker.runtime.wiring import Wiring


@dataclass(frozen=True, slots=True)
class PlannedRequest:
    """A request, and the plan that a person has to see before it runs."""

    request: OperationRequest
    plan: Plan
    has_daemon: bool  # whether a daemon could run it now
    timeout_s: float = 0.0  # how long the planning waited for each answer; the daemon plans again with the same


@dataclass(frozen=True, slots=True)
class Planner:
    """What a command plans with. It loads the wiring only if no daemon makes the plan."""

    settings: Settings
    build_wiring: Callable[[], Wiring]
    timeout_s: float
    report_progress: Callable[[str], None]


def make_plan(wiring: Wiring, runbook: str, request: OperationRequest[Any]) -> Plan:
    """Survey the cluster and make the plan. The Temporal server is not asked."""
    row = get_runbook(runbook)
    if row.restores_cluster:  # `wiring.plan_activities` loads Temporal's library, which `plan restore` does not need
        plan = name_exposed_secrets(wiring.surveyor.plan(request), request)
        return add_untried_gate(plan, request, wiring.list_tried_distributions)
    return wiring.plan_activities.plan(row, request)


async def plan_operation(
    planner: Planner, runbook: str, request: OperationRequest[Any], *, starts_at_once: bool = False
) -> PlannedRequest:
    """Get the plan from the daemon, or else make it here. Ask the server meanwhile whether a daemon is free.

    `starts_at_once` says that no person is asked before the start, so the operation needs no second survey.
    Busy if an operation runs on the cluster. It is the reason even if the plan failed too.
    """
    query = PlanQuery(runbook, replace(request, timeout_s=planner.timeout_s), starts_at_once)
    daemon_query = asyncio.create_task(has_free_daemon(planner.settings, request.cluster))
    try:
        if not (plan := await ask_daemon_for_plan(planner, query)):
            # This thread loads Temporal's library, because two threads that do so at once can wait for each other.
            planning = planner.build_wiring().plan_activities
            plan = await start_thread(lambda: planning.plan(get_runbook(runbook), request))
    except QuorateError:
        await daemon_query
        raise
    else:
        return PlannedRequest(request, plan, await daemon_query, planner.timeout_s)
    finally:
        daemon_query.cancel()


async def ask_daemon_for_plan(planner: Planner, query: PlanQuery) -> Plan | None:
    """Return the daemon's plan; None if there is no daemon, or if it makes none."""
    if not (planner.settings.inventory.temporal.address or daemon_status.is_daemon_ready(planner.settings)):
        return None
    with gc_disabled():
        from worker.service.operations.daemon_query import fetch_daemon_plan  # it loads Temporal's library
    return await fetch_daemon_plan(planner.settings, query, planner.report_progress)


async def run_planned_operation(settings: Settings, planned: PlannedRequest, waiting: Waiting) -> RunbookResult:
    """Start the operation with the requester's approval of exactly this plan, and wait for its end.

    If it has removed members, they are deleted from the inventory.
    """
    request = approve_shown_plan(planned.request, planned.plan, planned.timeout_s)
    result = await run_operation(settings, planned.plan.chosen.runbook, request, waiting)
    return await complete_member_change(result, settings, planned.plan)


def survey_kept_data(wiring: Wiring, request: OperationRequest[TidyOptions]) -> TidySurvey:
    """List the data that operations have kept on the nodes, and plan the removal of what is no longer needed."""
    return wiring.plan_activities.tidy(request)


def find_adoptable_operation(wiring: Wiring, cluster: str) -> AdoptedOperation:
    """Read from the nodes which operation has claimed them, and where it has stopped."""
    return find_adoption_point(wiring.claim_scan.found(cluster, wiring.settings.get_cluster(cluster)), cluster)


async def adopt_operation(
    settings: Settings, cluster: str, adopted: AdoptedOperation, actor: str, waiting: Waiting
) -> RunbookResult:
    """Give the operation to the daemon, which holds it where it has stopped, and wait for that."""
    request = build_adoption_request(settings, cluster, adopted, actor)
    return await run_operation(settings, adopted.plan.chosen.runbook, request, waiting)


async def has_free_daemon(settings: Settings, cluster: str, *, kinds: tuple[str, ...] = ()) -> bool:
    """Tell whether a daemon could run an operation. Busy if one changes this cluster's nodes, or is of `kinds`."""
    runs = await list_open_operations(settings)
    for run in runs or ():
        if run.cluster == cluster and (run.changes_nodes or run.kind in kinds):
            raise Busy(f"{run.operation} runs on {cluster}", next=advise("watch", run.operation))
    return runs is not None or daemon_status.is_daemon_running(settings)  # a slow server is a running one


def check_daemon_runs(settings: Settings, *, has_daemon: bool) -> None:
    """Raise NoDaemon if `has_free_daemon` has found none."""
    if not has_daemon:
        raise build_no_daemon_error(settings)
