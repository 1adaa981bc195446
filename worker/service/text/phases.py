"""Group the steps of an operation into the phases of its runbook, in which people read them.

The groups follow from the keys of the steps. No plan stores them, so no digest covers them.
"""

from collections.abc import Sequence
from dataclasses import replace
from fnmatch import fnmatchcase

from quorate.runbook import Phase
from quorate.runbook_table import find_runbook


def list_phases(runbook: str, keys: Sequence[str]) -> list[Phase]:
    """Group the steps. One that opens no later phase belongs to that of the step before it.

    The list is empty for a runbook without phases, whose steps are shown one by one.
    """
    row = find_runbook(runbook)
    phases = row.phases if row else ()
    declared = phases(keys) if callable(phases) else phases
    if not declared:
        return []
    groups: list[list[str]] = [[] for _ in declared]
    place = 0
    for key in keys:
        place = next((later for later in range(place + 1, len(declared)) if opens_phase(key, declared[later])), place)
        groups[place].append(key)
    return [replace(phase, keys=tuple(group)) for phase, group in zip(declared, groups, strict=True) if group]


def opens_phase(key: str, phase: Phase) -> bool:
    return any(fnmatchcase(key, pattern) for pattern in phase.openers.split())
