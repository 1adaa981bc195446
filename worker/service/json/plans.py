"""The JSON of plans, of their refusal, and of the data that operations have kept on the nodes."""

from typing import TYPE_CHECKING, Any

from quorate.advice import AdviceFormat
from quorate.engine.member_scans import describe_scans
from quorate.engine.operation import AdoptedOperation
from quorate.engine.plan import Gate, Plan
from worker.service.json.values import moment_json
from worker.service.operations.plans import (
    NextCommand,
    describe_gates,
    get_replaced_member,
    list_step_hosts,
    sum_freed_bytes,
)

if TYPE_CHECKING:
    from activities.cluster.plan_activities import TidySurvey

RESTORE_FIELDS = ("cluster", "snapshot", "digest", "refusals", "overrides", "steps", "losses", "scans")
REPLACEMENT_FIELDS = (
    "cluster",
    "member",
    "digest",
    "refusals",
    "overrides",
    "steps",
    "losses",
    "scans",
    "quorum",
    "afterwards",
)


def plan_json(plan: Plan, format_advice: AdviceFormat) -> dict[str, Any]:
    chosen = plan.chosen
    return {
        "cluster": chosen.cluster,
        "cluster_id": chosen.cluster_id,
        "snapshot": chosen.snapshot.id,
        "from_member": chosen.source.member if chosen.source else None,
        "from_kept": (chosen.source.operation or None) if chosen.source else None,
        "revision": chosen.snapshot.revision,
        "moment": moment_json(chosen.moment.moment if chosen.moment else None),
        "digest": chosen.digest(),
        "refusals": [gate_json(gate) for gate in plan.refusals],
        "overrides": list(chosen.overrides),
        "powered_off": list(chosen.powered_off),
        "without": list(chosen.without),
        "overridden": [gate_json(gate) for gate in plan.overridden],
        "steps": [
            {
                "id": step.key,
                "title": step.title,
                "hosts": list_step_hosts(plan, step.key),
                "expected_s": plan.get_expected_s(step),
                "point_of_no_return": step.commits,
            }
            for step in chosen.steps
        ],
        "losses": list(plan.losses),
        "scans": list(describe_scans(chosen.steps, is_automatic=plan.is_automatic)),
        "ways": [
            {"id": way.id, "what": way.what, "loses": way.loses, "command": format_advice(way.advice)}
            for way in plan.ways
        ],
        "seen": list(plan.seen),
        "hosts": [
            {
                "member": each.member,
                "host": each.node.host,
                "data_dir": each.data_dir,
                "copied": list(each.programs),
                "image": each.image or None,
                "pushed": each.pushed.sha256 if each.pushed else None,
                "pushed_etcd": each.pushed_etcd.sha256 if each.pushed_etcd else None,
            }
            for each in chosen.shares
        ],
        "people": chosen.people,
        "approvers": list(chosen.approvers),
        "bump": chosen.bump,
        "mark": plan.mark,
    }


def gate_json(gate: Gate) -> dict[str, Any]:
    return {"id": gate.id, "evidence": gate.evidence, "overridable": gate.overridable}


def dry_run_plan_json(plan: Plan, format_advice: AdviceFormat) -> dict[str, Any]:
    remarks = {"changes": list(plan.changes), "quorum": list(plan.quorum), "afterwards": list(plan.afterwards)}
    return plan_json(plan, format_advice) | remarks


def replacement_plan_json(plan: Plan, format_advice: AdviceFormat) -> dict[str, Any]:
    remarks = {"member": get_replaced_member(plan), "quorum": list(plan.quorum), "afterwards": list(plan.afterwards)}
    return plan_json(plan, format_advice) | remarks


def adoption_json(adopted: AdoptedOperation, format_advice: AdviceFormat) -> dict[str, Any]:
    return plan_json(adopted.plan, format_advice) | {"step": adopted.step, "undoing": adopted.undoing}


def planned_result_json(plan: Plan) -> dict[str, Any]:
    """Return the fields of a result that the plan already tells."""
    chosen = plan.chosen
    member = {"member": chosen.replaced.member} if chosen.replaced else {}
    return {"snapshot": chosen.snapshot.id, "revision": chosen.snapshot.revision, **member}


def refusal_json(plan: Plan, next_command: NextCommand, format_advice: AdviceFormat) -> dict[str, Any]:
    """Return the fields of a result whose plan the gates refuse."""
    message = describe_gates(plan.refusals)
    return {
        "outcome": "refused",
        "refusals": [gate_json(gate) for gate in plan.refusals],
        "error": {"kind": "refused", "message": message, "next": next_command.format_line(format_advice)},
    }


def kept_data_json(survey: TidySurvey | None) -> dict[str, Any]:
    """The fields are empty until the nodes have been surveyed."""
    if survey is None:
        return {"kept": [], "frees_bytes": None, "unseen": {}}
    return {
        "kept": [
            {
                "host": row.kept.node,
                "path": row.kept.path,
                "operation": row.kept.operation,
                "size_bytes": row.kept.size_bytes,
                "age_s": round(row.age_s),
                "remove": not row.stays,
                "reason": row.stays,
            }
            for row in survey.rows
        ],
        "frees_bytes": sum_freed_bytes(survey.rows),
        "unseen": dict(survey.unseen),
    }
