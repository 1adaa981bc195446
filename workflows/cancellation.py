"""What a cancel does: it is recorded like other decisions, stops the work, and lets the cleanup go on."""

import asyncio
import sys
from collections.abc import Coroutine
from dataclasses import dataclass, field
from typing import Any, ClassVar

from temporalio import workflow
from temporalio.exceptions import ApplicationError

with workflow.unsafe.imports_passed_through():
    from quorate.common.errors import Refusal
    from quorate.common.released_strings import CANCELLED, encode_decision
    from quorate.engine.approval import Decision, build_reason_option
    from quorate.runbooks.row import Runbook
    from workflows import timeouts


# Run cleanup that a cancel does not interrupt, such as the removal of temporary data.


async def finish_despite_cancel[T](work: Coroutine[Any, Any, T]) -> T:
    """Return the result of `work`, however often the caller is cancelled meanwhile."""
    task = asyncio.create_task(work)
    while not task.done():
        try:
            await asyncio.shield(task)
        except asyncio.CancelledError:
            continue
    return task.result()


def is_abandoned() -> bool:
    """Tell a `finally` that Python is closing a run which a stopped worker has left in its cache.

    That can happen in the thread of another workflow, which would get the commands of the cleanup. The next worker
    continues the run from its history.
    """
    return isinstance(sys.exception(), GeneratorExit)


# Bring the decisions of people into the audit trail.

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


# The cancel of a drill or a proof: it stops their work, and the workflow then cleans up as after any other end.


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
