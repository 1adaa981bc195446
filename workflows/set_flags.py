"""Change flags of etcd, one member after another."""

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.runbooks.set_flags import RUNBOOK
    from workflows.rolling_operation import RollingOperation


@workflow.defn(name=RUNBOOK.name)
class SetFlags(RollingOperation):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)
