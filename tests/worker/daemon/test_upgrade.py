"""A daemon of another version: it goes on with what is open, or it does not start."""

from pathlib import Path

import pytest
from temporalio import workflow
from temporalio.testing import WorkflowEnvironment

from quorate.common.errors import OtherVersion
from quorate.engine.operation import OperationRequest
from tests.support.cluster.demo_cluster import inventory
from tests.support.restore.restore_on_fakes import RestoreOnFakes, wait_for_hold, wait_for_phase
from worker.daemon.temporal.replay_check import refuse_incompatible_operations
from worker.inventory_file import Settings
from worker.runtime.operations_client import OperationsClient
from workflows.backup import Backup

pytestmark = pytest.mark.server


@workflow.defn(name="restore", sandboxed=False)
class Doctored:
    """A restore as another version might have it: it does something else first."""

    @workflow.init
    def __init__(self, request: OperationRequest) -> None:
        self.request = request

    @workflow.run
    async def run(self, request: OperationRequest) -> None:
        await workflow.sleep(60)


@pytest.fixture
def operations(temporal: WorkflowEnvironment, tmp_path: Path) -> OperationsClient:
    return OperationsClient(Settings(tmp_path / "quorate.yaml", inventory(tmp_path)), temporal.client)


@pytest.fixture
def fakes(temporal: WorkflowEnvironment, tmp_path: Path) -> RestoreOnFakes:
    return RestoreOnFakes(temporal.client, tmp_path)


async def test_open_operations_of_same_version_are_accepted(
    operations: OperationsClient, fakes: RestoreOnFakes
) -> None:
    """Held after the point of no return, waiting for approval, and so new that no worker has seen it."""
    fakes.machines["b"].breaks = "systemctl start"
    fakes.patience_s = 2
    others = RestoreOnFakes(fakes.client, fakes.root), RestoreOnFakes(fakes.client, fakes.root)
    async with fakes.worker():
        await wait_for_hold(first := await fakes.begin())
        await wait_for_phase(second := await others[0].begin(approved=""), "approval")
    third = await others[1].begin()
    try:
        await refuse_incompatible_operations(operations)
    finally:
        for handle in (first, second, third):
            await handle.terminate()


async def test_operation_that_cannot_replay_is_refused_by_name(
    operations: OperationsClient, fakes: RestoreOnFakes
) -> None:
    async with fakes.worker():
        await wait_for_phase(handle := await fakes.begin(approved=""), "approval")
    try:
        with pytest.raises(OtherVersion) as refused:
            await refuse_incompatible_operations(operations, (Doctored, Backup))
    finally:
        await handle.terminate()
    assert handle.id in str(refused.value)
    assert "Nondeterminism" in str(refused.value)
    assert "Traceback" not in str(refused.value)


async def test_operation_with_unknown_runbook_is_refused(operations: OperationsClient, fakes: RestoreOnFakes) -> None:
    async with fakes.worker():
        await wait_for_phase(handle := await fakes.begin(approved=""), "approval")
    try:
        with pytest.raises(OtherVersion, match="restore"):
            await refuse_incompatible_operations(operations, (Backup,))
    finally:
        await handle.terminate()
