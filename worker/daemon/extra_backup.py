"""Start a backup that the daemon itself needs."""

from activities.backup.scheduled_run import find_running_operation, find_start_refusal
from quorate.backup_runbooks.backup import BACKUP_WORKFLOW
from quorate.common.errors import Busy
from worker.runtime.operation_status import OperationRun
from worker.runtime.operations_client import OperationsClient
from worker.service.backup.requests import prepare_backup


async def start_extra_backup(operations: OperationsClient, cluster: str, actor: str) -> OperationRun:
    """Start a backup beside those of the schedule. Busy if another operation is in the way."""
    holder = await find_running_operation(operations.client, operations.names.workflow(cluster, "op"))
    if refusal := find_start_refusal(holder, None, beside_held=True):
        raise Busy(refusal)
    return await operations.start_operation(BACKUP_WORKFLOW, prepare_backup(operations.settings, cluster, actor))
