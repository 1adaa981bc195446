"""Remove data that earlier operations kept on nodes. It is planned, approved and carried out as a restore is."""

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.runbooks.tidy import RUNBOOK
    from workflows.restore import Restore


@workflow.defn(name=RUNBOOK.name)
class Tidy(Restore):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)
