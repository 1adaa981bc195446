"""Render the overview of all clusters. That of a large fleet fits one screen, and has the worst clusters first."""

from collections.abc import Iterator, Sequence

from quorate.common.advice import Advice
from quorate.common.errors import NoDaemon, StillRunning
from quorate.common.quantities import format_seconds, join_first
from quorate.diagnosis.advisor import is_restore_advised, list_causes
from worker.cli.views.findings import render_ending, render_findings, wrap_quoted_lines
from worker.cli.views.open_operation import format_waiting
from worker.cli.views.terminal import ViewStyle, format_table, wrap_text
from worker.service.diagnosis.cluster_summary import (
    UNKNOWN,
    ClusterSummary,
    count_states,
    format_time_ago,
    sort_worst_first,
)
from worker.service.diagnosis.fleet import FEW_CLUSTERS
from worker.service.diagnosis.overview import Overview, advise_next, advise_next_for_fleet

HEADINGS = ("CLUSTER", "STATE", "QUORUM", "NEWEST BACKUP", "RPO", "RPO NOW", "PROVED", "LAST DRILL", "RUNNING")
SHORT_HEADINGS = ("CLUSTER", "STATE", "QUORUM", "NEWEST BACKUP", "RUNNING")
SHOWN_ROWS = 20
SHOWN_NAMES = 3  # of the clusters that have the same finding


def render_overview(overview: Overview, style: ViewStyle, *, show_all: bool = False) -> str:
    """Render the clusters and this machine, the worst last, then what operations wait for, and the next command."""
    is_short = len(overview.clusters) > FEW_CLUSTERS and not show_all
    parts = [render_totals(overview, style)] if len(overview.clusters) > FEW_CLUSTERS or overview.hidden_count else []
    if overview.clusters:
        parts += render_worst_clusters(overview, style) if is_short else render_clusters(overview, style)
    parts += render_findings("this machine", overview.machine_findings, style)
    shown = () if is_short else sort_worst_first(overview.clusters)
    for cluster in reversed(shown):
        parts += render_findings(cluster.name, cluster.findings, style)
    parts += render_operations(overview, style)
    advice = advise_next_for_fleet(overview) if is_short else advise_next(overview)
    findings = next((each.findings for each in shown if each.findings), overview.machine_findings)
    ending = (describe_server_error(overview, advice, style), render_ending(findings, advice, style))
    return "\n\n".join(filter(None, (*parts, "\n".join(filter(None, ending)))))


def render_operations(overview: Overview, style: ViewStyle) -> Iterator[str]:
    """Say what operations wait for, and which one runs on a cluster that has no row."""
    names, server = {each.name for each in overview.clusters}, overview.server
    waits = [
        (cluster, f"{cluster}: {status.run.operation} {line}")
        for cluster, status in server.statuses.items()
        if cluster in names or not overview.hidden_count
        for line in format_waiting(status, style.format_advice, style.console_url)
    ]
    for each in overview.clusters:
        operation = server.get_running_operation(each.name)
        if operation and not has_row(each, style) and each.name not in dict(waits):
            yield f"{each.name}: {operation} is running"
    yield from (line for _, line in waits)


def has_row(cluster: ClusterSummary, style: ViewStyle) -> bool:
    """Without a quorum, the finding and its ways to recover have all figures that matter."""
    return style.is_verbose or not any(each.id == "quorum-lost" for each in list_causes(cluster.findings))


def describe_server_error(overview: Overview, advice: Advice, style: ViewStyle) -> str:
    """Say that the daemon or its server is missing or slow, unless a finding or the next command deals with it."""
    error = overview.server.error
    if error is None or isinstance(error, StillRunning):
        return str(error or "")
    if isinstance(error, NoDaemon) and is_restore_advised(advice):
        return ""
    if any(each.id == "no-daemon" for each in overview.cluster_findings) and not style.is_verbose:
        return ""
    return f"{error}: no backup and no restore can start"


def render_totals(overview: Overview, style: ViewStyle) -> str:
    """Count the clusters by state, and say how old the daemon's figures are."""
    count, total = len(overview.clusters), len(overview.clusters) + overview.hidden_count
    if not count:
        return f"no cluster matches the filter; the inventory has {total}"
    counts = (f"{n} {style.paint.colour_state(state)}" for state, n in count_states(overview.clusters).items() if n)
    lines = [f"{f'{count} of {total}' if overview.hidden_count else total} clusters: {', '.join(counts)}"]
    if overview.recalled_at:
        lines.append(f"as the daemon knows them: {'; '.join(describe_ages(overview))}. `--fresh` asks the nodes now")
    return "\n".join(wrap_text(line, style.columns, "  ") for line in lines)


def describe_ages(overview: Overview) -> Iterator[str]:
    for subject, times in (
        ("members asked", [each.quorum.observed_at for each in overview.clusters]),
        ("backups listed", [each.store.observed_at for each in overview.clusters]),
        ("nodes inspected", [each.surveyed_at for each in overview.clusters]),
    ):
        if not any(times):
            yield f"no {subject} yet"
            continue
        age = format_time_ago(min(filter(None, times)), overview.recalled_at)
        yield f"{subject} up to {age}" + ("" if all(times) else f", for {times.count(0)} of them not yet")


def render_worst_clusters(overview: Overview, style: ViewStyle) -> Iterator[str]:
    """Render the first rows, and each kind of finding once."""
    clusters = sort_worst_first(overview.clusters)
    yield render_table(SHORT_HEADINGS, clusters[:SHOWN_ROWS], overview, style)
    if len(clusters) > SHOWN_ROWS:
        yield f"and {len(clusters) - SHOWN_ROWS} more: add --all, or select with --state, --env, --label or --name"
    names_by_finding: dict[tuple[str, str], list[str]] = {}
    for cluster in clusters:
        for key in dict.fromkeys((each.level, each.id) for each in cluster.findings):
            names_by_finding.setdefault(key, []).append(cluster.name)
    yield "\n".join(
        wrap_text(f"{style.paint.colour_state(level)} {finding_id}: {join_first(names, SHOWN_NAMES)}", style.columns)
        for (level, finding_id), names in sorted(names_by_finding.items(), key=lambda each: each[0][0] != "FAIL")
    )
    yield render_unknown_reasons(clusters, style)


def render_clusters(overview: Overview, style: ViewStyle) -> Iterator[str]:
    """Render the whole table, and the remarks on its figures."""
    clusters = [each for each in overview.clusters if has_row(each, style)]
    yield render_table(HEADINGS, clusters, overview, style) if clusters else ""
    yield render_unknown_reasons(overview.clusters, style)
    yield from (render_degraded_backup(each, style) for each in overview.clusters)
    for each in () if overview.recalled_at else clusters:
        if age_s := each.surveyed_at - each.store.observed_at:
            yield f"{each.name}: backups as of the comparison with the store {format_seconds(age_s)} ago"


def render_unknown_reasons(clusters: Sequence[ClusterSummary], style: ViewStyle) -> str:
    names_by_reason: dict[str, list[str]] = {}
    for cluster in clusters:
        for reason in cluster.unknown_reasons:
            names_by_reason.setdefault(reason, []).append(cluster.name)
    return "\n".join(
        wrap_quoted_lines(
            f"{style.paint.colour_state(UNKNOWN)}: {join_first(names, SHOWN_NAMES)}: {reason}", style.columns
        )
        for reason, names in names_by_reason.items()
    )


def render_table(
    headings: Sequence[str], clusters: Sequence[ClusterSummary], overview: Overview, style: ViewStyle
) -> str:
    rows = (dict(zip(HEADINGS, build_cluster_row(each, overview, style), strict=True)) for each in clusters)
    return format_table([headings, *([row[each] for each in headings] for row in rows)], columns=style.columns)


def build_cluster_row(cluster: ClusterSummary, overview: Overview, style: ViewStyle) -> tuple[str, ...]:
    server, now = overview.server, overview.get_time(cluster)
    unknown = "unknown: no daemon" if isinstance(server.error, NoDaemon) else UNKNOWN
    return (
        cluster.name,
        style.paint.colour_state(cluster.state),
        cluster.quorum.text,
        cluster.format_newest_backup(now),
        cluster.format_rpo_objective(),
        cluster.format_loss(),
        cluster.format_restore_proof(now),
        cluster.format_last_drill(now),
        unknown if server.runs is None else server.runs.get(cluster.name, "nothing"),
    )


def render_degraded_backup(cluster: ClusterSummary, style: ViewStyle) -> str:
    """Explain why the newest backup is degraded; nothing if it is not. It is usable, so this is no finding."""
    newest = cluster.store.newest
    if newest is None or newest.outcome != "degraded":
        return ""
    lines = [f"{cluster.name}: the newest backup is degraded. It can be restored, but it has findings."]
    lines += [f"  reason: {each}" for each in newest.findings]
    lines = [wrap_quoted_lines(line, style.columns) for line in lines]
    lines.append("  what that means: quorate page degraded")
    return "\n".join(lines)
