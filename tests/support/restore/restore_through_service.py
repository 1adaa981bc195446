"""A front end that is not the command line: it restores in-memory machines through `worker.service` alone.

Run it with the path of Temporal's program and an empty directory. It prints what it has observed as JSON.
"""

import asyncio
import json
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from temporalio.testing import WorkflowEnvironment

from quorate.common.errors import Busy, DidNotConverge, Held
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Plan
from quorate.runbooks.row import Runbook
from tests.support.cluster.demo_cluster import inventory
from tests.support.operations_on_fakes import OperationsOnFakes
from worker.inventory_file import Settings
from worker.runtime.store_wiring import CLI_CHAIN
from worker.runtime.temporal_connection import DATA_CONVERTER
from worker.runtime.wiring import Wiring
from worker.service.inputs import Requester
from worker.service.json.plans import build_plan_answer
from worker.service.operations.plan_and_run import Planner, plan_operation, run_planned_operation
from worker.service.operations.requests import build_request
from worker.service.operations.steering import control_operation
from worker.service.operations.waiting import Waiting, follow_operation
from worker.service.server_query import open_operations

WAITING = Waiting(timeout_s=90, poll_s=0.1)


@dataclass(frozen=True)
class PlanningOnFakes:
    """The real planners, with a survey of the in-memory machines."""

    fakes: OperationsOnFakes

    def plan(self, runbook: Runbook, request: OperationRequest) -> Plan:
        return self.fakes.planned(runbook.name, request)


def build_wiring(fakes: OperationsOnFakes, address: str) -> Wiring:
    demo = inventory(fakes.root)
    changes = {
        "clusters": {"demo": fakes.settings},
        "temporal": demo.temporal.model_copy(update={"address": address}),
    }
    wiring = Wiring(Settings(fakes.root / "quorate.yaml", demo.model_copy(update=changes)), chain=CLI_CHAIN)
    wiring.plan_activities = PlanningOnFakes(fakes)
    return wiring


def wrap_wiring(wiring: Wiring) -> Planner:
    return Planner(wiring.settings, lambda: wiring, wiring.timeout_s, wiring.report_progress)


async def restore_with_hold(fakes: OperationsOnFakes, wiring: Wiring) -> dict[str, Any]:
    settings, requester = wiring.settings, Requester("ann", ("quorum-healthy",), "a test")
    request = build_request(settings, "restore", "demo", requester, RestoreOptions())
    planned = await plan_operation(wrap_wiring(wiring), "restore", request)
    report: dict[str, Any] = {"operation": request.operation, "plan": build_plan_answer(planned.plan).to_json()}

    fakes.cluster.wrong["members.verify"] = DidNotConverge("the members elect no leader")
    try:
        await run_planned_operation(settings, planned, WAITING)
    except Held as error:
        report["held"] = {"message": str(error), "next": str(error.advice)}
    try:
        await plan_operation(wrap_wiring(wiring), "restore", request)
    except Busy as error:
        report["busy"] = str(error)

    fakes.cluster.wrong.clear()
    async with control_operation(settings, request.operation) as control:
        report["resolution"] = await control.resolve_hold("retry", "kim")
    report["outcome"] = (await follow_operation(settings, request.operation, WAITING)).outcome
    return report


async def wait_for_poller(settings: Settings) -> None:
    """Wait until the server knows the worker. Before that, an operation is refused for lack of a daemon."""
    async with asyncio.timeout(60), open_operations(settings) as client:
        while not await client.list_pollers(client.names):  # noqa: ASYNC110 - only the server knows
            await asyncio.sleep(0.05)


async def main(temporal_binary: str, directory: str) -> None:
    server = await WorkflowEnvironment.start_local(
        dev_server_existing_path=temporal_binary, data_converter=DATA_CONVERTER
    )
    async with server:
        fakes = OperationsOnFakes(server.client, Path(directory))
        wiring, data_before = build_wiring(fakes, server.client.service_client.config.target_host), fakes.live
        async with fakes.worker():
            await wait_for_poller(wiring.settings)
            report = await restore_with_hold(fakes, wiring)
    restored_nodes = [name for name, data in fakes.live.items() if data != data_before[name]]
    sys.stdout.write(json.dumps({**report, "restored_nodes": restored_nodes, "modules": sorted(sys.modules)}))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
