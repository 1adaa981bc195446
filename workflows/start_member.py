"""Start a member whose process has failed."""

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.operation import RestoreRequest, RestoreResult
    from quorate.runbooks.start_member import RUNBOOK
    from workflows.rolling_operation import RollingOperation


@workflow.defn(name=RUNBOOK.name)
class StartMember(RollingOperation):
    runbook = RUNBOOK
    is_recovery = True

    @workflow.run
    async def run(self, request: RestoreRequest) -> RestoreResult:
        return await super().run(request)
