"""The plan and the result of `quorate defrag` as text."""

from quorate.diagnosis.versions import is_outdated_patch
from quorate.etcd.defragmentation import list_nospace_members
from quorate.text.quantities import format_size
from worker.cli.views.format import TextColours
from worker.service.defrag import DefragAnswer, DefragPlan


def render_defrag_plan(plan: DefragPlan, paint: TextColours) -> str:
    """Show the size of each member's database, and what will be done."""
    lines = [
        paint(f"DEFRAG {plan.cluster}", "bold"),
        "",
        "one member after the other; each one does not answer meanwhile:",
        *(
            f"  {name}: {format_size(status.db_bytes)}, {format_size(status.db_in_use_bytes)} in use"
            for name, status in plan.members.items()
        ),
        "",
        "what will be lost:",
        "  old values of keys: clients that watch from an older revision have to list again",
    ]
    if versions := ", ".join(
        sorted({each.version for each in plan.members.values() if is_outdated_patch(each.version)})
    ):
        lines.append(
            f"  etcd {versions} can damage a member that is far behind: `quorate backup {plan.cluster}` first"
        )
    if list_nospace_members(plan.members):
        lines += ["", "then the alarm NOSPACE is disarmed, and etcd accepts writes again"]
    return "\n".join(lines)


def render_defrag_result(result: DefragAnswer, paint: TextColours) -> str:
    lines = [f"{paint.colour_state('done')}  compacted to revision {result.revision}"]
    lines += [
        f"  {each.member}: {format_size(each.before_bytes)} before, {format_size(each.after_bytes)} now"
        for each in result.members
    ]
    if result.disarmed:
        lines.append(f"  alarm NOSPACE disarmed: {', '.join(result.disarmed)}")
    return "\n".join([*lines, *(f"  finding: {each}" for each in result.findings)])
