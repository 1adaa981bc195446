"""Answer the queries of commands in the daemon: make a plan, or run the checks of `doctor`."""

import asyncio
import math
import time
from contextlib import suppress
from dataclasses import dataclass, replace

import structlog
from temporalio import activity

from activities.engine.store_wrappers import ANSWER_S
from quorate.common.errors import QuorateError, Refusal
from quorate.engine.before_and_after import LOOK_S
from quorate.engine.operation import OperationError
from quorate.engine.plan import Plan
from quorate.engine.plan_query import ANSWER_ACTIVITY, REHEARSAL_ACTIVITY, PlanAnswer, PlanQuery, RehearsalQuery
from quorate.runbooks.row import Lock
from quorate.runbooks.table import get_runbook
from worker.daemon.inventory_reload import InventoryInForce
from worker.daemon.temporal.admission import AdmissionActivity
from worker.runtime.operations_client import OperationsClient
from worker.runtime.partial_wiring import open_survey_wiring
from worker.runtime.wiring import Wiring
from worker.service.doctor.run import CHECKS_ADAPTER, digest_cluster_settings
from worker.service.operations.requests import approve_shown_plan
from worker.service.threads import start_detached, start_thread
lazy from worker.service.doctor.run import check_cluster

# Make the plan that a command shows, with the connections that the steps of its operation will use.

REPORT_S = 0.5
log = structlog.get_logger("quorate.daemon")


@dataclass(frozen=True)
class PlanAnswerActivity:
    """Answers `workflows/admission.py`."""

    admission: AdmissionActivity
    wiring: Wiring

    @activity.defn(name=ANSWER_ACTIVITY)
    async def answer_query(self, query: PlanQuery) -> PlanAnswer:
        if not await start_thread(lambda: self.is_admitted_unchanged(query)):
            log.info("planning left to the command", operation=query.request.operation)
            return PlanAnswer()
        messages: list[str] = []
        self.wiring.fresh_plans.begin_survey(query.request)  # before the lock is read, so no operation is missed
        try:
            if await self.is_cluster_locked(query.request.cluster):
                return PlanAnswer()
            planning = start_thread(lambda: self.make_plan(query, messages))
            planning.add_done_callback(lambda done: done.cancelled() or done.exception())  # unread after Ctrl-C
            while not planning.done():
                activity.heartbeat(tuple(messages))
                await asyncio.wait([planning], timeout=REPORT_S)
            return PlanAnswer(planning.result(), messages=tuple(messages))
        except QuorateError as error:
            failure = OperationError(error.kind, str(error), error.next, error.exit_code)
            return PlanAnswer(error=failure, messages=tuple(messages))
        except asyncio.CancelledError:  # the command has left, or the daemon stops; neither is a failure for the log
            return PlanAnswer()
        finally:
            self.wiring.fresh_plans.end_survey(query.request)

    def is_admitted_unchanged(self, query: PlanQuery) -> bool:
        """Tell whether the request has the daemon's settings. For others, only two plans can show that they agree."""
        try:
            return self.admission.admit_operation(query.runbook, query.request) == query.request
        except Refusal:
            return False

    async def is_cluster_locked(self, cluster: str) -> bool:
        operations = OperationsClient(self.wiring.settings, activity.client())
        run = await operations.read_latest_run(operations.names.workflow(cluster, Lock.NODES))
        return run is not None and run.is_open

    def make_plan(self, query: PlanQuery, messages: list[str]) -> Plan:
        """Plan with the time limits of a command, and keep the plan for an operation that starts at once.

        It is not kept if such a limit may have ended a wait, because an operation's own survey waits longer. But the
        restore of a member's data needs no store, so its outage does not wait for a silent one twice.
        """
        wiring, request, runbook = self.wiring, query.request, get_runbook(query.runbook)
        stores = replace(wiring.stores, answer_s=ANSWER_S, hung_at={})
        planning = wiring.build_command_planning(stores, request.timeout_s, messages.append)
        if not query.starts_at_once:
            return planning.plan(runbook, request)
        began = time.monotonic()
        look = start_detached(lambda: wiring.observer.look(request.cluster, request.settings, within_s=LOOK_S))
        plan = planning.plan(runbook, replace(request, may_scan=True))  # the operation makes no plan of its own
        # A slow survey always has a message. Without one, the time went into other work, such as reading the log.
        is_late = bool(messages) and time.monotonic() - began >= (planning.surveyor.limits.node_s or math.inf)
        lacks_store = stores.hung_at and (plan.had_quorum or not plan.chosen.source)
        if not (plan.refusals or lacks_store or is_late):
            wiring.fresh_plans.keep_plan(approve_shown_plan(request, plan, request.timeout_s), plan, look)
        return plan


# Run the checks of `quorate doctor` for one cluster, under the daemon's account and in its environment.


@dataclass(frozen=True)
class RehearsalActivity:
    """Answers `workflows/admission.py`."""

    inventory: InventoryInForce
    wiring: Wiring

    @activity.defn(name=REHEARSAL_ACTIVITY)
    async def answer_query(self, query: RehearsalQuery) -> str:
        rehearsal = start_thread(lambda: self.rehearse(query))
        with suppress(asyncio.CancelledError):  # the command has left; the thread still removes its samples
            while not rehearsal.done():
                activity.heartbeat(())
                await asyncio.wait([rehearsal], timeout=REPORT_S)
            return rehearsal.result()
        return ""

    def rehearse(self, query: RehearsalQuery) -> str:
        """Use new connections, because an open one does not show that a login still works."""
        self.inventory.reload("request")
        settings, name = self.inventory.settings, query.cluster
        if name not in settings.inventory.clusters or digest_cluster_settings(settings, name) != query.digest:
            return ""
        with open_survey_wiring(self.wiring) as wiring:
            wiring.timeout_s = wiring.hosts.timeout_s = query.timeout_s
            wiring.stores = replace(wiring.stores, hung_at={})
            return CHECKS_ADAPTER.dump_json(asyncio.run(check_cluster(wiring, name))).decode()
