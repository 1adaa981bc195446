"""Verify a cluster's backups in the store."""

from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.backup_runbooks.verify import (
        RUNBOOK,
        VERIFY_STEPS,
        DueVerifications,
        VerifyRequest,
        VerifyResult,
        VerifyStepInput,
    )
    from quorate.engine.operation import OperationProgress
    from workflows.linear import LinearOperation


@workflow.defn(name=RUNBOOK.name)
class Verify(LinearOperation):
    runbook = RUNBOOK
    steps = VERIFY_STEPS

    @workflow.init
    def __init__(self, request: VerifyRequest) -> None:
        self.task: VerifyStepInput = VerifyStepInput(request, VERIFY_STEPS[0].key, 0)

    @workflow.run
    async def run(self, _: VerifyRequest) -> VerifyResult:
        """Choose backups, verify them, then seal the record."""
        result: VerifyResult = await self.run_and_seal()
        return result

    async def run_steps(self) -> VerifyResult:
        due = await self.run_next_step(DueVerifications)
        self.task = replace(self.task, due=due)
        return await self.run_next_step(VerifyResult)

    @workflow.query
    def progress(self) -> OperationProgress:
        return self.build_progress()
