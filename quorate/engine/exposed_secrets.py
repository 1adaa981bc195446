"""Name in a plan where it leaves secrets that the inventory does not allow there. To confirm it is the consent."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from quorate.engine.approved_plan import ApprovedPlan
from quorate.engine.operation import OperationRequest
from quorate.engine.plan import Plan
from quorate.inventory.models import Cluster

# The steps that send keys, tokens or the database to a node, or read them there.
SECRET_VERBS = frozenset(
    {
        "nodes.stage",
        "nodes.lay",
        "site.lay",
        "site.fetch_credentials",
        "nodes.prepare_rejoin",
        "kubeadm.join",
        "authority.make",
    }
)
STORING_VERBS = frozenset({"backup", "members.take"})
SUDO_CONSENT_NOTE = (
    "sudo records input and output on some nodes; as confirmed, its log gets the keys and data of this operation"
)


def name_exposed_secrets(plan: Plan, request: OperationRequest[Any]) -> Plan:
    plan = name_sudo_consent(plan, request)
    return replace(plan, losses=(*plan.losses, *describe_exposed_secrets(plan.chosen, request.settings)))


def name_sudo_consent(plan: Plan, request: OperationRequest[Any]) -> Plan:
    """Name a consent that was given before the plan, because the plan itself is made from secrets."""
    return replace(plan, losses=(*plan.losses, SUDO_CONSENT_NOTE)) if request.allows_sudo_log else plan


def describe_exposed_secrets(chosen: ApprovedPlan, settings: Cluster) -> Iterator[str]:
    verbs = {step.verb for step in chosen.steps}
    if verbs & SECRET_VERBS and (names := ", ".join(each.node.name for each in chosen.shares if each.is_sudo_logged)):
        yield f"sudo on {names} records input and output, so its log gets the keys and data that this plan sends"
    stores_snapshot = verbs & STORING_VERBS or chosen.file or (chosen.moment and not chosen.snapshot.recipients)
    if stores_snapshot and settings.backup.is_encryption_undecided:
        yield "this plan stores an unencrypted snapshot: everyone who can read the store can read every Secret"
