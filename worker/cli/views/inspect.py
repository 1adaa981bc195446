"""Render the health of one cluster as a page."""

from quorate.common.quantities import format_seconds, format_size
from quorate.common.times import format_utc_time
from quorate.diagnosis.advisor import RUNNING_DAEMON, DaemonPresence, choose_next
from worker.cli.views.findings import render_ending, render_findings, render_whole_finding
from worker.cli.views.terminal import TextColours, ViewStyle, format_table, wrap_text
from worker.service.diagnosis.cluster_health import ClusterHealth, summarize_health
from worker.service.text.health import (
    BACKUPS_SHOWN,
    AlarmNames,
    StateWord,
    build_health_tables,
    describe_log_state,
    explain_missing_backups,
    format_versions,
)


def render_cluster(health: ClusterHealth, style: ViewStyle, daemon: DaemonPresence = RUNNING_DAEMON) -> str:
    """Render members, nodes and backups, then findings, so that findings are still on the screen at the end."""
    survey, paint, columns = health.survey, style.paint, style.columns
    parts = [render_header(health, paint)]
    for headings, *rows in build_health_tables(health).values():
        cells = [[format_cell(each, paint) for each in row] for row in rows]
        parts.append(format_table([[str(each).upper() for each in headings], *cells], columns=columns))
    if survey.manifests:
        parts.append(format_table(build_backup_rows(health), columns=columns))
    else:
        parts.append(explain_missing_backups(health))
    if health.state == "FAIL" and health.notes and not style.is_verbose:
        parts.append(wrap_text(format_notes(health), columns))
    else:
        parts += (render_whole_finding(health.name, each, style) for each in health.notes)
    parts += render_findings(health.name, health.findings, style) if health.findings else ("no problems found",)
    parts.append(render_ending(health.findings, choose_next(health.findings, daemon), style))
    return "\n\n".join(filter(None, parts))


def format_cell(text: str | None, paint: TextColours) -> str:
    if isinstance(text, AlarmNames):
        return paint(text, "red") or "-"
    if isinstance(text, StateWord):
        return paint.colour_state(text)
    return "-" if text is None else text


def format_notes(health: ClusterHealth) -> str:
    """Name the notes on one line, so that the remedies of findings stay on the screen."""
    ids = ", ".join(dict.fromkeys(each.id for each in health.notes))
    return f"advice, not urgent: {ids}. To read it, add --verbose."


def render_header(health: ClusterHealth, paint: TextColours) -> str:
    context, survey, summary = health.context, health.survey, summarize_health(health)
    lines = [
        f"{paint(context.name, 'bold')}  {context.settings.environment}  {paint.colour_state(health.state)}",
        f"cluster id {', '.join(survey.cluster_ids) or 'unknown'} · {format_utc_time(context.now)}",
        format_versions(health),
    ]
    lines[0] += f"  quorum {summary.quorum.text}"
    if state := describe_log_state(health):
        lines.append(f"change log: {state}")
    restore = "a restore with --at latest" if health.uses_log else "a restore"
    rpo = [f"{restore} now loses {summary.format_loss()} of writes"] if health.loss else []
    if health.survey.backups.proved_at:
        rpo.append(f"proved by a restore {summary.format_restore_proof(context.now.timestamp())}")
    elif not survey.store_error:
        rpo.append("never proved by a restore")
    return "\n".join([*lines, *([" · ".join(rpo)] if rpo else [])])


def build_backup_rows(health: ClusterHealth) -> list[list[str]]:
    manifests = list(reversed(health.survey.manifests))[:BACKUPS_SHOWN]
    rows = [
        [
            each.id,
            "unknown" if each.is_time_guessed else format_seconds(health.get_age_s(each.created_at)),
            str(each.revision),
            format_size(each.size_bytes),
            each.outcome,
        ]
        for each in manifests
    ]
    return [["BACKUP", "AGE", "REVISION", "SIZE", "OUTCOME"], *rows]
