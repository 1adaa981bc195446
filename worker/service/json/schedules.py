"""The JSON of `quorate schedule`."""

from collections.abc import Iterable
from typing import Any

from quorate.advice import AdviceFormat
from quorate.diagnosis.finding import Finding
from quorate.text.times import format_iso_time
from worker.service.json.fields.schedules import SCHEDULE_HISTORY, SCHEDULE_PAUSE
from worker.service.schedules.schedule_actions import ScheduleEntry, TriggeredRun
from worker.service.schedules.schedule_status import ScheduleRun

STATE_FIELDS = ("timing", "next", "last", "paused", "note", "missed", "skipped", "findings")
LS_FIELDS = ("cluster", "schedule", *STATE_FIELDS)  # fields of each entry of `schedules`
RUN_FIELDS = ("cluster", "schedule", "operation", "outcome", "next")
SWITCH_FIELDS = SCHEDULE_PAUSE.names
HISTORY_FIELDS = SCHEDULE_HISTORY.names


def schedule_list_json(entries: Iterable[ScheduleEntry]) -> dict[str, Any]:
    return {"schedules": [schedule_json(each) for each in entries]}


def schedule_json(entry: ScheduleEntry) -> dict[str, Any]:
    status = entry.status
    return {
        "cluster": entry.cluster,
        "schedule": entry.id,
        "timing": entry.timing,
        "next": format_optional_time(status.next_run_at) if status else None,
        "last": schedule_run_json(status.last_run) if status and status.last_run else None,
        "paused": bool(status and status.is_paused),
        "note": (status.note if status else "") or None,
        "missed": status.missed_count if status else 0,
        "skipped": status.skipped_count if status else 0,
        "findings": [schedule_finding_json(each) for each in entry.findings],
    }


def schedule_finding_json(finding: Finding) -> dict[str, Any]:
    """Build the fields of a finding without loading the survey of clusters. A schedule has no recovery options."""
    return {
        "id": finding.id,
        "level": finding.level,
        "message": finding.message,
        "evidence": finding.evidence,
        "next": str(finding.advice),
        "ways": [],
        "remedy": None,
    }


def triggered_run_json(cluster: str, trigger: TriggeredRun, format_advice: AdviceFormat) -> dict[str, Any]:
    return {
        "cluster": cluster,
        "schedule": trigger.schedule_id,
        **schedule_run_json(trigger.run),
        "next": format_advice(trigger.advice),
    }


def schedule_history_json(cluster: str, schedule_id: str, runs: Iterable[ScheduleRun]) -> dict[str, Any]:
    return {"cluster": cluster, "schedule": schedule_id, "runs": [schedule_run_json(each) for each in runs]}


def schedule_run_json(run: ScheduleRun) -> dict[str, Any]:
    return {
        "at": format_optional_time(run.started_at),
        "outcome": run.outcome,
        "operation": run.operation or None,
        "snapshot": (run.result.snapshot if run.result else "") or None,
        "reason": run.reason or None,
        "findings": list(run.result.findings) if run.result else [],
    }


def format_optional_time(timestamp: float | None) -> str | None:
    """Format a time in ISO 8601, in UTC."""
    return format_iso_time(timestamp) if timestamp else None
