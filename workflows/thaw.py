"""Thaw a cluster. It moves no data."""

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.runbooks.thaw import RUNBOOK
    from workflows.planned_operation import PlannedOperation


@workflow.defn(name=RUNBOOK.name)
class Thaw(PlannedOperation):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)
