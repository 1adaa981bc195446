"""Show what an open operation waits for: an approval, a person's choice, or the next attempt of a step."""

import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from quorate.text.control_characters import show_on_one_line
from worker.cli.common.context import CliContext
from worker.cli.views.terminal import join_lines

if TYPE_CHECKING:
    from quorate.engine.operation import AwaitedApproval
    from worker.runtime.activity_status import ActivityStatus
    from worker.runtime.operations_client import OperationStatus

APPROVAL, CHOICE = "approval", "choice"
SLOW_MEMBER_S = 60.0  # a step of one member begins when all have served for a while
SLOW_S = 10.0  # a step that has moved no bytes for this long may wait for a node or store that does not answer


def get_awaited_answer(glimpse: "OperationStatus") -> str:
    """Return which kind of answer from a person it waits for, or nothing. A drill also waits if its child does."""
    if glimpse.closed:
        return ""
    if glimpse.awaiting or glimpse.hold:
        return APPROVAL if glimpse.awaiting else CHOICE
    return get_awaited_answer(glimpse.inner) if glimpse.inner else ""


def format_state(state: str, waiting: str) -> str:
    """Format the state for people; in JSON `state` is the word that Temporal uses."""
    return {APPROVAL: "waits for approval", CHOICE: "held"}.get(waiting, state)


def format_approval(awaiting: "AwaitedApproval", operation: str, here: CliContext) -> str:
    """Show who has approved, who may, the deadline, the reason, and the command to approve."""
    from quorate.engine.approval import UNPROVED_APPROVAL, format_expiry

    given = ", ".join(awaiting.approved_by) or "none"
    may = ", ".join(awaiting.asked) or ("no other person" if awaiting.approvers else "any other person")
    proof = ", with an SSH key" if awaiting.signers else f" ({UNPROVED_APPROVAL}: the inventory lists no SSH keys)"
    counted = f"{len(awaiting.approved_by)} of {awaiting.people} approved ({given})"
    return join_lines(
        (
            f"waits for approval until {format_expiry(awaiting.until)}: {counted}; can approve: {may}{proof}",
            *([f"  reason: {awaiting.reason}"] if awaiting.reason else []),
            f"  {here.format_advice(format_approval_command(awaiting, operation))}",
        )
    )


def format_approval_command(awaiting: "AwaitedApproval", operation: str) -> str:
    """Return the command without `--as`: the approver would otherwise use another person's name."""
    return f"quorate approve {operation} --digest {awaiting.digest}" + (" --key FILE" if awaiting.signers else "")


def approval_json(awaiting: "AwaitedApproval", operation: str, here: CliContext) -> dict[str, Any]:
    """The awaited approval as JSON."""
    from quorate.engine.approval import format_expiry

    return {
        "digest": awaiting.digest,
        "until": format_expiry(awaiting.until),
        "people": awaiting.people,
        "approved_by": list(awaiting.approved_by),
        "approvers": list(awaiting.asked),
        "signed": bool(awaiting.signers),
        "reason": awaiting.reason or None,
        "command": here.format_advice(format_approval_command(awaiting, operation)),
    }


def attempts_json(glimpse: "OperationStatus") -> list[dict[str, Any]]:
    """Running steps as JSON: the attempt, why the last one failed, and when the next one begins."""
    return [
        {
            "step": find_running_step(glimpse, each),
            "host": each.place,
            "attempt": each.attempt,
            "last_error": each.failure or None,
            "next_attempt": format_utc_time(each.next_at) if each.next_at else None,
        }
        for each in glimpse.heard
    ]


def format_failing_steps(glimpse: "OperationStatus") -> Iterator[str]:
    """Yield a line for each step that has failed and is being retried."""
    from worker.cli.views.step_tree import get_step_title

    for each in glimpse.heard:
        if each.failure and each.attempt > 1:
            progress, step = glimpse.progress, find_running_step(glimpse, each)
            name = get_step_title(progress, step) if progress and step else "a step"
            # The rest is a node's log, which differs with each attempt. A step that gives up prints all of it.
            first_line, *rest = each.failure.strip().split("\n")
            yield f"retries  {name} ({each.place}): {show_on_one_line(first_line)}{' …' if rest else ''}"


def format_slow_steps(glimpse: "OperationStatus", here: CliContext) -> Iterator[str]:
    """Yield a line for each step that makes no progress for a while, with the command that finds the silent part."""
    from worker.cli.views.step_tree import name_step_and_hosts, parse_byte_count

    hosts: dict[str, list[str]] = {}
    for each in glimpse.heard:
        step, moves = find_running_step(glimpse, each), parse_byte_count(each.text)
        if step and each.since and time.time() - each.since >= get_slow_time(step) and not (moves or each.failure):
            hosts.setdefault(step, []).append(each.place)
    for step, names in hosts.items():
        assert glimpse.progress, "it has the step"
        about = name_step_and_hosts(glimpse.progress, step, names)
        doctor = here.format_advice(f"quorate doctor {glimpse.found.cluster}")
        yield f"waits    {about}: not finished after {get_slow_time(step):.0f} s. If it does not end, run: {doctor}"


def get_slow_time(step: str) -> float:
    """Return when a step counts as slow. Those of one member are named `defrag:etcd-1`."""
    return SLOW_MEMBER_S if ":" in step else SLOW_S


def format_waiting(glimpse: "OperationStatus", here: CliContext) -> Iterator[str]:
    """Yield everything that the operation waits for, for people."""
    if glimpse.closed:
        return
    if glimpse.hold:
        hold, choices = glimpse.hold, here.format_advice(format_choices(glimpse))
        yield join_lines((f"is held at step {hold.step}: {hold.reason}", f"  {choices}"))
    yield from format_notes(glimpse, here)


def format_notes(glimpse: "OperationStatus", here: CliContext) -> Iterator[str]:
    """Yield the notes to show while following. A held child of a drill does not end the following."""
    if glimpse.awaiting:
        yield format_approval(glimpse.awaiting, glimpse.found.operation, here)
    yield from format_failing_steps(glimpse)
    yield from format_slow_steps(glimpse, here)
    if glimpse.inner:
        for line in format_waiting(glimpse.inner, here):
            yield f"{glimpse.inner.found.operation} {line}"


def format_choices(glimpse: "OperationStatus") -> str:
    """Return the commands that answer a hold, on one line."""
    assert glimpse.hold
    return "  # or: ".join(f"quorate {choice} {glimpse.found.operation}" for choice in glimpse.hold.choices)


def find_running_step(glimpse: "OperationStatus", heard: "ActivityStatus") -> str | None:
    """Return the step that runs on the node or store of this activity."""
    steps = glimpse.progress.steps if glimpse.progress else ()
    return next((each.id for each in steps if (each.host, each.state) == (heard.place, "running")), None)


def format_utc_time(at: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(at))


def open_operation_json(glimpse: "OperationStatus", here: CliContext) -> dict[str, Any]:
    """The JSON fields of a running operation, in addition to its `state`."""
    at = glimpse.inner or glimpse
    return {
        "waits_for": get_awaited_answer(glimpse) or None,
        "approval": approval_json(at.awaiting, at.found.operation, here) if at.awaiting else None,
        "attempts": attempts_json(at),
    }
