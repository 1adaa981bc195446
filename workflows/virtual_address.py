"""Look for the virtual address beside the steps of a restore. No step waits for the answer."""

from contextlib import suppress

from temporalio import workflow
from temporalio.exceptions import ActivityError

with workflow.unsafe.imports_passed_through():
    from quorate.engine.plan import Plan
    from quorate.restore.virtual_address import ADDRESS_STEP, build_address_input, describe_virtual_address
    from workflows import timeouts


async def note_virtual_address(plan: Plan, turn: int, actor: str, notes: list[str]) -> None:
    """Add a note if the address is on a node that waits for its join."""
    if (task := build_address_input(plan, turn, actor)) is None:
        return
    options = timeouts.build_step_options(ADDRESS_STEP.patience_s)
    with suppress(ActivityError):
        found = await workflow.execute_activity(ADDRESS_STEP.verb, task, result_type=dict[str, str], **options)
        notes.extend(describe_virtual_address(address, member) for member, address in found.items())
