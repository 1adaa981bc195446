"""Render the overview of all clusters."""

from quorate.advice import advise
from quorate.errors import NoDaemon, StillRunning
from quorate.text.quantities import format_seconds
from worker.cli.views.findings import format_page_hint, render_finding, wrap_quoted_lines
from worker.cli.views.format import ViewStyle
from worker.cli.views.health import format_loss, format_quorum, format_restore_proof, render_first_command
from worker.cli.views.open_operation import format_waiting
from worker.cli.views.tables import format_terminal_table
from worker.service.cluster_health import ClusterHealth
from worker.service.overview import Overview, ServerState

HEADINGS = ("CLUSTER", "STATE", "QUORUM", "NEWEST BACKUP", "RPO", "RPO NOW", "PROVED", "LAST DRILL", "RUNNING")


def render_overview(overview: Overview, style: ViewStyle) -> str:
    """Render the clusters, the findings about this machine, and what running operations wait for."""
    parts = [render_clusters(overview, style)]
    parts += [
        render_finding(number, finding, style, "this machine")
        for number, finding in enumerate(overview.machine_findings, 1 + len(overview.cluster_findings))
    ]
    parts += [
        f"{cluster}: {status.run.operation} {line}"
        for cluster, status in overview.server.statuses.items()
        for line in format_waiting(status, style.format_advice)
    ]
    return "\n\n".join(parts)


def render_clusters(overview: Overview, style: ViewStyle) -> str:
    """Render the table, the findings of all clusters, and the command to run first."""
    clusters, server = overview.clusters, overview.server
    rows = [HEADINGS, *(build_cluster_row(each, server, style) for each in clusters)]
    parts = [format_terminal_table(rows, columns=style.columns)]
    parts += filter(None, (render_degraded_backup(each, server, style) for each in clusters))
    if findings := [(each.name, finding) for each in clusters for finding in each.findings]:
        lines = (render_finding(number, finding, style, name) for number, (name, finding) in enumerate(findings, 1))
        parts += [format_page_hint("finding", findings[0][1].id), "\n".join(lines)]
    for each in clusters:
        if compared_at := each.survey.compared:
            age = format_seconds(each.context.now.timestamp() - compared_at)
            parts.append(f"{each.name}: backups as of the comparison with the store {age} ago")
    text = "\n\n".join(parts)
    if error := server.error:
        text += f"\n\n{error}"
        if not isinstance(error, StillRunning):
            return f"{text}: no backup and no restore can start\n  next: {style.format_advice(error.advice)}"
    return text + render_first_command(overview.cluster_findings, style)


def build_cluster_row(health: ClusterHealth, server: ServerState, style: ViewStyle) -> tuple[str, ...]:
    objectives = health.context.settings.objectives
    unknown = "unknown: no daemon" if isinstance(server.error, NoDaemon) else "unknown"
    return (
        health.name,
        style.paint.colour_state(health.state),
        format_quorum(health),
        format_newest_backup(health),
        format_seconds(objectives.rpo) if objectives else "none set",
        format_loss(health),
        format_restore_proof(health),
        format_last_drill(health),
        unknown if server.runs is None else server.runs.get(health.name, "nothing"),
    )


def render_degraded_backup(health: ClusterHealth, server: ServerState, style: ViewStyle) -> str:
    """Explain why the newest backup is degraded; nothing if it is not. It is usable, so this is no finding."""
    newest = health.context.newest
    if newest is None or newest.outcome != "degraded":
        return ""
    lines = [f"{health.name}: the newest backup is degraded. You can restore it, but it is not fully verified."]
    lines += [f"  reason: {each}" for each in newest.findings]
    lines = [wrap_quoted_lines(line, style.columns) for line in lines]
    lines.append("  what that means: quorate page degraded")
    if server.can_back_up(health):
        lines.append(f"  next: {style.emphasize_advice(advise('backup', health.name))}")
    return "\n".join(lines)


def format_newest_backup(health: ClusterHealth) -> str:
    if health.survey.store:
        return "unknown"
    if (newest := health.context.newest) is None:
        return "none"
    age = f"{format_seconds(health.get_age_s(newest.created_at))} ago"
    if health.context.is_newest_unlinked:
        return f"{age}, other id"
    return age if newest.outcome == "verified" else f"{age}, {newest.outcome}"


def format_last_drill(health: ClusterHealth) -> str:
    """Describe the last drill of any scenario on this cluster; drills that are due are among the findings."""
    drills = [(each.held, each) for each in health.drills if each.held]
    if not drills:
        return "never"
    held_at, last = max(drills, key=lambda each: each[0])
    return f"{last.scenario} {last.verdict}, {format_seconds((last.now - held_at).total_seconds())} ago"
