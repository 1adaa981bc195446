"""Fit advice to this installation: a daemon that systemd runs, and a name where two people have to agree.

A front end passes all advice through `fit_to_installation`, so no rule that advises a command has to think of it.
"""

from collections.abc import Callable
from dataclasses import replace
lazy import getpass

from quorate.common.actor_names import NAME_PLACEHOLDER, find_account_refusal
from quorate.common.advice import Advice
from quorate.diagnosis.advisor import get_command_name, list_command_words
from quorate.runbooks.table import NODE_COMMANDS
from worker.service.console.named_commands import add_actor
lazy from quorate.inventory.models import Inventory


def fit_to_installation(advice: Advice, inventory: Inventory, find_unit: Callable[[], str], name: str) -> Advice:
    """Return advice that works here. `name` is that of the typed `--as`, or ""."""
    if advice.then:
        advice = replace(advice, then=fit_to_installation(advice.then, inventory, find_unit, name))
    match list_command_words(advice):
        case ("up", "--detach") if unit := find_unit():
            return replace(advice, command="sudo systemctl start", arguments=(unit,))
        case ("down",) if unit := find_unit():
            return replace(advice, command="sudo systemctl stop", arguments=(unit,))
        case (_, cluster, *_) if get_command_name(advice) in NODE_COMMANDS and cluster in inventory.clusters:
            rules = inventory.clusters[cluster].approval
            return add_requester(advice, name, rules.names) if rules.people > 1 else advice
    return advice


def add_requester(advice: Advice, name: str, approvers: tuple[str, ...]) -> Advice:
    """Keep the name that the person has given. Without one, ask for it if this account would be refused."""
    is_shared = find_account_refusal(name or getpass.getuser(), approvers)
    if not (name or is_shared):
        return advice
    return replace(add_actor(replace(advice, then=None), NAME_PLACEHOLDER if is_shared else name), then=advice.then)
