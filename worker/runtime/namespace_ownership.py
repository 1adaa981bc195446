"""Read and write which names of a Temporal namespace a state directory uses, and their owner."""

import secrets
from dataclasses import dataclass

from activities.path_checks import path_exists
from quorate.engine.temporal_names import ServerNames
from worker.inventory_file import HasState, Settings
from worker.state.state_files import read_json_object, write_json_file

OWNERSHIP_FILE = "namespace.json"
SIGNING_KEY_FILE = "signing.key"  # created by the first daemon


@dataclass(frozen=True, slots=True)
class NamespaceOwnership:
    """The names and their owner. `owner` distinguishes the daemons of one state directory from all others."""

    owner: str
    names: ServerNames


def read_recorded_ownership(settings: HasState) -> NamespaceOwnership | None:
    """Read the names that the last daemon used; None before the first one, or if its version knew no `id`."""
    record = read_json_object(settings.state / OWNERSHIP_FILE)
    return (
        NamespaceOwnership(str(record["owner"]), ServerNames(str(record.get("id", ""))))
        if "owner" in record
        else None
    )


def read_ownership(settings: Settings) -> NamespaceOwnership:
    """Read the recorded names. If no daemon has run here, as on another machine, use those of the inventory."""
    return read_recorded_ownership(settings) or NamespaceOwnership("", ServerNames(settings.inventory.id or ""))


def prepare_ownership(settings: Settings) -> NamespaceOwnership:
    """Determine the present names before a daemon queries the server.

    Versions that knew no `id` used names without one.
    """
    if recorded := read_recorded_ownership(settings):
        return recorded
    had_daemon = path_exists(settings.state / SIGNING_KEY_FILE)
    ownership = NamespaceOwnership(
        secrets.token_hex(8), ServerNames("" if had_daemon else settings.inventory.id or "")
    )
    write_ownership(settings, ownership)
    return ownership


def write_ownership(settings: Settings, ownership: NamespaceOwnership) -> None:
    record = {"owner": ownership.owner, "id": ownership.names.inventory}
    write_json_file(settings.state / OWNERSHIP_FILE, record)
