"""Pass the request of every workflow through the daemon's check before the workflow does anything.

The history records the admitted request, so an open operation keeps its settings whatever happens to the inventory.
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

from workflows import timeouts

ADMIT_ACTIVITY = "requests.admit"
ADMISSION_PATCH = "the daemon admits requests"
ADMISSION_S = 180.0  # an adoption reads the claims on all nodes


@runtime_checkable
class HoldsRequest(Protocol):
    """A workflow that has received its request before it runs, in `workflow.init`."""

    def use_request(self, request: Any) -> None: ...


class AdmissionInterceptor(Interceptor):
    """The interceptor of every worker of a daemon, and of every replay of its histories."""

    def workflow_interceptor_class(self, input: WorkflowInterceptorClassInput) -> type["AdmittedWorkflow"]:  # noqa: A002, ARG002
        return AdmittedWorkflow


class AdmittedWorkflow(WorkflowInboundInterceptor):
    async def execute_workflow(self, input: ExecuteWorkflowInput) -> Any:  # noqa: A002
        """Run the workflow with the admitted request. That of a child comes from the admitted one of its parent."""
        if workflow.info().parent is None and workflow.patched(ADMISSION_PATCH):
            admitted = await admit(input.args[0])
            input.args = [admitted]
            if isinstance(instance := workflow.instance(), HoldsRequest):
                instance.use_request(admitted)
        return await super().execute_workflow(input)


async def admit(request: object) -> object:
    """Ask the daemon, on the queue of this workflow. `pyproject.toml` says why this is no local activity."""
    options = timeouts.build_step_options(ADMISSION_S) | {"task_queue": workflow.info().task_queue}
    try:
        return await workflow.execute_activity(
            ADMIT_ACTIVITY, args=[type(request).__name__, request], result_type=type(request), **options
        )
    except ActivityError as error:
        if isinstance(error.cause, ApplicationError):
            raise error.cause from None
        raise
