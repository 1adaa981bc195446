"""Upgrade etcd, one member after another."""

from contextlib import suppress
from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.approved_plan import Step
    from quorate.engine.operation import OperationRequest, OperationResult, StepRecord
    from quorate.engine.options import UpgradeOptions
    from quorate.engine.step_input import ClusterStepInput, NodeStepInput
    from quorate.engine.step_results import V2Check
    from quorate.rolling.upgrade import RUNBOOK, SANDBOX_VERBS, SOAK_STEP
    from workflows.plan_execution import StepAnswer
    from workflows.rolling_operation import RollingOperation


@workflow.defn(name=RUNBOOK.name)
class Upgrade(RollingOperation):
    runbook = RUNBOOK

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    async def run_at_place(
        self, step_input: NodeStepInput | ClusterStepInput, verb: str, key: str, step: Step
    ) -> StepAnswer:
        if verb == SOAK_STEP.verb:
            await self.wait_for_soak(step)
        if verb in SANDBOX_VERBS and isinstance(step_input, ClusterStepInput):
            settings, options = self.request.settings, self.request.options
            on_member = isinstance(options, UpgradeOptions) and options.upgrade and options.upgrade.on_member
            step_input = replace(step_input, settings=settings.with_member_sandbox() if on_member else settings)
        answer = await super().run_at_place(step_input, verb, key, step)
        if answer.receipt and (member := V2Check.read([answer.receipt]).unchecked):
            remark = f"{member} was not checked for keys of the v2 API: no etcdutl there has `check v2store`"
            self.remarks = (*self.remarks, remark)
        return answer

    async def wait_for_soak(self, step: Step) -> None:
        """Wait, until a cancel at the latest. The memo lets scheduled backups run meanwhile."""
        self.show_step(StepRecord(step.key, "cluster", "running", workflow.time()))
        workflow.upsert_memo({"waits": True})
        with suppress(TimeoutError):
            await workflow.wait_condition(
                lambda: bool(self.cancelled_by), timeout=step.expected_s, timeout_summary="soak"
            )
        workflow.upsert_memo({"waits": False})
