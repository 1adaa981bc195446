"""The answers about an open operation: what it waits for, its steps, and the commands that steer it."""

from collections.abc import Sequence

from quorate.common.advice import Advice
from quorate.common.times import format_iso_time
from worker.service.answer import ABSENT, Answer, to_json_value
from worker.service.operations.open_operation import advise_approval, find_running_step, get_awaited_answer
lazy from quorate.engine.approval import format_expiry
lazy from quorate.engine.operation import AwaitedApproval
lazy from worker.runtime.operations_client import OperationStatus


class ApprovalAnswer(Answer, heading="An approval"):
    digest: str
    """The digest of the plan to approve."""
    until: str
    """The time at which the wait ends."""
    people: int
    """The number of people who have to approve."""
    approved_by: Sequence[str]
    """The names of those who have approved."""
    approvers: Sequence[str]
    """The names of those who are asked to approve."""
    signed: bool
    """True if an approval needs a signature by an SSH key."""
    reason: str | None
    """The reason that the requester has given."""
    command: Advice
    """The command that approves the plan."""


def build_approval_answer(awaiting: AwaitedApproval, operation: str) -> ApprovalAnswer:
    return ApprovalAnswer.build_from(
        awaiting,
        until=format_expiry(awaiting.until),
        approvers=awaiting.remaining_approvers,
        signed=bool(awaiting.signers),
        reason=awaiting.reason or None,
        command=advise_approval(awaiting, operation),
    )


class AttemptAnswer(Answer):
    step: str | None
    """The id of the step. It is null until the progress of the operation has that step."""
    host: str
    """The node or store on which it works."""
    attempt: int
    """The number of the present attempt."""
    last_error: str | None
    """Why the previous attempt failed."""
    next_attempt: str | None
    """The time at which the next attempt begins."""


def build_attempt_answers(status: OperationStatus) -> list[AttemptAnswer]:
    return [
        AttemptAnswer(
            step=find_running_step(status, each),
            host=each.place,
            attempt=each.attempt,
            last_error=each.failure or None,
            next_attempt=format_iso_time(each.next_attempt_at) if each.next_attempt_at else None,
        )
        for each in status.activities
    ]


class RunningOperation(Answer, heading="A running operation"):
    # A row of `operations ls` has these fields only while its operation runs.
    waits_for: str | None = ABSENT
    """What the operation needs from a person: an `approval`, or a `choice` because it is held. It is null if it needs
    nothing."""
    approval: ApprovalAnswer | None = ABSENT
    """The [approval](#an-approval) for which it waits."""
    attempts: Sequence[AttemptAnswer] = ABSENT
    """One object for each step that runs now on a host."""


def build_running_operation(status: OperationStatus) -> RunningOperation:
    """Describe what the operation waits for. A drill shows the approval and the attempts of its child."""
    active = status.child or status
    return RunningOperation(
        waits_for=get_awaited_answer(status) or None,
        approval=build_approval_answer(active.awaiting, active.run.operation) if active.awaiting else None,
        attempts=build_attempt_answers(active),
    )


class StepAnswer(Answer):
    id: str
    """The id of the step."""
    host: str
    """The node on which the step ran."""
    state: str
    """One of `pending`, `running`, `done`, `failed` or `skipped`."""
    started: float | None
    """The start of the step, in seconds since 1970."""
    duration_s: float | None
    """The time that the step took."""
    attempt: int | None
    """The number of the present attempt. This field and the next two appear only while the operation is open."""
    last_error: str | None
    """Why the previous attempt failed."""
    next_attempt: str | None
    """The time at which the next attempt begins."""


def build_step_answers(status: OperationStatus) -> list[StepAnswer]:
    """Describe the steps so far. A running step has its attempt."""
    attempts = {(each.step, each.host): each for each in build_attempt_answers(status)}
    steps, no_attempt = status.progress.steps if status.progress else (), AttemptAnswer.build_empty()
    return [
        StepAnswer.build_from(attempts.get((step.id, step.host), no_attempt), **to_json_value(step)) for step in steps
    ]


class DecisionAnswer(Answer, heading="quorate approve, retry, skip, cancel"):
    operation: str
    done: str
    """One sentence that says what the operation has accepted."""
    next: Advice = ABSENT
    """The command that follows the operation."""
    approval: ApprovalAnswer = ABSENT
    """The [approval](#an-approval) for which [the running operation](#a-running-operation) waits. Only `approve`
    without a digest or with `--dry-run` has this field, and `--dry-run` repeats it as `plan`."""
    message: str = ABSENT
    """The text to sign. Only `approve --print-message` has this field."""
