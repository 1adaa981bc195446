"""The tables of metrics, from the definitions that the daemon exports."""

from docs.tools.tables.markdown import REFERENCE, format_names, format_table
from quorate.monitoring.metric_definitions import BACKUP_STATES, METRICS_BY_TOPIC

PAGE = REFERENCE / "metrics.md"


def build_metric_tables() -> dict[str, str]:
    tables = {
        topic: format_table(
            ("metric", "type", "labels", "meaning"),
            ((f"`{each.exported_name}`", each.kind, format_names(each.labels), each.help) for each in metrics),
        )
        for topic, metrics in METRICS_BY_TOPIC.items()
    }
    states = ((f"`{state}`", meaning) for state, meaning in BACKUP_STATES.items())
    return tables | {"states of a backup": format_table(("`state`", "meaning"), states)}
