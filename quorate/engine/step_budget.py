"""The time budget of a step. Time in which no daemon runs does not count."""

from datetime import timedelta

# Part of Temporal's timeouts of a step. They also run while no daemon works on it, and while it moves bytes.
UNATTENDED_TIME = timedelta(days=30)


def compute_step_budget_s(timeout: timedelta | None) -> float:
    """Derive the time of one attempt, or of all, from Temporal's timeout for it; infinite if there is none."""
    if not timeout:
        return float("inf")
    return (timeout - UNATTENDED_TIME if timeout > UNATTENDED_TIME else timeout).total_seconds()
