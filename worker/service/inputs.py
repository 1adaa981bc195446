"""What every request needs: the name of the requester, an id for the operation, and durations that were typed."""

import secrets
import time

from quorate.common.actor_names import NAME_PLACEHOLDER
from quorate.common.control_characters import show_on_one_line
from quorate.common.errors import BadInput
from quorate.common.operation_ids import format_operation_id
from quorate.common.released_strings import mentions_proof


def get_actor(option: str) -> str:
    """Return the name of the requester. BadInput if it could forge a line in a plan or a record."""
    import getpass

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
    from quorate.inventory.fields import parse_duration_s  # loads pydantic, which `--help` does not need

    try:
        return parse_duration_s(float(text) if text.replace(".", "", 1).isdigit() else text)
    except ValueError as error:
        raise BadInput(f"{text!r}: {error}") from error
