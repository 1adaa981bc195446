"""Look in the data of a restore of k0s for members that are asked to leave."""

from dataclasses import replace
from pathlib import Path

from activities.cluster.start_survey import open_planned_database, read_database_keys
from activities.cluster.survey import ClusterSurveyor, ignore_message
from quorate.engine.plan import Plan
from quorate.errors import QuorateError
from quorate.restore.leaving_members import MEMBER_OBJECT_PREFIX, list_leave_gates
from quorate.restore.untried_distributions import add_gates
from quorate.runbooks.restore import RestoreContext


def add_leave_gate(plan: Plan, surveyor: ClusterSurveyor, context: RestoreContext, directory: Path) -> Plan:
    """Add the gate to the plan of a k0s cluster. If the data cannot be read, the plan says what to check."""
    if context.settings.distribution != "k0s":
        return plan
    try:
        with open_planned_database(surveyor, context, directory) as chunks:
            objects = read_database_keys(chunks, (MEMBER_OBJECT_PREFIX,), directory, ignore_message)
    except QuorateError as error:
        warning = (
            f"it is unknown whether an EtcdMember in the data says `leave: true` ({error}); after the restore, "
            "check that every member is listed: `k0s etcd member-list`"
        )
        return replace(plan, losses=(*plan.losses, warning))
    return add_gates(plan, list_leave_gates(objects, context.staying), context.request.overrides)
