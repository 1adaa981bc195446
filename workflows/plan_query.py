"""Carry a command's query for a plan to the daemon."""

from temporalio import workflow
from temporalio.common import RetryPolicy

with workflow.unsafe.imports_passed_through():
    from quorate.engine.plan_query import ANSWER_ACTIVITY, QUERY_TIMEOUT, QUERY_WORKFLOW, PlanAnswer, PlanQuery
    from workflows import timeouts


@workflow.defn(name=QUERY_WORKFLOW)
class PlanQueryWorkflow:
    @workflow.run
    async def run(self, query: PlanQuery) -> PlanAnswer:
        """Ask once. After a failure, the command makes the plan itself."""
        answer: PlanAnswer = await workflow.execute_activity(
            ANSWER_ACTIVITY,
            query,
            result_type=PlanAnswer,
            start_to_close_timeout=QUERY_TIMEOUT,
            heartbeat_timeout=timeouts.HEARTBEAT,
            retry_policy=RetryPolicy(maximum_attempts=1),
        )
        return answer
