"""The JSON of the plan of an undelete or a revert."""

from dataclasses import asdict
from typing import Any

from quorate.advice import AdviceFormat
from quorate.engine.plan import Plan
from quorate.engine.reversion import Reversion, RevertedItems
from quorate.engine.undeletion import UndeletedObjects, Untouched
from quorate.runbooks.undelete import UNCHANGED, get_source_revision
from quorate.undelete.differences import advise_mending
from worker.service.json.plans import dry_run_plan_json
from worker.service.json.results import format_mending_commands
from worker.service.json.values import to_json_value


def undelete_plan_json(plan: Plan, format_advice: AdviceFormat) -> dict[str, Any]:
    undeletion = plan.chosen.undeletion
    assert undeletion
    objects = {
        key: value
        for key, value in asdict(undeletion).items()
        if key in {"creates", "binds", "completes", "is_exact", "through_api", "keys"}
    }
    untouched: dict[str, Any] = to_json_value(plan.untouched or Untouched())
    return dry_run_plan_json(plan, format_advice) | undelete_source_json(plan) | objects | untouched


def undelete_source_json(plan: Plan) -> dict[str, Any]:
    """Return the fields of a result that the plan already tells."""
    assert plan.chosen.undeletion
    namespace = plan.chosen.undeletion.namespace
    return {"snapshot": plan.chosen.snapshot.id, "revision": get_source_revision(plan), "namespace": namespace}


def unchanged_json(plan: Plan, format_advice: AdviceFormat) -> dict[str, Any]:
    """Return the fields of a result whose plan creates nothing."""
    untouched = plan.untouched or Untouched()
    objects: dict[str, Any] = to_json_value(
        UndeletedObjects(existing=untouched.existing, lost=untouched.lost, left_out=untouched.left_out)
    )
    format_mending_commands(objects["lost"], format_advice)
    if untouched.lost:
        objects["next"] = format_advice(advise_mending(untouched.lost))
    return objects | undelete_source_json(plan) | {"outcome": UNCHANGED, "error": None}


def reversion_json(reversion: Reversion) -> dict[str, Any]:
    fields: dict[str, Any] = to_json_value(RevertedItems(reversion.items, reversion.left_alone, reversion.kept))
    return fields
