"""Bring the decisions of people into the audit trail."""

from dataclasses import dataclass, field

from temporalio import workflow

with workflow.unsafe.imports_passed_through():
    from quorate.engine.decisions import Decision
    from workflows import timeouts
    from workflows.uncancellable import finish_despite_cancel

# A run keeps its first answer to a patch. With one for all, a decision before an upgrade would hide every later one.
FIRST_DECISION_PATCH, DECISION_PATCH = "decisions are in the audit trail", "decision {} is recorded"


@dataclass
class DecisionLog:
    """An Update only notes its decision, so that it answers at once. The workflow writes it later."""

    operation: str
    cluster: str
    unwritten: list[Decision] = field(default_factory=list)
    count: int = 0  # of the decisions that have left `unwritten`

    def note_decision(self, verb: str, *arguments: str, actor: str, login: str) -> None:
        self.unwritten.append(Decision(self.operation, self.cluster, verb, actor, login, workflow.time(), arguments))

    async def write_decisions(self, *, bulk: bool = False) -> None:
        """Write what has been noted. With `bulk`, the queue of the backups does it."""
        while self.unwritten:
            decision, self.count = self.unwritten.pop(0), self.count + 1
            if workflow.patched(DECISION_PATCH.format(self.count) if self.count > 1 else FIRST_DECISION_PATCH):
                options = timeouts.build_record_options(bulk=bulk)
                await finish_despite_cancel(workflow.execute_activity("decisions.record", decision, **options))
