"""The plans and results of `defrag` and `preflight`, and the kept data that `tidy` lists."""

from quorate.common.quantities import format_seconds, format_size
from quorate.diagnosis.config_advice import is_outdated_patch
from quorate.etcd.defragmentation import list_nospace_members
from quorate.restore.tidy import LeftoverDecision
from quorate.rolling.preflight import PreflightPlan, format_ms
from worker.cli.views.terminal import TextColours, format_table
from worker.service.defrag import DefragAnswer, DefragPlan
from worker.service.operations.plans import sum_freed_bytes
from worker.service.preflight import PreflightAnswer

# The plan and the result of `quorate defrag` as text.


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


# Render the plan and the figures of a preflight.


def render_preflight_plan(plan: PreflightPlan, paint: TextColours) -> str:
    title = paint(f"PREFLIGHT {plan.cluster}", "bold")
    return "\n  ".join((f"{title}\n\nfor {plan.duration_s:.0f} s:", *plan.describe()))


def render_figures(answer: PreflightAnswer, paint: TextColours) -> str:
    rows = [
        (
            each.node,
            each.what,
            each.source,
            "unknown" if each.p99_s is None else format_ms(each.p99_s),
            str(each.samples),
            paint.colour_state(each.verdict),
        )
        for each in answer.figures
    ]
    table = format_table([("NODE", "FIGURE", "WITH", "P99", "SAMPLES", "VERDICT"), *rows])
    return "\n".join(("", table, "", *(answer.findings or ["Disks and network are fast enough for etcd."])))


# The data that operations have kept on the nodes, as `quorate tidy` lists it.


def render_kept_data(rows: tuple[LeftoverDecision, ...]) -> str:
    if not rows:
        return "the nodes that answer have no kept data"
    cells = [
        [
            row.kept.node,
            row.kept.path,
            format_size(row.kept.size_bytes),
            format_seconds(row.age_s),
            row.stays or "can be removed",
        ]
        for row in rows
    ]
    removable_count = sum(not row.stays for row in rows)
    summary = f"{removable_count} of {len(rows)} can be removed, which frees {format_size(sum_freed_bytes(rows))}"
    return "\n".join([format_table([["HOST", "PATH", "SIZE", "AGE", ""], *cells]), "", summary])
