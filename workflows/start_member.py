"""Start a member whose process has failed."""

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.runbooks.start_member import RUNBOOK
    from workflows.rolling_operation import RollingOperation


@workflow.defn(name=RUNBOOK.name)
class StartMember(RollingOperation):
    runbook = RUNBOOK
    is_recovery = True

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)
