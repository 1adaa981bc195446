"""The JSON of `quorate report verify` and `quorate report trend`."""

from datetime import UTC, datetime
from typing import Any

from quorate.report.document import ComparedOperation
from quorate.report.seal import SealedReport
from quorate.report.trends import OperationTrend
from quorate.ssh_signatures import format_fingerprint
from worker.service.json.fields.drills import REPORT_VERIFY
from worker.service.records.reports import ClusterTrends

VERIFY_FIELDS = REPORT_VERIFY.names
ROW_FIELDS = ("operation", "kind", "at", "outcome", "verdict", "rto_s", "rpo_least_s", "rpo_most_s", "duration_s")


def seal_json(sealed: SealedReport) -> dict[str, Any]:
    return {
        "operation": sealed.report.operation,
        "form": sealed.form,
        "verdict": sealed.report.verdict.judgement,
        "key": sealed.key,
        "fingerprint": format_fingerprint(sealed.key),
    }


def cluster_trends_json(history: ClusterTrends) -> dict[str, Any]:
    return {
        "cluster": history.cluster,
        "where": str(history.directory),
        "trends": [trend_json(trend) for trend in history.trends],
        "expired_backups": history.expired_backups,
    }


def trend_json(trend: OperationTrend) -> dict[str, Any]:
    return {
        "kind": trend.kind,
        "scenario": trend.scenario or None,
        "is_rto_estimate": trend.is_rto_estimate,
        "passed": trend.passed,
        "median_rto_s": trend.median_rto_s,
        "median_duration_s": trend.median_duration_s,
        "longest_gap_s": trend.longest_gap_s,
        "last_five": {"median_rto_s": trend.last_rto_s, "median_duration_s": trend.last_duration_s},
        "operations": [trend_row_json(row) for row in trend.rows],
    }


def trend_row_json(row: ComparedOperation) -> dict[str, Any]:

    started_at = datetime.fromtimestamp(row.began, UTC).isoformat(timespec="seconds")
    figures = (row.rto_s, row.rpo_least_s, row.rpo_most_s, row.duration_s)
    return dict(
        zip(ROW_FIELDS, (row.operation, row.kind, started_at, row.outcome, row.judgement, *figures), strict=True)
    )
