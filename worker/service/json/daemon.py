"""The JSON of `quorate up`, `down`, `reload` and `version`."""

from collections.abc import Iterable
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:  # `quorate version` loads no inventory
    from worker.runtime.daemon_status import DaemonState
    from worker.runtime.first_backup_status import FirstBackup
    from worker.runtime.inventory_status import InventoryStatus


def daemon_json(daemon: DaemonState) -> dict[str, Any]:
    return {"daemon": daemon.summary, "pid": daemon.pid, "state_dir": str(daemon.state_dir), "log": str(daemon.log)}


def running_daemon_json(
    daemon: DaemonState, warnings: Iterable[str], first_backups: Iterable[FirstBackup]
) -> dict[str, Any]:
    rows = [{name: None if value == "" else value for name, value in asdict(each).items()} for each in first_backups]
    return {**daemon_json(daemon), "warnings": list(warnings), "first_backups": rows}


def reload_json(status: InventoryStatus | None) -> dict[str, Any]:
    """Build the answer to a reload, without `error`. The fields are empty if the daemon has not answered."""
    if status is None:
        return {"outcome": None, "config": None, "changed": [], "weakening": [], "findings": []}
    return {
        "outcome": status.outcome,
        "config": status.config,
        "changed": status.changed,
        "weakening": status.weakening,
        "findings": [status.problem] if status.problem and not status.error else [],
    }


def version_json(version: str, commit: str | None) -> dict[str, Any]:
    return {"version": version, "commit": commit}
