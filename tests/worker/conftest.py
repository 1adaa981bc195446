"""What several tests of the worker need of the real Temporal server."""

from collections.abc import AsyncIterator, Awaitable
from datetime import timedelta

import pytest
from temporalio.client import Client
from temporalio.service import RPCError, RPCStatusCode
from temporalio.testing import WorkflowEnvironment


@pytest.fixture
async def client(temporal: WorkflowEnvironment) -> AsyncIterator[Client]:
    """Afterwards no schedule is left, and nothing runs."""
    yield temporal.client
    async for each in await temporal.client.list_schedules():
        await unless_gone(temporal.client.get_schedule_handle(each.id).delete())
    async for run in temporal.client.list_workflows("ExecutionStatus = 'Running'"):
        await unless_gone(temporal.client.get_workflow_handle(run.id).terminate())


async def unless_gone(ending: Awaitable[None]) -> None:
    """The server's lists are a moment late."""
    try:
        await ending
    except RPCError as error:
        if error.status is not RPCStatusCode.NOT_FOUND:
            raise


@pytest.fixture
def patient_queries(monkeypatch):
    """Pages wait longer for Temporal, because the restore of a test shares their process."""
    for module in ("worker.runtime.operations_client", "worker.service.console.operation_detail"):
        monkeypatch.setattr(f"{module}.STATUS_TIMEOUT", timedelta(seconds=20))
    monkeypatch.setattr("worker.console.operation_cache.TEMPORAL_S", 45)
