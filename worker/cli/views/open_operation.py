"""Show what an open operation waits for: an approval, a person's choice, or the next attempt of a step."""

from collections.abc import Iterator

from quorate.common.actor_names import NOT_VERIFIED
from quorate.common.advice import AdviceFormat
from quorate.common.control_characters import show_on_one_line
from worker.cli.views.progress import format_ended_lines
from worker.cli.views.terminal import ViewStyle, join_lines
from worker.service.operations.open_operation import (
    advise_approval,
    advise_hold_choices,
    describe_signing_keys,
    find_running_step,
    list_remaining_signers,
    list_retried_activities,
    list_slow_steps,
    name_held_step,
    needs_passkey,
)
from worker.service.text.steps import describe_slow_step, get_step_title
lazy from quorate.engine.approval import describe_requester, format_expiry
lazy from quorate.engine.operation import AwaitedApproval
lazy from worker.runtime.operations_client import OperationStatus


def format_waiting(status: OperationStatus, format_advice: AdviceFormat, console_url: str = "") -> Iterator[str]:
    """Yield everything that the operation waits for."""
    if status.is_closed:
        return
    if hold := status.hold:
        choices = format_advice(advise_hold_choices(status))
        yield join_lines((f"is held at {name_held_step(hold)}: {hold.short_reason}", f"  {choices}"))
    yield from format_notes(status, format_advice, console_url)


def format_progress_lines(status: OperationStatus, style: ViewStyle) -> Iterator[str]:
    """Yield a line for each phase that has ended, or with `--verbose` for each step, and the notes."""
    if status.progress:
        runbook = "" if style.is_verbose else status.run.kind
        yield from format_ended_lines(
            runbook, status.progress, is_closed=status.is_closed, has_all_steps=status.run.has_step_history
        )
    yield from format_notes(status, style.format_advice, style.console_url)
    if status.note:
        yield status.note


def format_notes(status: OperationStatus, format_advice: AdviceFormat, console_url: str = "") -> Iterator[str]:
    """Yield the notes to show while following. A held child of a drill does not end the following."""
    yield from status.progress.notes if status.progress else ()
    if status.awaiting:
        yield format_approval(status.awaiting, status.run.operation, format_advice, console_url)
    yield from format_failing_steps(status)
    yield from format_slow_steps(status, format_advice)
    if child := status.child:
        yield from (f"{child.run.operation} {line}" for line in format_waiting(child, format_advice, console_url))


def format_approval(
    awaiting: AwaitedApproval, operation: str, format_advice: AdviceFormat, console_url: str = ""
) -> str:
    """Show who has approved, who may, the deadline, the reason, and how to approve."""
    approvers = ", ".join(awaiting.approved_by) or "none"
    candidates = ", ".join(awaiting.remaining_approvers) or (
        "no other person" if awaiting.approvers else "any other person"
    )
    signers = list_remaining_signers(awaiting)
    ways = []
    if any(each.has_passkey for each in signers):
        ways.append(f"  in the console: {console_url}/operations/{operation}")
    if not needs_passkey(awaiting):
        ways.append(f"  {format_advice(advise_approval(awaiting, operation))}")
    keys = describe_signing_keys(signers)
    proof = f", with {keys}" if keys else f" ({NOT_VERIFIED}: the inventory lists no SSH keys)"
    count = f"{len(awaiting.approved_by)} of {awaiting.people} approved ({approvers})"
    return join_lines(
        (
            f"waits for approval until {format_expiry(awaiting.until)}: {count}; can approve: {candidates}{proof}",
            *([f"  {describe_requester(awaiting)}"] if awaiting.requester else []),
            *([f"  reason: {awaiting.reason}"] if awaiting.reason else []),
            *ways,
        )
    )


def format_failing_steps(status: OperationStatus) -> Iterator[str]:
    """Yield a line for each step that has failed and is being retried."""
    for activity in list_retried_activities(status):
        step = find_running_step(status, activity)
        title = get_step_title(status.progress, step) if status.progress and step else "a step"
        # The rest is a node's log, which differs with each attempt. A step that gives up prints all of it.
        first_line, *rest = activity.failure.strip().split("\n")
        yield f"retries  {title} ({activity.place}): {show_on_one_line(first_line)}{' …' if rest else ''}"


def format_slow_steps(status: OperationStatus, format_advice: AdviceFormat) -> Iterator[str]:
    """Yield a line for each step that makes no progress for a while, with the command that finds the silent part."""
    for each in list_slow_steps(status):
        assert status.progress, "it has the step"
        yield f"waits    {describe_slow_step(status.progress, each)} {format_advice(each.advice)}"
