"""Render the plan and the figures of a preflight."""

from collections.abc import Sequence

from quorate.rolling.preflight import PreflightPlan
from quorate.rolling.speed_limits import SpeedFigure, format_ms
from worker.cli.views.format import TextColours
from worker.cli.views.tables import format_table
from worker.service.preflight import list_speed_findings


def render_preflight_plan(plan: PreflightPlan, paint: TextColours) -> str:
    title = paint(f"PREFLIGHT {plan.cluster}", "bold")
    return "\n  ".join((f"{title}\n\nfor {plan.duration_s:.0f} s:", *plan.describe()))


def render_figures(figures: Sequence[SpeedFigure], paint: TextColours) -> str:
    rows = [
        (
            each.node,
            each.what,
            each.source,
            "unknown" if each.p99_s is None else format_ms(each.p99_s),
            str(each.samples),
            paint.colour_state(each.verdict),
        )
        for each in figures
    ]
    table = format_table([("NODE", "FIGURE", "WITH", "P99", "SAMPLES", "VERDICT"), *rows])
    return "\n".join(
        ("", table, "", *(list_speed_findings(figures) or ["Disks and network are fast enough for etcd."]))
    )
