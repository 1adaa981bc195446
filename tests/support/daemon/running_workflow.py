"""A workflow that runs until it is ended."""

from temporalio import workflow

SLEEPING_QUEUE = "held-tests"


@workflow.defn(name="holder", sandboxed=False)
class SleepingWorkflow:
    @workflow.run
    async def run(self) -> None:
        await workflow.sleep(600)
