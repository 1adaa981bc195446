"""Thaw a cluster. It is planned, approved and carried out as a restore is, but moves no data."""

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.runbooks.thaw import RUNBOOK
    from workflows.restore import Restore


@workflow.defn(name=RUNBOOK.name)
class Thaw(Restore):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)
