"""Notifications: which events of an operation are sent, and the body that each kind of webhook expects."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Literal

from quorate.engine.approval import format_expiry
from quorate.engine.operation import AwaitedApproval, Hold
from quorate.monitoring.metrics import RunOutcome

WebhookForm = Literal["json", "slack", "pagerduty"]
Severity = Literal["critical", "warning"]

APPROVAL_OUTCOME = "awaiting-approval"
PROPOSED_OUTCOME, MENDING_OUTCOME = "proposed", "mending"  # of a remedy
SEVERITY_BY_OUTCOME: dict[str, Severity] = {
    "failed": "critical",
    "suspect": "critical",
    "unsound": "critical",
    "held": "critical",
    "full": "critical",
    "fenced": "critical",
    APPROVAL_OUTCOME: "warning",
    PROPOSED_OUTCOME: "warning",
    MENDING_OUTCOME: "warning",
    "undone": "warning",
    "degraded": "warning",
    "incomplete": "warning",
    "passed-with-findings": "warning",
    "stopped": "warning",
}
WHY_MAX = 2000


@dataclass(frozen=True, slots=True)
class Notification:
    """One event. Its id stays the same however often it is sent."""

    id: str
    at: float
    cluster: str
    operation: str
    kind: str
    outcome: str
    why: str = ""
    snapshot: str = ""
    command: str = ""  # of a proposal, which has no operation yet

    @property
    def severity(self) -> Severity:
        return SEVERITY_BY_OUTCOME[self.outcome]

    @property
    def title(self) -> str:
        if self.outcome == "held":
            return f"{self.cluster}: {self.kind} is held and waits for a person"
        if self.outcome == APPROVAL_OUTCOME:
            return f"{self.cluster}: {self.kind} waits for approval"
        if self.outcome == MENDING_OUTCOME:
            return f"{self.cluster}: the daemon has started {self.kind} as a remedy"
        if self.outcome == "fenced":
            return f"{self.cluster}: a node that a restore had left out came back and was stopped"
        return f"{self.cluster}: {self.kind} {self.outcome}"

    @property
    def next(self) -> str:
        verb = {"held": "watch", APPROVAL_OUTCOME: "approve"}.get(self.outcome, "operations show")
        return self.command or f"quorate {verb} {self.operation}"

    @property
    def time(self) -> str:
        return f"{datetime.fromtimestamp(self.at, UTC):%Y-%m-%dT%H:%M:%SZ}"


def build_run_notifications(runs: Iterable[RunOutcome]) -> Iterator[Notification]:
    """Build notifications of failed or degraded runs. Refused and successful ones are not sent."""
    for run in runs:
        if run.result in SEVERITY_BY_OUTCOME:
            id_ = f"{run.operation}/{run.file}"
            yield Notification(
                id_, run.ended, run.cluster, run.operation, run.kind, run.result, run.why[:WHY_MAX], run.snapshot
            )


def build_hold_notification(cluster: str, kind: str, operation: str, hold: Hold) -> Notification:
    why = f"step {hold.step}: {hold.reason}"[:WHY_MAX]
    return Notification(f"{operation}/hold-{hold.number}", hold.since, cluster, operation, kind, "held", why)


def build_approval_notification(
    cluster: str, kind: str, operation: str, began: float, awaiting: AwaitedApproval
) -> Notification:
    """Build one notification for each plan. Its next command shows the plan and how to approve it."""
    who = ", ".join(awaiting.asked) or "any other person"
    why = f"{who} may approve it until {format_expiry(awaiting.until)}"
    why += f"; reason: {awaiting.reason}" if awaiting.reason else ""
    return Notification(
        f"{operation}/approval-{awaiting.digest[:12]}",
        began,
        cluster,
        operation,
        kind,
        APPROVAL_OUTCOME,
        why[:WHY_MAX],
    )


def build_webhook_body(form: WebhookForm, notice: Notification, key: str = "") -> dict[str, Any]:
    match form:
        case "slack":
            return {"text": format_slack_text(notice)}
        case "pagerduty":
            return build_pagerduty_event(notice, key)
    return {"format": "quorate/notice/v1", **get_notification_fields(notice)}


def get_notification_fields(notice: Notification) -> dict[str, Any]:
    names = ("id", "time", "severity", "cluster", "operation", "kind", "outcome", "snapshot", "title", "why", "next")
    return {name: getattr(notice, name) for name in names}


def format_slack_text(notice: Notification) -> str:
    """Format a Slack message. Slack requires exactly these three characters to be escaped."""
    why = notice.why.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
    return "\n".join(filter(None, (f"*{notice.title}* ({notice.severity})", why, f"`{notice.next}`")))


def build_pagerduty_event(notice: Notification, key: str) -> dict[str, Any]:
    """Build an event for the Events API v2. All events of one operation share an incident."""
    return {
        "routing_key": key,
        "event_action": "trigger",
        "dedup_key": notice.operation or notice.id,
        "payload": {
            "summary": notice.title,
            "source": notice.cluster,
            "severity": notice.severity,
            "timestamp": notice.time,
            "component": notice.kind,
            "custom_details": get_notification_fields(notice),
        },
    }
