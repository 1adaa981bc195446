"""Recognize an order that was carried out. Only its status says so, and a new object has none, so it runs again."""

from typing import Any

from quorate.kubernetes.kinds import KubeObject, get_group_kind

# Custom resources share no standard. These are the words of Velero, Tekton, Argo Workflows, Volcano and others.
END_FIELDS = (
    "completionTime",
    "completionTimestamp",
    "finishedAt",
    "complete",
    "completed",
    "completedAt",
    "readyToUse",
)
END_WORDS = frozenset(
    {"aborted", "complete", "completed", "failed", "failedvalidation", "finished", "partiallyfailed", "succeeded"}
)
SERVICE_CONDITIONS = frozenset({"ready", "available", "healthy"})  # only what keeps running reports these


def is_finished(each: KubeObject, *, is_custom: bool) -> bool:
    """Whether the status of a Pod, a Job or a custom resource says that it has ended."""
    status = each.get("status")
    if not isinstance(status, dict):
        return False
    if get_group_kind(each) == ("", "Pod"):
        return status.get("phase") in {"Succeeded", "Failed"}
    conditions = read_conditions(status)
    has_end_condition = any(conditions.get(word) == "True" for word in END_WORDS)
    if not is_custom:
        return get_group_kind(each) == ("batch", "Job") and has_end_condition
    # A list of words misses some. A restore that runs again overwrites data, so any status counts for it.
    if any(status.get(field) for field in END_FIELDS) or (status and "Restore" in each["kind"]):
        return True
    return not SERVICE_CONDITIONS & conditions.keys() and (has_end_condition or read_phase(status) in END_WORDS)


def read_conditions(status: dict[str, Any]) -> dict[str, Any]:
    """Return the status of each condition by its type, in lower case. A custom resource may have any form."""
    conditions = status.get("conditions")
    entries = conditions if isinstance(conditions, list) else ()
    return {str(entry.get("type")).lower(): entry.get("status") for entry in entries if isinstance(entry, dict)}


def read_phase(status: dict[str, Any]) -> str:
    phase = status.get("phase") or status.get("state")
    return read_phase(phase) if isinstance(phase, dict) else str(phase).lower()
