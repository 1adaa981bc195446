"""Pass the request of every workflow through the daemon's check before the workflow does anything.

The history records the admitted request, so an open operation keeps its settings whatever happens to the inventory.

The check is an interceptor, so the author of a new runbook cannot forget it.
"""

from typing import Any, Protocol, runtime_checkable

from temporalio import workflow
from temporalio.exceptions import ActivityError, ApplicationError
from temporalio.worker import (
    ExecuteWorkflowInput,
    Interceptor,
    WorkflowInboundInterceptor,
    WorkflowInterceptorClassInput,
)

from quorate.engine.plan_query import QUERY_WORKFLOW, REHEARSAL_WORKFLOW
from workflows import timeouts

with workflow.unsafe.imports_passed_through():
    from quorate.engine.plan_query import (
        QUERY_WORKFLOW,
        REHEARSAL_WORKFLOW,
    )
    from workflows import timeouts


# Pass the request of every workflow through the daemon's check before the workflow does anything.
#
# The history records the admitted request, so an open operation keeps its settings whatever happens to the inventory.
#
# The check is an interceptor, so the author of a new runbook cannot forget it.

ADMIT_ACTIVITY = "requests.admit"
ADMISSION_PATCH = "the daemon admits requests"
ADMISSION_S = 180.0  # an adoption reads the claims on all nodes
RENAMED_REQUEST_TYPES = {"OperationRequest": "RestoreRequest"}


@runtime_checkable
class HoldsRequest(Protocol):
    """A workflow that has received its request before it runs, in `workflow.init`."""

    def use_request(self, request: Any) -> None: ...


class AdmissionInterceptor(Interceptor):
    """The interceptor of every worker of a daemon, and of every replay of its histories."""

    def workflow_interceptor_class(self, input: WorkflowInterceptorClassInput) -> type[AdmittedWorkflow]:  # noqa: A002, ARG002
        return AdmittedWorkflow


class AdmittedWorkflow(WorkflowInboundInterceptor):
    async def execute_workflow(self, input: ExecuteWorkflowInput) -> Any:  # noqa: A002
        """Run the workflow with the admitted request. That of a child comes from the admitted one of its parent."""
        is_query = workflow.info().workflow_type in {QUERY_WORKFLOW, REHEARSAL_WORKFLOW}  # its activity checks it
        if workflow.info().parent is None and not is_query and workflow.patched(ADMISSION_PATCH):
            request = await ask_for_admission(input.args[0])
            input.args = [request]
            if isinstance(instance := workflow.instance(), HoldsRequest):
                instance.use_request(request)
        return await super().execute_workflow(input)


def get_wire_name(request_type: type) -> str:
    """Return the name by which the daemon learns the type of a request. Histories hold it, so it never changes."""
    return RENAMED_REQUEST_TYPES.get(request_type.__name__, request_type.__name__)


async def ask_for_admission(request: object) -> object:
    """Ask the daemon, on the queue of this workflow. `pyproject.toml` says why this is no local activity."""
    options = timeouts.build_step_options(ADMISSION_S)
    options["task_queue"] = workflow.info().task_queue
    try:
        return await workflow.execute_activity(
            ADMIT_ACTIVITY, args=[get_wire_name(type(request)), request], result_type=type(request), **options
        )
    except ActivityError as error:
        if isinstance(error.cause, ApplicationError):
            raise error.cause from None
        raise
