"""The files that say which inventory is in force, and through which `quorate reload` reaches the daemon."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from quorate.common.advice import Advice, advise
from quorate.diagnosis.finding import Finding
from quorate.inventory.fields import join_some
from worker.inventory_file import HasState, salvage_settings
from worker.runtime.daemon_status import RESTART_ADVICE, get_log_path, is_daemon_running
from worker.state.state_files import append_line, read_json_object, write_json_file

STATUS_FILE, REQUEST_FILE, HISTORY_FILE = "inventory.json", "reload.json", "daemon.reloads.jsonl"
APPLIED, UNCHANGED, WAITING, BROKEN, FAILED = "applied", "unchanged", "waiting", "broken", "failed"


@dataclass(frozen=True, slots=True)
class InventoryStatus:
    """The result of the daemon's last reading of its file."""

    config: str
    outcome: str  # applied | unchanged | waiting | broken | failed
    sha256: str = ""  # of the file, or of the hashes of all files; "" if one could not be read
    changed: tuple[str, ...] = ()  # names of fields
    weakening: tuple[str, ...] = ()  # edits that lower a protection, which a person has to confirm
    needs_restart: tuple[str, ...] = ()  # changed fields that only a start of the daemon applies
    error: str = ""
    request: str = ""  # id of the last `quorate reload` that was answered
    waiting_removals: tuple[str, ...] = ()  # of people and keys, by an edit that is broken or waits

    @property
    def removal_note(self) -> str:
        """The sentence about waiting removals, to append to another; "" if there are none."""
        removals = join_some(self.waiting_removals, "; ")
        return removals and f". These removals wait too, so the people keep their rights and sessions: {removals}"

    @property
    def problem(self) -> str:
        """Why the file is not what is in force; "" if it is."""
        if self.outcome == BROKEN:
            reason = self.error + self.removal_note
            return f"the daemon cannot use {self.config} and keeps the previous inventory: {reason}"
        if self.outcome == FAILED:
            return f"the daemon's schedules and monitoring could not follow {self.config}: {self.error}"
        if self.outcome == WAITING:
            edits = join_some(self.weakening, "; ")
            return f"the edit of {self.config} waits for `quorate reload`: {edits}{self.removal_note}"
        if self.needs_restart:
            return f"the daemon applies the change of {', '.join(self.needs_restart)} only when it starts"
        return ""


@dataclass(frozen=True, slots=True)
class ReloadRequest:
    id: str
    actor: str


def write_inventory_status(state: Path, status: InventoryStatus) -> None:
    write_json_file(state / STATUS_FILE, asdict(status))


def read_inventory_status(state: Path) -> InventoryStatus | None:
    """Read the status; None until the daemon has written one."""
    try:
        return TypeAdapter(InventoryStatus).validate_python(read_json_object(state / STATUS_FILE))
    except ValidationError:
        return None


def read_applied_hash(state: Path) -> str:
    """Return the hash of the files that the daemon works by; "" if it does not work by those that it read last."""
    status = read_inventory_status(state)
    return status.sha256 if status and not status.problem else ""


def append_reload_record(state: Path, record: dict[str, object]) -> None:
    append_line(state / HISTORY_FILE, json.dumps(record, sort_keys=True))


def write_reload_request(state: Path, request: ReloadRequest) -> None:
    write_json_file(state / REQUEST_FILE, asdict(request))


def read_reload_request(state: Path) -> ReloadRequest:
    """Read the last request; its id is empty if there has been none."""
    record = read_json_object(state / REQUEST_FILE)
    return ReloadRequest(str(record.get("id", "")), str(record.get("actor", "")))


def describe_inventory_in_force(broken_file: Path) -> str:
    """Say what the daemon of an invalid inventory does; "" if no daemon runs with this file."""
    settings = salvage_settings(broken_file)
    status = read_inventory_status(settings.state) if settings and is_daemon_running(settings) else None
    if status is None or Path(status.config).resolve() != broken_file.resolve():
        return ""
    return (
        "The daemon keeps its previous inventory and its schedules. "
        f"It reads this file again when you save it{status.removal_note}."
    )


def find_inventory_findings(settings: HasState) -> tuple[Finding, ...]:
    """Return a finding if a daemon runs with another inventory than its file says."""
    status = read_inventory_status(settings.state) if is_daemon_running(settings) else None
    if status is None or not status.problem:
        return ()
    reload = advise(f"--config {status.config} reload")
    advice = {
        BROKEN: reload.with_comment("after you have corrected the file"),
        FAILED: Advice(f"tail {get_log_path(settings)}"),
        WAITING: reload.with_comment("if you intend this edit"),
    }.get(status.outcome, RESTART_ADVICE)
    message = "the inventory in force differs from the file"
    return (Finding("inventory-not-in-force", "WARN", message, status.problem, advice),)
