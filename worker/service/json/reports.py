"""The answers of `quorate report`."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from quorate.common.ssh_signatures import format_fingerprint
from quorate.report.document import ComparedOperation
from quorate.report.seal import SealedReport
from quorate.report.trends import OperationTrend
from worker.service.answer import Answer
from worker.service.records.reports import ClusterTrends


class ReportAnswer(Answer, heading="quorate report"):
    """This command takes `-f json`, because its `-o` names a file.

    [Reports](docs/operate/reports.md) explains the seal.
    """  # noqa: D404 - the manual says this of the command

    document: Mapping[str, Any]
    """The contents of the report."""
    format: str
    """The name and the version of the seal's format."""
    form: str
    """The form in which the report was written: `html`, `md` or `json`."""
    around: str
    """The hash of all the text of the file around the seal. It makes the signature cover what a reader sees."""
    signature: str
    """The SSH signature over the other four fields."""


class SealAnswer(Answer, heading="quorate report verify"):
    file: Path
    """The report that was checked."""
    operation: str
    """The operation that the report is about."""
    form: str
    """The form of the report: `html`, `md`, `json` or `junit`."""
    verdict: str
    """The verdict in the report, such as `PASSED`."""
    key: str
    """The public key that has sealed the report."""
    fingerprint: str
    """The fingerprint of that key."""
    vouched: str | None
    """How Quorate knows the key: `given` with `--key`, `own` for the key of this machine, or `trust` for a key in the
    inventory. It is empty for an unknown key."""

    def add_seal(self, sealed: SealedReport) -> None:
        self.operation, self.verdict, self.form = (
            sealed.report.operation,
            sealed.report.verdict.judgement,
            sealed.form,
        )
        self.key, self.fingerprint = sealed.key, format_fingerprint(sealed.key)


class TrendRow(Answer):
    operation: str
    kind: str
    at: str
    outcome: str
    verdict: str
    rto_s: float | None
    rpo_least_s: float | None
    rpo_most_s: float | None
    duration_s: float | None


class TrendAnswer(Answer):
    kind: str
    scenario: str | None
    """The scenario of the drills. It is null for those that never began."""
    is_rto_estimate: bool
    """True if the recovery times are those of the sandbox."""
    passed: int
    """The number of operations that passed."""
    median_rto_s: float | None
    """The median outage for clients of those that passed."""
    median_duration_s: float | None
    """The median duration of those that passed."""
    last_five: Mapping[str, float | None]
    """The same two medians for the last five operations."""
    longest_gap_s: float | None
    """The longest time between the starts of two successive operations that passed."""
    operations: Sequence[TrendRow]
    """The operations, with the newest first. Each has its id, time, outcome, verdict, recovery time, bounds of the
    lost writes, and duration."""


class ClusterTrendsAnswer(Answer, heading="quorate report trend"):
    cluster: str
    where: Path
    trends: Sequence[TrendAnswer]
    """One object for each kind of operation, and for each scenario of the drills."""
    expired_backups: int
    """The number of backups that the trend lacks because their [records were
    removed](docs/reference/formats.md#retention)."""


def build_trends_answer(history: ClusterTrends) -> ClusterTrendsAnswer:
    trends = [build_trend_answer(each) for each in history.trends]
    return ClusterTrendsAnswer.build_from(history, where=history.directory, trends=trends)


def build_trend_answer(trend: OperationTrend) -> TrendAnswer:
    return TrendAnswer.build_from(
        trend,
        scenario=trend.scenario or None,
        last_five={"median_rto_s": trend.last_rto_s, "median_duration_s": trend.last_duration_s},
        operations=[build_trend_row(row) for row in trend.rows],
    )


def build_trend_row(row: ComparedOperation) -> TrendRow:
    started_at = datetime.fromtimestamp(row.began, UTC).isoformat(timespec="seconds")
    return TrendRow.build_from(row, at=started_at, verdict=row.judgement)
