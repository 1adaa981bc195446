"""Edit the inventory on this machine after an operation has changed the members."""

from dataclasses import replace
from typing import cast
lazy import asyncio

from quorate.common.errors import QuorateError
from quorate.runbooks.row import RunbookResult
from quorate.runbooks.table import get_result_runbook, list_runbook_names
from worker.service.settings import read_settings
from worker.service.threads import start_thread
lazy from activities.adapters.local.credential_files import LocalCredentialFiles
lazy from quorate.engine.operation import OperationResult
lazy from quorate.engine.plan import Plan
lazy from quorate.inventory.member_removal import remove_members
lazy from quorate.rolling.scale import REMOVE_STEP
lazy from worker.inventory_file import Settings, parse_edited_inventory
lazy from worker.runtime.store_wiring import CLI_CHAIN
lazy from worker.runtime.wiring import Wiring
lazy from worker.service.records.record_lookup import find_record
lazy from worker.state.operation_record import read_plan


async def complete_member_change(
    result: RunbookResult, settings: Settings, plan: Plan | None = None
) -> RunbookResult:
    """Delete removed members from the inventory, and add that to the findings. The daemon follows the edit by itself.

    Only the caller that has started the operation has its `plan`. For all others it is read from the record.
    """
    runbook = get_result_runbook(result)
    if not runbook.changes_members or result.outcome != runbook.success:
        return result
    change = cast("OperationResult", result)
    # During the operation, a person may have edited the file or pointed its symbolic link to another one.
    current = await start_thread(lambda: read_settings(settings.source or settings.path))
    plan = plan or await start_thread(lambda: find_recorded_plan(current, change))
    if plan is None:
        return result
    # Ctrl-C ends the wait for a store above at once, but it lets this edit finish.
    findings = await asyncio.to_thread(delete_removed_members, plan, current)
    return replace(change, findings=(*change.findings, *findings))


def find_recorded_plan(settings: Settings, result: OperationResult) -> Plan | None:
    """Return the plan of the operation; None if no record has it, or if it may no longer be true."""
    try:
        plan = read_plan(find_record(Wiring(settings, chain=CLI_CHAIN), result.operation))
    except QuorateError:
        return None  # `quorate inspect` reports members that only the inventory has
    return None if plan is None or is_outdated(result, settings, plan.chosen.cluster) else plan


def is_outdated(result: OperationResult, settings: Settings, cluster: str) -> bool:
    """Tell whether a person or a later operation may have brought back a removed member."""
    ended_at = max(((step.started or 0) + (step.duration_s or 0) for step in result.steps), default=0)
    ulid = result.operation.rpartition("-")[2]
    kinds = list_runbook_names(lambda each: each.adds_members)
    additions = (path.name for kind in kinds for path in settings.operations.glob(f"{kind}-*"))
    edited_at = settings.get_cluster_file(cluster).stat().st_mtime
    return edited_at > ended_at or any(name.rpartition("-")[2] > ulid for name in additions)


def delete_removed_members(plan: Plan, settings: Settings) -> tuple[str, ...]:
    """Take removed members out of the inventory, since a restore would bring them back. Return what to report."""
    cluster, files = plan.chosen.cluster, LocalCredentialFiles()
    removed_members = {step.member for step in plan.chosen.steps if step.verb == REMOVE_STEP.verb}
    names = [each.name for each in settings.get_cluster(cluster).members if each.name in removed_members]
    if not names:
        return ()
    path, name_list = settings.get_cluster_file(cluster), ", ".join(names)
    try:
        edited = remove_members(
            files.read(str(path)).decode(),
            cluster,
            names,
            lambda text: parse_edited_inventory(settings.path, {path: text.encode()}),
        )
        files.replace({str(path): edited.encode()}, plan.operation)
    except (QuorateError, UnicodeError) as error:
        return (f"delete {name_list} from {path} by hand, since Quorate could not: {error}",)
    return (f"{path} no longer lists {name_list}; the former file is {path.resolve()}.before-{plan.operation}",)
