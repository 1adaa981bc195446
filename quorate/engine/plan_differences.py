"""Compare an approved plan with the current one, field by field."""

from collections.abc import Iterator
from typing import Any

from quorate.engine.approved_plan import ApprovedPlan
from quorate.engine.plan import Plan

VALUE_LENGTH_MAX = 120


def compare_plans(approved: ApprovedPlan, current: ApprovedPlan) -> tuple[str, ...]:
    """Describe every difference in what the digest covers; empty for equal digests."""
    return tuple(
        _compare_values(
            "", name_plan_parts(approved.dump_approved_fields()), name_plan_parts(current.dump_approved_fields())
        )
    )


def name_plan_parts(fields: dict[str, Any]) -> dict[str, Any]:
    """Key the parts by names that people know: a node by its member, a step by its key, a snapshot by its id."""
    parts = {_format_key(key): value for key, value in fields.items() if key not in {"shares", "steps"}}
    parts |= {f"node {node_plan['member']}": node_plan for node_plan in fields["shares"]}
    parts |= {f"step {step['key']}": {**step, "number": number} for number, step in enumerate(fields["steps"], 1)}
    return parts


def _compare_values(path: str, old: Any, new: Any) -> Iterator[str]:
    old, new = _index_by_name(old, new), _index_by_name(new, old)
    if old == new:
        return
    if isinstance(old, dict) and isinstance(new, dict):
        is_other_object = "id" in old and old.get("id") != new.get("id")  # another object: all its fields differ
        for key in ("id",) if is_other_object else dict.fromkeys((*old, *new)):
            yield from _compare_values(f"{path} {_format_key(key)}".strip(), old.get(key), new.get(key))
    elif isinstance(old, dict) or isinstance(new, dict):
        yield f"{path}: {'no longer exists' if new is None else 'did not exist'}"
    else:
        yield f"{path}: {_format_value(old)} was approved, now it is {_format_value(new)}"


def _index_by_name(value: Any, other: Any) -> Any:
    """Index a list of named objects by their names. An empty list is treated like the other side's list."""
    items = [*value, *other] if isinstance(value, list) and isinstance(other, list) else value
    if not isinstance(items, list) or not items or not all(isinstance(each, dict) for each in items):
        return value
    names = [str(each.get("role") or each.get("name")) for each in value]
    return dict(zip(names if len(set(names)) == len(names) else map(str, range(len(value))), value, strict=False))


def _format_key(key: str) -> str:
    return key.replace("_", " ")


def _format_value(value: Any) -> str:
    if value is None or value in ("", []):
        return "nothing"
    text = ", ".join(map(str, value)) if isinstance(value, list) else str(value)
    return text if len(text) <= VALUE_LENGTH_MAX else f"{text[:VALUE_LENGTH_MAX]}…"


def find_void_reason(approved: Plan, current: Plan) -> str:
    """Return why an approval no longer holds, or "": the plan has changed, or a gate now refuses it."""
    refusals = [f"gate {gate.id}: {gate.evidence}" for gate in current.refusals]
    # A refused plan has defaults in place of what could not be seen, so its differences would be false.
    reasons = refusals or compare_plans(approved.chosen, current.chosen)
    return f"the cluster has changed since the approval: {'; '.join(reasons)}" if reasons else ""
