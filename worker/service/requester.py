"""The person who asks for something, and the gates and approvals that they take on themselves."""

from collections.abc import Sequence
from dataclasses import dataclass

from quorate.common.errors import BadInput
from quorate.common.released_strings import RETIRED_GATE_IDS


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
