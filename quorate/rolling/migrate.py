"""The runbook `migrate`: move a cluster to other nodes. A new member joins, an old one leaves, pair by pair."""

from dataclasses import replace

from quorate.common.advice import advise
from quorate.common.errors import BadInput
from quorate.engine.plan import Plan
from quorate.rolling import scale
from quorate.rolling.membership_context import MembershipContext
from quorate.runbooks.table import get_runbook


def plan_migrate(case: MembershipContext) -> Plan:
    """Plan the pairs; BadInput unless as many members join as leave."""
    if case.seen.has_quorum and (not case.joining or len(case.joining) != len(case.leaving)):
        new, old = (", ".join(each.name for each in side) or "none" for side in (case.joining, case.leaving))
        raise BadInput(
            f"a migration needs a new member in the inventory for each that leaves; new: {new}; leaving: {old}. "
            "--remove names those that leave, and `quorate scale` changes their number",
            next=advise("page", "migrate"),
        )
    return scale.plan_membership(case, RUNBOOK.name)


RUNBOOK = get_runbook("migrate")
PROCEDURE = replace(scale.PROCEDURE, plan=plan_migrate)
