"""Maintain a cluster. It moves no data."""

from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.cluster.outage_causes import advise_larger_quota
    from quorate.engine.approved_plan import Step
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.engine.plan import Plan
    from quorate.engine.step_results import Compaction, Defragmentation, QuotaState
    from quorate.restore.runbook import RELEASE_STEP
    from quorate.rolling.maintain import RUNBOOK
    from quorate.runbooks.row import FULL_OUTCOME
    from workflows.rolling_operation import RollingOperation


@workflow.defn(name=RUNBOOK.name)
class Maintain(RollingOperation):
    runbook = RUNBOOK
    full_quota_finding = ""  # what fills the quota, if etcd still refuses writes
    tight_quota_finding = ""  # what fills most of it
    filled_bytes = 0  # the size of that database

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    def is_needless(self, step: Step) -> bool:
        return super().is_needless(step) or (bool(self.full_quota_finding) and step.key != RELEASE_STEP.key)

    def update_plan(self, plan: Plan, step: Step) -> Plan:
        receipts = self.list_receipts(step.key)
        if step.key == "disarm":
            quota = QuotaState.read(receipts)
            self.full_quota_finding, self.tight_quota_finding = quota.full or "", quota.tight or ""
            self.filled_bytes = quota.db_bytes or 0
        if reason := Defragmentation.read(receipts).undrained:
            self.remarks = (*self.remarks, f"API servers waited while {step.member} was defragmented ({reason})")
        if warning := Compaction.read(receipts).change_log:
            self.remarks = (*self.remarks, warning)
        return plan

    def build_result(self, plan: Plan, outcome: str, started_at: float) -> OperationResult:
        result = super().build_result(plan, outcome, started_at)
        if outcome != self.runbook.success:
            return result
        findings = tuple(
            each for each in (*result.findings, self.full_quota_finding, self.tight_quota_finding) if each
        )
        if self.filled_bytes:
            advice = advise_larger_quota(self.request.settings, self.request.cluster, self.filled_bytes)
            result = replace(result, next=str(advice))
        return replace(result, outcome=FULL_OUTCOME if self.full_quota_finding else outcome, findings=findings)
