"""Start an operation from another one, with the id and the memo that the command line would use."""

from dataclasses import dataclass
from typing import Any, Protocol

from temporalio import workflow
from temporalio.common import SearchAttributeKey, SearchAttributePair, TypedSearchAttributes
from temporalio.exceptions import ApplicationError
from temporalio.exceptions import TimeoutError as TemporalTimeoutError
from temporalio.workflow import ChildWorkflowCancellationType, ChildWorkflowHandle, ParentClosePolicy

with workflow.unsafe.imports_passed_through():
    from quorate.common.operation_ids import format_operation_id
    from quorate.runbooks.table import get_lock
    from workflows import timeouts


class ChildRequest(Protocol):
    @property
    def operation(self) -> str: ...

    @property
    def cluster(self) -> str: ...

    @property
    def actor(self) -> str: ...


@dataclass(frozen=True, slots=True)
class ChildPolicy:
    """What happens to the child when its parent is cancelled or closed."""

    on_cancel: ChildWorkflowCancellationType
    on_close: ParentClosePolicy


INDEPENDENT_CHILD = ChildPolicy(ChildWorkflowCancellationType.ABANDON, ParentClosePolicy.ABANDON)
BOUND_CHILD = ChildPolicy(ChildWorkflowCancellationType.WAIT_CANCELLATION_COMPLETED, ParentClosePolicy.REQUEST_CANCEL)


async def start_child_operation[T](
    kind: str,
    request: ChildRequest,
    result_type: type[T],
    attributes: tuple[str, ...],
    version: str,
    policy: ChildPolicy,
) -> ChildWorkflowHandle[Any, T]:
    """Start a child operation on the parent's queue.

    Its workflow id is fixed, so only one runs at a time. Its memo makes it visible to commands.
    """
    memo = {"operation": request.operation, "cluster": request.cluster, "kind": kind, "actor": request.actor}
    return await workflow.start_child_workflow(
        kind,
        request,
        id=timeouts.get_server_names().workflow(request.cluster, get_lock(kind)),
        task_queue=workflow.info().task_queue,
        result_type=result_type,
        cancellation_type=policy.on_cancel,
        parent_close_policy=policy.on_close,
        memo={**memo, "version": version},
        search_attributes=build_search_attributes(attributes, kind, request),
        static_summary=f"{request.operation} by {request.actor}",
    )


def make_operation_id(kind: str) -> str:
    return format_operation_id(kind, int(workflow.time() * 1000), workflow.random().getrandbits(80))


def build_search_attributes(attributes: tuple[str, ...], kind: str, request: ChildRequest) -> TypedSearchAttributes:
    """Build the search attributes that the server has: an unknown one would prevent the start."""
    values = zip(attributes, (request.cluster, kind, request.operation), strict=False)
    return TypedSearchAttributes(
        [SearchAttributePair(SearchAttributeKey.for_keyword(name), value) for name, value in values if name]
    )


def format_error(error: BaseException) -> str:
    """Return the message of the error or time-out that has ended an activity or a child."""
    while error.__cause__ is not None and not isinstance(error, ApplicationError | TemporalTimeoutError):
        error = error.__cause__
    return timeouts.describe_failure(error)
