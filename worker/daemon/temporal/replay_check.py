"""Replay every open operation before the daemon polls.

If this version would decide differently, the daemon does not start.
"""

import re
from collections.abc import Iterable

import structlog
from temporalio.api.enums.v1 import EventType
from temporalio.client import WorkflowHistory
from temporalio.service import RPCError
from temporalio.worker import Replayer

from quorate.common.advice import Advice
from quorate.common.errors import OtherVersion
from worker.daemon.temporal.registry import WORKFLOWS
from worker.runtime.operations_client import (
    OperationRun,
    OperationsClient,
    get_server_address,
    get_silent_runtime,
    get_version,
)
from worker.runtime.temporal_connection import DATA_CONVERTER, build_refused_error
from worker.runtime.workflow_sandbox import WORKFLOW_SANDBOX
from workflows.admission import AdmissionInterceptor

BEGUN_EVENT = EventType.EVENT_TYPE_WORKFLOW_TASK_COMPLETED
REPLAY_ERROR = re.compile(r'message: "(?:\[TMPRL1100\] )?(.+?)", source')
log = structlog.get_logger("quorate.daemon")


async def refuse_incompatible_operations(operations: OperationsClient, workflows: Iterable[type] = WORKFLOWS) -> None:
    """Raise OtherVersion, which names every open operation that this code would continue differently."""
    incompatible: list[tuple[OperationRun, str]] = []
    for run, history in await read_open_histories(operations):
        difference = await find_replay_difference(tuple(workflows), history)
        log.info("open operation", operation=run.operation, begun_by=run.version, goes_on=not difference)
        incompatible += [(run, difference)] if difference else []
    if incompatible:
        raise OtherVersion(
            "; ".join(format_incompatible_operation(*each) for each in incompatible),
            next=advise_old_version(operations, incompatible[0][0]),
        )


async def read_open_histories(operations: OperationsClient) -> list[tuple[OperationRun, WorkflowHistory]]:
    """Read the history of every open operation. If the server does not answer, the daemon does not start."""
    try:
        runs = await operations.list_unfinished_runs()
        return [(each, await operations.get_run_handle(each).fetch_history()) for each in runs]
    except RPCError as error:
        raise build_refused_error(operations.settings, get_server_address(operations.settings), error) from error


async def find_replay_difference(workflows: tuple[type, ...], history: WorkflowHistory) -> str:
    """Return the difference between this code and the history; empty if there is none, or no decision yet."""
    if not any(event.event_type == BEGUN_EVENT for event in history.events):
        return ""
    replayer = Replayer(
        workflows=workflows,
        data_converter=DATA_CONVERTER,
        workflow_runner=WORKFLOW_SANDBOX,
        interceptors=[AdmissionInterceptor()],
        runtime=get_silent_runtime(),
    )
    result = await replayer.replay_workflow(history, raise_on_replay_failure=False)
    if result.replay_failure is None:
        return ""
    message = " ".join(str(result.replay_failure).split())
    match = REPLAY_ERROR.search(message)
    return match[1] if match else message


def format_incompatible_operation(run: OperationRun, difference: str) -> str:
    starter = f"Quorate {run.version}" if run.version else "another version"
    starter = f"another build of {starter}" if run.version == get_version() else starter
    subject = f"{run.operation or run.workflow_id} on {run.cluster or 'an unknown cluster'}"
    return f"Quorate {get_version()} cannot continue {subject}, which {starter} started: {difference}"


def advise_old_version(operations: OperationsClient, run: OperationRun) -> Advice:
    condition = f"with Quorate {run.version}" if run.version else "with the version that started it"
    return operations.settings.advise("up --detach", comment=f"{condition}, until it has ended")
