"""Load the settings for a request.

`--help` imports this module, so the inventory's models are imported only when they are needed.
"""

import gc
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from quorate.common.errors import BadInput
lazy from quorate.inventory.parser import FindMistakes
lazy from worker.inventory_file import Settings, UnparsedSettings, WatchedFiles
lazy from worker.runtime.inventory_status import read_applied_hash
lazy from worker.state.state_directory import enter_state_directory


def open_settings(config: Path | None) -> Settings:
    """Load the settings for work that uses the state directory. Denied if another account owns it."""
    settings = read_settings(config)
    enter_state_directory(settings.state, settings.path)
    return settings


def open_settings_in_force(config: Path | None) -> UnparsedSettings | None:
    """Find the state directory without parsing, if a daemon has accepted this very file and it includes no other."""
    if not (settings := open_unparsed_settings(config)):
        return None
    applied = read_applied_hash(settings.state)
    return settings if applied and applied == WatchedFiles(settings.path, ()).hash_contents() else None


def open_unparsed_settings(config: Path | None) -> UnparsedSettings | None:
    """Read only `state_dir`. None unless a daemon has run there; Denied if another account owns it."""
    from worker.inventory_file import find_inventory_path, read_unparsed_settings

    path = find_inventory_path(config)
    if not os.path.isfile(path) or not (settings := read_unparsed_settings(path)):  # noqa: PTH113 - it must not raise
        return None  # a pipe can be read only once
    enter_state_directory(settings.state, settings.path)
    return settings


def read_settings(config: Path | None, find_more: FindMistakes | None = None) -> Settings:
    """Load the inventory alone. If it is invalid, the error also says which inventory the daemon uses."""
    from worker.inventory_file import find_inventory_path, load_settings

    path = find_inventory_path(config)
    try:
        with gc_disabled():
            return load_settings(path, find_more)
    except BadInput as error:
        from worker.runtime.inventory_status import describe_inventory_in_force

        if in_force := describe_inventory_in_force(path):
            raise BadInput(f"{error}\n{in_force}", next=error.advice) from error
        raise


@contextmanager
def gc_disabled() -> Iterator[None]:
    """Switch garbage collection off for a short command: it finds no garbage and takes a tenth of the time."""
    if was_enabled := gc.isenabled():
        gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()
