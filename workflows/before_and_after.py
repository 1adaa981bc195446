"""The look before an operation that changes nodes, and the comparison at its end. Neither can fail the operation."""

from dataclasses import replace
from typing import Any

from temporalio import workflow
from temporalio.common import RetryPolicy
from temporalio.exceptions import ActivityError

with workflow.unsafe.imports_passed_through():
    from quorate.comparison.announcements import Announcement
    from quorate.comparison.descriptions import Comparison
    from quorate.comparison.observations import Look
    from quorate.engine.before_and_after import LOOK_S, SETTLE_S, LookInput
    from workflows import timeouts
    from workflows.child_operations import format_error

PATCH = "compare-before-and-after"
COMPARISON_ATTEMPTS = 3


class BeforeAndAfter:
    """The look runs beside the planning, so that it is over when the first step begins."""

    def __init__(self) -> None:
        self.task: LookInput | None = None
        self.first_look: workflow.ActivityHandle[Look] | None = None

    def start_look(self, task: LookInput) -> None:
        """Start a look, which replaces an earlier one. It is not repeated: a later attempt would see the changes."""
        if workflow.patched(PATCH):
            self.task = task
            self.first_look = workflow.start_activity("comparison.look", task, result_type=Look, **build_options(1))
            # No result is read after a refusal; asyncio would log the error of such a task.
            self.first_look.add_done_callback(lambda look: look.cancelled() or look.exception())

    async def wait_for_look(self) -> None:
        if first_look := self.first_look:
            await workflow.wait_condition(first_look.done)

    async def look_and_compare(self, announced: tuple[Announcement, ...], *, settle: bool) -> Comparison:
        """Look again and compare. With `settle`, what seems worse gets some time to recover."""
        if self.task is None or self.first_look is None:
            return Comparison(not_compared=("no look from before the operation is known",))
        try:
            task = replace(self.task, before=await self.first_look, announced=announced, settle_s=SETTLE_S * settle)
            comparison: Comparison = await workflow.execute_activity(
                "comparison.compare", task, result_type=Comparison, **build_options(COMPARISON_ATTEMPTS)
            )
        except ActivityError as error:
            return Comparison(not_compared=(f"the look at the cluster has failed: {format_error(error)}",))
        return comparison


def build_options(attempts: int) -> dict[str, Any]:
    return {
        **timeouts.build_step_options(2 * LOOK_S + SETTLE_S),
        "retry_policy": RetryPolicy(maximum_attempts=attempts),
    }
