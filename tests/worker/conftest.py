"""What several tests of the worker need of the real Temporal server."""

from collections.abc import AsyncIterator, Awaitable
from datetime import timedelta
from uuid import uuid4

import pytest
from temporalio.api.workflowservice.v1 import RegisterNamespaceRequest
from temporalio.client import Client
from temporalio.service import RPCError, RPCStatusCode
from temporalio.testing import WorkflowEnvironment


@pytest.fixture
async def client(temporal: WorkflowEnvironment) -> AsyncIterator[Client]:
    """Each test has its own namespace, because the server's lists show what is removed for a moment longer."""
    namespace = f"test-{uuid4()}"
    request = RegisterNamespaceRequest(namespace=namespace)
    request.workflow_execution_retention_period.FromTimedelta(timedelta(days=1))
    await temporal.client.workflow_service.register_namespace(request)
    client = Client(**{**temporal.client.config(), "namespace": namespace})
    yield client
    async for each in await client.list_schedules():
        await unless_gone(client.get_schedule_handle(each.id).delete())
    async for run in client.list_workflows("ExecutionStatus = 'Running'"):
        await unless_gone(client.get_workflow_handle(run.id).terminate())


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
