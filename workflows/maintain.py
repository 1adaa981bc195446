"""Maintain a cluster. It is planned, approved and carried out as a restore is, but moves no data."""

from dataclasses import replace

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.approved_plan import Step
    from quorate.engine.operation import OperationRequest, OperationResult
    from quorate.engine.plan import Plan
    from quorate.restore.outage import merge_facts
    from quorate.runbooks.maintain import FULL_OUTCOME, RUNBOOK
    from quorate.runbooks.restore import RELEASE_STEP
    from workflows.rolling_operation import RollingOperation


@workflow.defn(name=RUNBOOK.name)
class Maintain(RollingOperation):
    runbook = RUNBOOK
    is_recovery = True  # from a full quota
    full = ""  # what fills the quota, if etcd still refuses writes
    tight = ""  # what fills most of it

    @workflow.run
    async def run(self, request: OperationRequest) -> OperationResult:
        return await super().run(request)

    def is_needless(self, step: Step) -> bool:
        return super().is_needless(step) or (bool(self.full) and step.key != RELEASE_STEP.key)

    def learnt(self, plan: Plan, step: Step) -> Plan:
        facts = merge_facts(each.receipt for each in self.answers.get(step.key, ()) if each.receipt)
        if step.key == "disarm":
            self.full, self.tight = facts.get("full", ""), facts.get("tight", "")
        if undrained := facts.get("undrained"):
            self.remarks = (*self.remarks, f"API servers waited while {step.member} was defragmented ({undrained})")
        return plan

    def result(self, plan: Plan, outcome: str, began: float) -> OperationResult:
        whole = super().result(plan, outcome, began)
        if outcome != self.runbook.success:
            return whole
        findings = tuple(each for each in (*whole.findings, self.full, self.tight) if each)
        return replace(whole, outcome=FULL_OUTCOME if self.full else outcome, findings=findings)
