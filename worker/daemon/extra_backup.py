"""Start a backup that the daemon itself needs."""

from activities.backup.preflight import find_running_operation, find_start_refusal
from quorate.errors import Busy
from quorate.runbooks.backup import BACKUP_WORKFLOW
from worker.runtime.operation_status import OperationRun
from worker.runtime.operations_client import OperationsClient
from worker.service.backups.requests import prepare_backup


async def start_extra_backup(operations: OperationsClient, cluster: str, actor: str) -> OperationRun:
    """Start a backup beside those of the schedule. Busy if another operation is in the way."""
    holder = await find_running_operation(operations.client, operations.names.workflow(cluster, "op"))
    if refusal := find_start_refusal(holder, None, beside_held=True):
        raise Busy(refusal)
    return await operations.start_operation(BACKUP_WORKFLOW, prepare_backup(operations.settings, cluster, actor))
