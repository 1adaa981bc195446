"""Render what `quorate report` says about a report, and the trends of a cluster."""

from pathlib import Path

from quorate.common.ssh_signatures import format_fingerprint
from quorate.report.document import Report
from quorate.report.seal import SealedReport
from quorate.report.time_format import format_elapsed, format_interval, format_time
from quorate.report.trends import OperationTrend
from worker.cli.views.terminal import TextColours, format_table
from worker.service.records.reports import ClusterTrends

ROWS_SHOWN = 20  # for people; scripts get all rows
KEY_OWNERS = {
    "given": "the given key",
    "own": "the key of this machine",
    "trust": "a key in `trust` of the inventory",
    "": "an unknown key; select it with --key",
}


def render_written_report(file: Path, report: Report, paint: TextColours) -> str:
    return f"{paint.colour_state(report.verdict.judgement)}  {file}: {report.title}, sealed by {report.sealed_by}"


def render_seal(file: Path, sealed: SealedReport, key_owner: str, paint: TextColours) -> str:
    report = sealed.report
    return (
        f"{paint.colour_state('OK' if key_owner else 'UNKNOWN KEY')}  {file}: unchanged since it was sealed\n"
        f"  {report.operation}, {report.title}: {report.verdict.judgement}\n"
        f"  sealed by {format_fingerprint(sealed.key)}: {KEY_OWNERS[key_owner]}"
    )


def render_cluster_trends(history: ClusterTrends, paint: TextColours) -> str:
    parts = [render_trend(trend, paint) for trend in history.trends]
    if not parts:
        parts.append(f"no operation of {history.cluster} is on record in {history.directory}")
    if count := history.expired_backups:
        parts.append(f"The records of {count} older backups have expired (records.keep_routine) and are not counted.")
    return "\n\n".join(parts)


def render_trend(trend: OperationTrend, paint: TextColours) -> str:
    rows = [["WHEN", "VERDICT", "RTO", "RPO", "TOOK", "OPERATION"]]
    for row in trend.rows[:ROWS_SHOWN]:
        loss = format_interval(row.rpo_least_s, row.rpo_most_s) if row.rpo_most_s is not None else "-"
        figures = (format_elapsed(row.rto_s), loss, format_elapsed(row.duration_s))
        rows.append([format_time(row.began), row.judgement.lower(), *figures, row.operation])
    more = f"\n… and {len(trend.rows) - ROWS_SHOWN} earlier ones" if len(trend.rows) > ROWS_SHOWN else ""
    medians = (
        f"median of those that passed: RTO {format_elapsed(trend.median_rto_s)}, "
        f"took {format_elapsed(trend.median_duration_s)}; "
        f"of the last five: RTO {format_elapsed(trend.last_rto_s)}, took {format_elapsed(trend.last_duration_s)}"
    )
    if trend.longest_gap_s is not None:
        medians += f"\nlongest time between two that passed: {format_elapsed(trend.longest_gap_s)}"
    if trend.is_rto_estimate:
        medians += "\nthe RTO is an estimate: it is the time of the restore in the sandbox"
    name = f"{trend.kind} {trend.scenario}".rstrip()
    heading = paint(f"{name}: {trend.passed} of {len(trend.rows)} passed", "bold")
    return f"{heading}\n{format_table(rows)}{more}\n{medians}"
