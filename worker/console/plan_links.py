"""Link an advised command to the page of its plan."""

import shlex
from urllib.parse import quote, urlencode

from quorate.advice import Advice
from worker.console.limits import ADDRESS_BYTES
from worker.service.console.plan_commands import find_plan_command

LINK_BYTES_MAX = ADDRESS_BYTES // 2  # the rest is for the fields of that page


def link_plan(advice: Advice) -> str:
    """Return the address; "" if the command has no plan, or does not fit into an address."""
    if (command := find_plan_command(advice)) is None:
        return ""
    query = urlencode({"command": shlex.join((command.runbook, *command.words))})
    return f"/clusters/{quote(command.cluster)}/plan?{query}" if len(query) <= LINK_BYTES_MAX else ""
