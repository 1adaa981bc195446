"""What every request needs: who asks and what they take on themselves, an id, and durations that were typed."""

import secrets
import time
from collections.abc import Sequence
from dataclasses import dataclass
lazy import getpass

from quorate.common.actor_names import NAME_PLACEHOLDER
from quorate.common.control_characters import show_on_one_line
from quorate.common.errors import BadInput
from quorate.common.operation_ids import format_operation_id
from quorate.common.released_strings import RETIRED_GATE_IDS, mentions_proof
lazy from quorate.inventory.fields import parse_duration_s

# The name of the requester, the id of the operation, and durations.


def get_actor(option: str) -> str:
    """Return the name of the requester. BadInput if it could forge a line in a plan or a record."""
    name = option.strip(" ") or getpass.getuser()
    if show_on_one_line(name) != name:
        raise BadInput(f"--as {show_on_one_line(name)}: a name has no line breaks or control characters")
    if mentions_proof(name):
        raise BadInput(f"--as {name}: give only the name; Quorate adds how it was proved")
    if name == NAME_PLACEHOLDER:
        raise BadInput(f"--as {name}: write your own name in place of {name}")
    return name


def make_operation_id(kind: str) -> str:
    """Create an id for an operation that starts now."""
    return format_operation_id(kind, time.time_ns() // 1_000_000, secrets.randbits(80))


def parse_duration_option(text: str) -> float:
    """Parse a duration such as `90s` or `30m` into seconds. A number without a unit is seconds."""
    try:
        return parse_duration_s(float(text) if text.replace(".", "", 1).isdigit() else text)
    except ValueError as error:
        raise BadInput(f"{text!r}: {error}") from error


# The person who asks for something, and the gates and approvals that they take on themselves.


@dataclass(frozen=True, slots=True)
class Requester:
    """What a person says about themselves in a request for any runbook. Nothing of it is checked yet."""

    name: str = ""  # "" is the user of this machine
    overrides: tuple[str, ...] = ()  # ids of the gates that may refuse without stopping the operation
    reason: str = ""  # why a gate is overridden, or the second approval is skipped
    break_glass: bool = False  # do not wait for the approval of a second person
    incident: str = ""  # the incident that justifies `break_glass`


def check_gates(overrides: Sequence[str], gate_ids: Sequence[str], reason: str) -> None:
    """BadInput for the override of an unknown gate, or for one without a reason."""
    if unknown := sorted(set(overrides) - {*gate_ids, *RETIRED_GATE_IDS}):
        raise BadInput(f"no such gate: {', '.join(unknown)}; gates: {', '.join(gate_ids)}")
    if overrides and not reason.strip():
        raise BadInput("--override-gate needs --reason TEXT, which is recorded with your name")


def check_break_glass(requester: Requester) -> None:
    """BadInput if --break-glass lacks its incident or its reason, or if an incident is given without it."""
    if requester.break_glass and not (requester.incident.strip() and requester.reason.strip()):
        raise BadInput("--break-glass needs --incident ID and --reason TEXT, which are recorded with your name")
    if requester.incident and not requester.break_glass:
        raise BadInput("--incident is only for --break-glass")


def check_confirmed_name(cluster: str, confirm: str) -> None:
    """BadInput if the confirmation names another cluster."""
    if confirm and confirm != cluster:
        raise BadInput(f"--confirm is {confirm!r}, but the cluster is {cluster!r}; nothing was started")
