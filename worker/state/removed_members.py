"""The daemon's note of members that operations have removed, for as long as the inventory lists them."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from pydantic import TypeAdapter

from activities.durable_files import replace_file
from quorate.engine.approved_plan import Step
from quorate.engine.operation import OperationResult
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.plan import Plan
from quorate.inventory.models import Inventory
from quorate.restore.former_members import RemovedMember, select_listed
from quorate.runbooks.row import Outcome
from quorate.runbooks.table import find_runbook, get_runbook
from worker.state.operation_record import parse_turn
from worker.state.state_files import read_state_file
lazy from quorate.rolling.scale import KUBEADM_STEP, PROMOTE_STEP, REMOVE_STEP

NOTE_FILE = "removed-members.json"
Notes = dict[str, tuple[RemovedMember, ...]]  # by cluster
NOTES_ADAPTER: TypeAdapter[Notes] = TypeAdapter(Notes)
EDIT_LOCK = threading.Lock()  # only the daemon writes, from several threads


@dataclass(frozen=True, slots=True)
class RemovedMemberNotes:
    """Reads and edits the file of notes in the state directory."""

    state: Path

    def read(self, cluster: str) -> tuple[RemovedMember, ...]:
        return self._load_notes().get(cluster, ())

    def note_operation(self, directory: Path, inventory: Inventory) -> None:
        """Note the members that an ended operation has removed, and forget those that it has added."""
        runbook = find_runbook(directory.name.rpartition("-")[0])
        if not runbook or not runbook.changes_members or not (record := read_ended_operation(directory)):
            return
        plan, result = record
        cluster, done_steps = plan.chosen.cluster, list_done_steps(plan, result)
        removed = {step.member for step in done_steps if step.verb == REMOVE_STEP.verb}
        added = {step.member for step in done_steps if step.verb in {PROMOTE_STEP.verb, KUBEADM_STEP.verb}}
        ended_at = max(((each.started or 0) + (each.duration_s or 0) for each in result.steps), default=0)
        members = inventory.clusters[cluster].members if cluster in inventory.clusters else ()
        new_notes = [
            RemovedMember(member.name, member.peer_urls, plan.operation, ended_at)
            for member in members
            if member.name in removed
        ]
        with self._edit_notes() as notes:
            notes[cluster] = (
                *(each for each in notes.get(cluster, ()) if each.name not in added | removed),
                *new_notes,
            )

    def forget_unlisted(self, inventory: Inventory) -> None:
        """Forget members that have left the inventory. Whoever lists one again wants it back."""
        with self._edit_notes() as notes:
            for name in notes.keys() & inventory.clusters.keys():
                notes[name] = select_listed(inventory.clusters[name], notes[name])

    def _load_notes(self) -> Notes:
        return read_state_file(self.state / NOTE_FILE, NOTES_ADAPTER) or {}

    @contextmanager
    def _edit_notes(self) -> Iterator[Notes]:
        with EDIT_LOCK:
            previous_notes = self._load_notes()
            notes = dict(previous_notes)
            yield notes
            if (notes := {cluster: each for cluster, each in notes.items() if each}) != previous_notes:
                replace_file(self.state / NOTE_FILE, NOTES_ADAPTER.dump_json(notes))


def read_ended_operation(directory: Path) -> tuple[Plan, OperationResult] | None:
    """Read the plan and the last outcome; None if either is missing or unreadable."""
    try:
        outcome = max(directory.glob("outcome*.json"), key=lambda path: parse_turn(path.name))
        plan = get_type_adapter(Plan).validate_json((directory / "plan.json").read_bytes())
        return plan, get_type_adapter(OperationResult).validate_json(outcome.read_bytes())
    except OSError, ValueError:
        return None


def list_done_steps(plan: Plan, result: OperationResult) -> tuple[Step, ...]:
    """List the steps whose effect has stayed. The result of an adopted operation lacks the earlier ones."""
    if result.outcome == get_runbook(plan.chosen.runbook).success:
        return plan.chosen.steps
    done_ids = {each.id for each in result.steps if each.state == "done" and result.outcome != Outcome.UNDONE}
    return tuple(step for step in plan.chosen.steps if step.key in done_ids)
