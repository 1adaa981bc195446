"""What an open operation waits for: an approval, a person's choice, or a step. Also the command that answers it."""

import re
import time
from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.engine.procedure import load_procedure

if TYPE_CHECKING:
    from quorate.common.ssh_signatures import Signer
    from quorate.engine.operation import AwaitedApproval, Hold
    from worker.runtime.operation_status import ActivityStatus
    from worker.runtime.operations_client import OperationStatus

APPROVAL, CHOICE = "approval", "choice"
SLOW_MEMBER_S = 60.0  # a step of one member begins when all have served for a while
SLOW_S = 10.0  # a step that has moved no bytes for this long may wait for a node or store that does not answer
SLOW_FACTOR = 2  # a step is not slow before it has taken this many times its usual duration
BYTE_COUNT = re.compile(r"^(?P<count>\d+) (?:of (?P<total>\d+) )?(?P<unit>bytes|MiB) (?P<verb>.*)")


@dataclass(frozen=True, slots=True)
class SlowStep:
    """A step that has made no progress on `hosts` for `limit_s`. `advice` finds the part that does not answer."""

    step: str
    hosts: tuple[str, ...]
    limit_s: float
    advice: Advice


def get_awaited_answer(status: OperationStatus) -> str:
    """Return which kind of answer from a person it waits for, or nothing. A drill also waits if its child does."""
    if status.is_closed:
        return ""
    if status.awaiting or status.hold:
        return APPROVAL if status.awaiting else CHOICE
    return get_awaited_answer(status.child) if status.child else ""


def list_remaining_signers(awaiting: AwaitedApproval) -> tuple[Signer, ...]:
    return tuple(each for each in awaiting.signers if each.name not in awaiting.approved_by) or awaiting.signers


def needs_passkey(awaiting: AwaitedApproval) -> bool:
    """Tell whether nobody who may still approve has a key for the terminal."""
    return bool(awaiting.signers) and all(each.has_passkey for each in list_remaining_signers(awaiting))


def advise_approval(awaiting: AwaitedApproval, operation: str) -> Advice:
    """Return the command without `--as`: the approver would otherwise use another person's name."""
    return advise("approve", operation, "--digest", awaiting.digest, *(("--key", "FILE") if awaiting.signers else ()))


def advise_while_unapproved(awaiting: AwaitedApproval, operation: str) -> Advice:
    if needs_passkey(awaiting):
        return advise("watch", operation, comment="shows the page where a passkey approves, and waits")
    return advise_approval(awaiting, operation)


def describe_signing_keys(signers: Iterable[Signer]) -> str:
    return " or ".join(sorted({"a passkey" if each.has_passkey else "an SSH key" for each in signers}))


def name_held_step(hold: Hold) -> str:
    return f"the undo of step {hold.step}" if hold.is_undoing else f"step {hold.step}"


def advise_hold_choices(status: OperationStatus) -> Advice:
    """Return the first command that resolves the hold. Its comment names the others."""
    assert status.hold
    advice = NO_ADVICE
    for choice in reversed(status.hold.choices):
        command = advise(choice, status.run.operation)
        advice = command.with_comment("or", then=advice) if advice else command
    return advice


def find_running_step(status: OperationStatus, activity: ActivityStatus) -> str | None:
    """Return the step that runs on the node or store of this activity."""
    steps = status.progress.steps if status.progress else ()
    return next((each.id for each in steps if (each.host, each.state) == (activity.place, "running")), None)


def list_retried_activities(status: OperationStatus) -> list[ActivityStatus]:
    """List the activities that have failed and are tried again."""
    return [each for each in status.activities if each.failure and each.attempt > 1]


def list_slow_steps(status: OperationStatus) -> list[SlowStep]:
    """List the steps that have run for a while, and have neither moved bytes nor failed."""
    hosts: dict[str, list[str]] = {}
    for each in status.activities:
        step, is_stalled = find_running_step(status, each), not (parse_byte_count(each.text) or each.failure)
        running_s = time.time() - each.started_at if each.started_at else 0.0
        if step and is_stalled and running_s >= compute_slow_limit_s(status, step):
            hosts.setdefault(step, []).append(each.place)
    advice = advise("doctor", status.run.cluster)
    return [SlowStep(step, tuple(names), compute_slow_limit_s(status, step), advice) for step, names in hosts.items()]


def measure_transfer_times(status: OperationStatus) -> dict[str, float]:
    """Return how long each step that moves bytes has run. It is expected to take at least that long."""
    return {
        step: time.time() - each.started_at
        for each in status.activities
        if each.started_at and parse_byte_count(each.text) and (step := find_running_step(status, each))
    }


def compute_slow_limit_s(status: OperationStatus, step: str) -> float:
    """Return when a step counts as slow. Those of one member are named `defrag:etcd-1`."""
    usual_steps = load_procedure(status.run.runbook).steps if status.run.runbook else ()
    usual_s = ({each.key: each.expected_s for each in usual_steps} | (status.expected_s or {})).get(step, 0.0)
    return max(SLOW_MEMBER_S if ":" in step else SLOW_S, SLOW_FACTOR * usual_s)


class TransferReport(NamedTuple):
    count_bytes: int
    total_bytes: int  # 0 if unknown
    verb: str


def parse_transfer(text: str) -> TransferReport | None:
    """Parse `12 MiB stored` or `1024 of 4096 bytes sent`, the forms in which a heartbeat counts bytes."""
    # The server stores a heartbeat as this text, also that of a daemon of an earlier release.
    if not (match := BYTE_COUNT.match(text)):
        return None
    shift = 20 if match["unit"] == "MiB" else 0
    return TransferReport(int(match["count"]) << shift, int(match["total"] or 0) << shift, match["verb"])


def parse_byte_count(text: str) -> int | None:
    return report.count_bytes if (report := parse_transfer(text)) else None
