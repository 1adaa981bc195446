"""Render the plan and the figures of a preflight."""

from quorate.rolling.preflight import PreflightPlan
from quorate.rolling.speed_limits import format_ms
from worker.cli.views.format import TextColours
from worker.cli.views.tables import format_table
from worker.service.preflight import PreflightAnswer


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
