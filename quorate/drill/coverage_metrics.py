"""The metrics about which drills have run and which are due."""

from collections.abc import Iterable, Iterator

from quorate.drill.coverage import PASSING_VERDICTS, DrillCoverage
from quorate.monitoring.metrics import MetricSample


def sample_drill_coverage(rows: Iterable[DrillCoverage]) -> Iterator[MetricSample]:
    for each in rows:
        labels = (each.cluster, each.scenario)
        result = -1.0 if each.held is None else float(each.verdict in PASSING_VERDICTS)
        yield MetricSample("quorate_drill_last_result", labels, result)
        yield MetricSample(
            "quorate_drill_last_timestamp_seconds", labels, each.held.timestamp() if each.held else 0.0
        )
        if each.within_s:
            yield MetricSample(
                "quorate_drill_due_timestamp_seconds", labels, each.due.timestamp() if each.due else 0.0
            )
        if each.rto_s is not None:
            yield MetricSample("quorate_drill_rto_seconds", labels, each.rto_s)
