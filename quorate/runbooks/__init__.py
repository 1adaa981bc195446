"""One file for each runbook: its steps, its plan, and the value `RUNBOOK` with its outcomes and exit codes.

The file is named after the runbook: `replace_member.py` is `replace-member`. Commands look up the one that they need,
because loading all of them takes a tenth of a second.
"""

import importlib
import pkgutil
from functools import cache

from quorate.engine.runbook import Runbook, RunbookResult


@cache
def find_runbook(name: str) -> Runbook | None:
    """Return the runbook; None for other names, such as plain commands, schedules and runbooks of a later version."""
    module = name.replace("-", "_")
    if module not in list_module_names():
        return None
    found = getattr(importlib.import_module(f"{__name__}.{module}"), "RUNBOOK", None)
    return found if isinstance(found, Runbook) else None


@cache
def list_module_names() -> frozenset[str]:
    return frozenset(each.name for each in pkgutil.iter_modules(__path__))


def get_runbook(name: str) -> Runbook:
    """Return the runbook. It has to exist: names from records and other versions go to `find_runbook`."""
    found = find_runbook(name)
    assert found, f"quorate/runbooks/ has no runbook {name}"
    return found


@cache
def list_runbooks() -> tuple[Runbook, ...]:
    """List all runbooks by name."""
    names = sorted(each.replace("_", "-") for each in list_module_names())
    return tuple(found for name in names if (found := find_runbook(name)))


def get_result_runbook(result: RunbookResult) -> Runbook:
    """Return the runbook of a result. An import stores a backup and ends like one."""
    kind = result.operation.rpartition("-")[0]
    return get_runbook("backup" if kind == "import" else kind)


def get_exit_code(result: RunbookResult) -> int:
    return get_result_runbook(result).get_ending(result.outcome).exit_code
