"""Prune a cluster's backups."""

from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.backup_runbooks.prune import (
        PRUNE_STEPS,
        RUNBOOK,
        PruneDecision,
        PruneRequest,
        PruneResult,
        PruneStepInput,
    )
    from quorate.engine.operation import OperationProgress
    from workflows.linear import LinearOperation


@workflow.defn(name=RUNBOOK.name)
class Prune(LinearOperation):
    runbook = RUNBOOK
    steps = PRUNE_STEPS

    @workflow.init
    def __init__(self, request: PruneRequest) -> None:
        self.task: PruneStepInput = PruneStepInput(request, PRUNE_STEPS[0].key, 0)

    @workflow.run
    async def run(self, _: PruneRequest) -> PruneResult:
        """Apply the retention rules, remove backups, then seal the record."""
        result: PruneResult = await self.run_and_seal()
        return result

    async def run_steps(self) -> PruneResult:
        decision = await self.run_next_step(PruneDecision)
        self.task = replace(self.task, judgement=decision)
        return await self.run_next_step(PruneResult)

    @workflow.query
    def progress(self) -> OperationProgress:
        return self.build_progress()
