"""Carry a command's query for a plan or for a rehearsal to the daemon."""

from temporalio import workflow
from temporalio.common import RetryPolicy

from quorate.engine.plan_query import QUERY_WORKFLOW, REHEARSAL_WORKFLOW
from workflows import timeouts

with workflow.unsafe.imports_passed_through():
    from quorate.engine.plan_query import (
        ANSWER_ACTIVITY,
        QUERY_TIMEOUT,
        QUERY_WORKFLOW,
        REHEARSAL_ACTIVITY,
        REHEARSAL_WORKFLOW,
        PlanAnswer,
        PlanQuery,
        RehearsalQuery,
    )
    from workflows import timeouts


@workflow.defn(name=QUERY_WORKFLOW)
class PlanQueryWorkflow:
    @workflow.run
    async def run(self, query: PlanQuery) -> PlanAnswer:
        return await ask_daemon(ANSWER_ACTIVITY, query, PlanAnswer)


@workflow.defn(name=REHEARSAL_WORKFLOW)
class RehearsalQueryWorkflow:
    @workflow.run
    async def run(self, query: RehearsalQuery) -> str:
        return await ask_daemon(REHEARSAL_ACTIVITY, query, str)


async def ask_daemon[T](activity: str, query: object, result_type: type[T]) -> T:
    """Ask once. After a failure, the command does the work itself."""
    answer: T = await workflow.execute_activity(
        activity,
        query,
        result_type=result_type,
        start_to_close_timeout=QUERY_TIMEOUT,
        heartbeat_timeout=timeouts.HEARTBEAT,
        retry_policy=RetryPolicy(maximum_attempts=1),
    )
    return answer
