"""Give a member another address."""

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.runbooks.update_member import RUNBOOK
    from workflows.rolling_operation import RollingOperation


@workflow.defn(name=RUNBOOK.name)
class UpdateMember(RollingOperation):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)
