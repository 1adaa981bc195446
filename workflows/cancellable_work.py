"""The cancel of a drill or a proof: it stops their work, and the workflow then cleans up as after any other end."""

import asyncio
from typing import Any, ClassVar

from temporalio import workflow
from temporalio.exceptions import ApplicationError

with workflow.unsafe.imports_passed_through():
    from quorate.engine.decisions import build_reason_option
    from quorate.errors import Refusal
    from quorate.runbook import Runbook
    from quorate.text.released_strings import CANCELLED, encode_decision
    from workflows.decision_log import DecisionLog


class CancellableWork:
    """A workflow whose task `work` a person can cancel."""

    runbook: ClassVar[Runbook]
    idle_message: ClassVar[str]  # why a cancel is refused before and after the work

    def __init__(self, operation: str, cluster: str) -> None:
        self.work: asyncio.Task[Any] | None = None
        self.cancelled_by = ""
        self.cancellation = encode_decision(CANCELLED, "Temporal")  # until a person cancels through Quorate
        self.decision_log = DecisionLog(operation, cluster)

    @workflow.update
    def cancel(self, actor: str, login: str = "", reason: str = "") -> str:
        """Stop the work, and say what follows."""
        assert self.work, "the validator has checked it"
        self.cancelled_by, self.cancellation = actor, encode_decision(CANCELLED, actor, login=login, reason=reason)
        self.decision_log.note_decision("cancel", *build_reason_option(reason), actor=actor, login=login)
        self.work.cancel()
        return self.runbook.cancel_effect

    @cancel.validator
    def validate_cancel(self, actor: str, login: str = "", reason: str = "") -> None:  # noqa: ARG002 - a validator has the parameters of its Update
        if self.work is None or self.work.done():
            raise ApplicationError(self.idle_message, type=Refusal.kind)
