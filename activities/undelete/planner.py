"""Choose which of the three ways plans an undelete."""

from activities.cluster.survey import ignore_message
from activities.undelete.exact_activities import ExactActivities
from activities.undelete.exact_planner import ExactPlanner
from activities.undelete.prefix_activities import PrefixActivities
from activities.undelete.undelete_activities import UndeleteActivities
from quorate.engine.exposed_secrets import name_sudo_consent
from quorate.engine.operation import OperationRequest
from quorate.engine.plan import Plan
from quorate.runbooks.undelete import get_choice


def plan_chosen_undelete(
    request: OperationRequest, *, keys: PrefixActivities, records: ExactActivities, objects: UndeleteActivities
) -> Plan:
    choice = get_choice(request)
    if choice.prefix:
        return keys.plan(request, ignore_message)[0]
    plan = ExactPlanner(records).plan(request, ignore_message)[0] if choice.is_exact else objects.plan(request)
    return name_sudo_consent(plan, request)
