"""Record a person's choice at a hold, or their cancel, in the audit trail."""

from dataclasses import dataclass

from temporalio import activity

from activities.engine.audited import OpenJournal
from quorate.audit import DECISION_STEP, AuditedAct
from quorate.converge import ActRun
from quorate.engine.approval import format_expiry
from quorate.engine.decisions import Decision
from quorate.errors import Failed, Unreachable


@dataclass(frozen=True)
class DecisionActivities:
    journals: OpenJournal

    @activity.defn(name="decisions.record")
    def record_decision(self, decision: Decision) -> None:
        """Record the decision. A full disk is Unreachable, which is retried: it must not end the operation."""
        operation, actor = decision.operation, decision.actor
        argv = (decision.verb, operation, *decision.arguments, "--at", format_expiry(decision.at))
        act = AuditedAct(operation, DECISION_STEP, decision.cluster, argv, actor, login=decision.login)
        journal = self.journals(operation)
        try:
            journal.outcome(journal.intent(act), ActRun(decision.verb, 0, f"{decision.verb} by {actor}", decision.at))
        except Failed as error:
            raise Unreachable(f"{error}; the write is repeated until it succeeds") from error
