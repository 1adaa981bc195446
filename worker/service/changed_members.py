"""Edit the inventory on this machine after an operation has changed the members."""

from dataclasses import replace
from typing import TYPE_CHECKING, cast

from quorate.errors import QuorateError
from quorate.runbooks import get_result_runbook
from worker.cli.common.context import CliContext

if TYPE_CHECKING:
    from quorate.engine.operation import OperationResult
    from quorate.engine.plan import Plan
    from quorate.engine.runbook import RunbookResult
    from worker.inventory_file import Settings

ADDING_RUNBOOKS = ("scale", "migrate", "replace-member", "restore")


def has_changed_members(result: "RunbookResult") -> bool:
    runbook = get_result_runbook(result)
    return runbook.changes_members and result.outcome == runbook.success


def complete_member_change(result: "RunbookResult", plan: "Plan", here: CliContext) -> "RunbookResult":
    """Update the inventory. The daemon follows the edit by itself."""
    if not has_changed_members(result):
        return result
    changed = cast("OperationResult", result)
    return replace(changed, findings=(*changed.findings, *delete_removed_members(plan, here.read())))


def complete_watched_change(result: "RunbookResult", here: CliContext) -> "RunbookResult":
    """Complete a change whose own command was detached, or whose operation was held or adopted."""
    if not has_changed_members(result) or is_outdated(cast("OperationResult", result), here.read()):
        return result
    from worker.service.record_lookup import find_record
    from worker.state.operation_record import read_plan

    try:
        plan = read_plan(find_record(here.wiring(), result.operation))
    except QuorateError:
        plan = None  # `quorate inspect` reports members that only the inventory has
    return complete_member_change(result, plan, here) if plan else result


def is_outdated(result: "OperationResult", settings: "Settings") -> bool:
    """Tell whether a person or a later operation may have brought back a removed member."""
    ended = max(((step.started or 0) + (step.duration_s or 0) for step in result.steps), default=0)
    began = result.operation.rpartition("-")[2]
    recorded = (path.name for runbook in ADDING_RUNBOOKS for path in settings.operations.glob(f"{runbook}-*"))
    return settings.path.stat().st_mtime > ended or any(name.rpartition("-")[2] > began for name in recorded)


def delete_removed_members(plan: "Plan", settings: "Settings") -> tuple[str, ...]:
    """Take removed members out of the inventory, since a restore would bring them back. Return what to report."""
    from activities.adapters.credential_files import LocalCredentialFiles
    from quorate.inventory.member_removal import remove_members
    from quorate.runbooks.scale import REMOVE_STEP

    cluster, files = plan.chosen.cluster, LocalCredentialFiles()
    removed = {step.member for step in plan.chosen.steps if step.verb == REMOVE_STEP.verb}
    names = [each.name for each in settings.cluster(cluster).members if each.name in removed]
    if not names:
        return ()
    path, listed = str(settings.path), ", ".join(names)
    try:
        files.replace({path: remove_members(files.read(path).decode(), cluster, names).encode()}, plan.operation)
    except (QuorateError, UnicodeError) as error:
        return (f"delete {listed} from {path} by hand, since Quorate could not: {error}",)
    return (f"{path} no longer lists {listed}; the former file is {path}.before-{plan.operation}",)
