"""The step that saves the names of the keys. A restore without a quorum omits it, because it prolongs the outage."""

from dataclasses import replace

from quorate.engine.approved_plan import Step
from quorate.engine.plan import Plan


def omit_key_listing(steps: tuple[Step, ...]) -> tuple[Step, ...]:
    return tuple(step for step in steps if step.key != "list")


def keep_approved_listing(approved: Plan, current: Plan) -> Plan:
    """Return the current plan, with the approved steps if only the step `list` has come or gone.

    That step only reports, so it voids no approval.
    """
    if omit_key_listing(approved.chosen.steps) != omit_key_listing(current.chosen.steps):
        return current
    return replace(current, chosen=replace(current.chosen, steps=approved.chosen.steps))
