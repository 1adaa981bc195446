"""Notifications: which events of an operation are sent, and the body that each kind of webhook expects."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, fields, replace
from typing import Any, Literal
from urllib.parse import quote

from quorate.common.advice import PROGRAM, Advice, advise, decode_advice
from quorate.common.control_characters import show_invisible, show_on_one_line
from quorate.common.errors import QuorateError
from quorate.common.times import format_iso_time
from quorate.engine.approval import describe_requester, format_expiry
from quorate.engine.operation import AwaitedApproval, Hold
from quorate.monitoring.metrics import RunOutcome
from quorate.runbooks.table import RUNBOOKS

WebhookForm = Literal["json", "slack", "pagerduty"]
Severity = Literal["critical", "warning", "info"]

APPROVAL_OUTCOME = "awaiting-approval"
PROPOSED_OUTCOME, MENDING_OUTCOME = "proposed", "mending"  # of a remedy
BLOCKED_OUTCOME, RESOLVED_OUTCOME = "blocked", "resolved"  # of an obstacle to backups, and of an incident
WORSE_OUTCOME = "worse"  # beside the outcome of an operation
NOT_IN_FORCE_OUTCOME = "not-in-force"  # of an edit of the inventory
LOG_OUTCOME = "incomplete-log"  # of a finding about the change log
UNENCRYPTED_OUTCOME = "unencrypted"  # of an inventory that makes no choice about encryption
EXPIRING_OUTCOME = "expiring"  # of one of Quorate's own credentials
STORE_OUTCOME = "store-failing"  # while another store works
NO_QUORUM_OUTCOME, UNREACHABLE_OUTCOME = "no-quorum", "unreachable"  # of a cluster, as are the next two
NO_WRITES_OUTCOME, WENT_BACK_OUTCOME = "no-writes", "went-back"
OUTAGE_OUTCOMES = (NO_QUORUM_OUTCOME, UNREACHABLE_OUTCOME, NO_WRITES_OUTCOME, WENT_BACK_OUTCOME)
SEVERITY_BY_OUTCOME: dict[str, Severity] = {
    **dict.fromkeys(OUTAGE_OUTCOMES, "critical"),
    STORE_OUTCOME: "warning",
    "failed": "critical",
    "suspect": "critical",
    "unsound": "critical",
    "held": "critical",
    "full": "critical",
    "fenced": "critical",
    BLOCKED_OUTCOME: "critical",
    UNENCRYPTED_OUTCOME: "critical",
    APPROVAL_OUTCOME: "warning",
    PROPOSED_OUTCOME: "warning",
    MENDING_OUTCOME: "warning",
    WORSE_OUTCOME: "warning",
    NOT_IN_FORCE_OUTCOME: "warning",
    LOG_OUTCOME: "warning",
    "undone": "warning",
    EXPIRING_OUTCOME: "warning",
    "degraded": "warning",
    "incomplete": "warning",
    "passed-with-findings": "warning",
    "stopped": "warning",
}
TITLE_BY_OUTCOME = {
    NO_QUORUM_OUTCOME: "the cluster has no quorum",
    UNREACHABLE_OUTCOME: "Quorate reaches no member",
    NO_WRITES_OUTCOME: "the cluster takes no writes",
    WENT_BACK_OUTCOME: "the cluster serves data that has gone back",
    "unsound": "a backup or its change log is damaged",
    "suspect": "the new backup has less data than the one before, and does not count",
    "degraded": "{kind} has ended with findings",
    "incomplete": "{kind} has ended with findings",
    "passed-with-findings": "{kind} has passed with findings",
    "full": "the database is still full after {kind}",
    PROPOSED_OUTCOME: "the daemon proposes {kind} as a remedy",
    "held": "{kind} is held and waits for a person",
    "fenced": "a node that a restore had left out came back and was stopped",
    APPROVAL_OUTCOME: "{kind} waits for approval",
    MENDING_OUTCOME: "the daemon has started {kind} as a remedy",
    BLOCKED_OUTCOME: "the daemon cannot take a backup",
    UNENCRYPTED_OUTCOME: "backups are unencrypted without consent, or refused",
    LOG_OUTCOME: "the change log in the store is incomplete",
    EXPIRING_OUTCOME: "a credential of Quorate ends soon, and the daemon cannot renew it",
    WORSE_OUTCOME: "something is worse after {kind}",
    NOT_IN_FORCE_OUTCOME: "the inventory in force differs from the file",
}
NOUN_BY_KIND = {each.name: each.noun for each in RUNBOOKS if each.is_routine and each.noun}
WHY_MAX = 2000
REMIND_S = 86400.0  # an incident that stays open is sent again at this interval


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
    command: str = ""  # stored advice of a proposal or an obstacle, which have no operation
    incident: str = ""  # shared by events with one cause, if a success can resolve them
    event: str = ""  # for the title, if the outcome does not say enough
    is_news: bool = False  # it is sent although its incident is open

    @property
    def severity(self) -> Severity:
        return "info" if self.outcome == RESOLVED_OUTCOME else SEVERITY_BY_OUTCOME[self.outcome]

    @property
    def title(self) -> str:
        if self.outcome == RESOLVED_OUTCOME:
            return f"resolved: {self.why}"
        pattern, kind = TITLE_BY_OUTCOME.get(self.outcome, "{kind} {outcome}"), NOUN_BY_KIND.get(self.kind, self.kind)
        return f"{self.cluster or 'all clusters'}: {self.event or pattern.format(kind=kind, outcome=self.outcome)}"

    def is_repeat_of(self, last_sent: Notification) -> bool:
        """Tell whether it adds nothing to the last notification of its open incident."""
        is_worse = self.severity == "critical" != last_sent.severity
        is_other_outage = self.outcome in OUTAGE_OUTCOMES and self.outcome != last_sent.outcome
        return self.at - last_sent.at < REMIND_S and not (self.is_news or is_worse or is_other_outage)

    @property
    def advice(self) -> Advice:
        verb = {"held": "watch", APPROVAL_OUTCOME: "approve"}.get(self.outcome, "operations show")
        return decode_advice(self.command) or advise(verb, self.operation)

    @property
    def page(self) -> str:
        """The path of the console's page about the event."""
        if self.operation and self.outcome != RESOLVED_OUTCOME:
            return f"/operations/{quote(self.operation, safe='')}"
        return f"/clusters/{quote(self.cluster, safe='')}" if self.cluster else "/"

    @property
    def link_text(self) -> str:
        return "Read the plan and answer" if self.outcome == APPROVAL_OUTCOME else "Open in the console"

    @property
    def time(self) -> str:
        return format_iso_time(self.at)


def build_run_notifications(
    runs: Iterable[RunOutcome], incidents: Mapping[str, str] | None = None
) -> Iterator[Notification]:
    """Build notifications of runs that failed, were degraded, or left something worse. Others are not sent."""
    for run in runs:
        if run.result in SEVERITY_BY_OUTCOME:
            id_ = f"{run.operation}/{run.file}"
            yield Notification(
                id_,
                run.ended,
                run.cluster,
                run.operation,
                run.kind,
                run.result,
                run.why[:WHY_MAX],
                run.snapshot,
                incident=(incidents or {}).get(run.operation, ""),
                is_news=bool(run.damage),
            )
        if run.worse and run.result != "held":
            id_, why = f"{run.operation}/{run.file}/worse", "; ".join(message for message, _ in run.worse)
            yield Notification(
                id_,
                run.ended,
                run.cluster,
                run.operation,
                run.kind,
                WORSE_OUTCOME,
                why[:WHY_MAX],
                command=run.worse[0][1],
            )


def build_lasting_notification(draft: Notification, *, since: float, now: float) -> Notification:
    """Give the notification of a state its id and time. It is a new one for each day that the state lasts."""
    at = since + (now - since) // REMIND_S * REMIND_S
    return replace(draft, id=f"{draft.incident}/{at:.0f}/{draft.outcome}", at=at, why=draft.why[:WHY_MAX])


def build_obstacle_notification(
    obstacle: BackupObstacle, incident: str, *, since: float, now: float, outcome: str = BLOCKED_OUTCOME
) -> Notification:
    return build_lasting_notification(draft_obstacle_notification(obstacle, incident, outcome), since=since, now=now)


def draft_obstacle_notification(obstacle: BackupObstacle, incident: str, outcome: str) -> Notification:
    why, command = obstacle.message, str(obstacle.advice)
    return Notification("", 0.0, obstacle.cluster, "", "backup", outcome, why, command=command, incident=incident)


def build_resolution(opening: Notification, now: float) -> Notification:
    """Build the notification that the incident of `opening` is over."""
    return replace(
        opening, id=f"{opening.id}/resolved", at=now, outcome=RESOLVED_OUTCOME, why=opening.title, command=PROGRAM
    )


def build_hold_notification(cluster: str, kind: str, operation: str, hold: Hold) -> Notification:
    why = f"step {hold.step}: {hold.reason}"[:WHY_MAX]
    return Notification(f"{operation}/hold-{hold.number}", hold.since, cluster, operation, kind, "held", why)


def build_approval_notification(
    cluster: str, kind: str, operation: str, began: float, awaiting: AwaitedApproval
) -> Notification:
    """Build one notification for each plan. Its next command shows the plan and how to approve it."""
    who = ", ".join(awaiting.remaining_approvers) or "any other person"
    facts = (
        awaiting.requester and describe_requester(awaiting),
        awaiting.loss and f"what will be lost: {awaiting.loss}",
        awaiting.other_way and f"does another way lose less? {awaiting.other_way}",
        f"{who} may approve it until {format_expiry(awaiting.until)}",
        awaiting.reason and f"reason: {awaiting.reason}",  # last, so that a long one cuts off no other fact
    )
    why = show_on_one_line("; ".join(filter(None, facts)))
    return Notification(
        f"{operation}/approval-{awaiting.digest[:12]}",
        began,
        cluster,
        operation,
        kind,
        APPROVAL_OUTCOME,
        why[:WHY_MAX],
    )


def build_webhook_body(form: WebhookForm, notice: Notification, key: str = "", link_base: str = "") -> dict[str, Any]:
    """Build the body. `link_base` is the address of the console, or "" if there is none."""
    link = link_base and link_base + notice.page
    match form:
        case "slack":
            return {"text": format_slack_text(notice, link)}
        case "pagerduty":
            return build_pagerduty_event(notice, key, link)
    return {"format": "quorate/notice/v1", **get_notification_fields(notice, link)}


def get_notification_fields(notice: Notification, link: str) -> dict[str, Any]:
    names = ("id", "time", "severity", "cluster", "operation", "kind", "outcome", "snapshot", "title", "why")
    fields = {name: getattr(notice, name) for name in names}
    fields |= {"title": show_on_one_line(notice.title), "why": show_invisible(notice.why)[:WHY_MAX]}
    return fields | {"next": show_on_one_line(str(notice.advice)), "incident": notice.incident, "link": link}


def format_slack_text(notice: Notification, link: str) -> str:
    """Format a Slack message. Further lines of the reason are marked, so that none passes for a line of Quorate."""
    title = f"*{escape_slack_line(notice.title)}*"
    if notice.outcome == RESOLVED_OUTCOME:
        return title
    why = "\n| ".join(map(escape_slack_line, notice.why.rstrip("\n").split("\n")))
    anchor, command = link and f"<{link}|{notice.link_text}>", escape_slack_line(str(notice.advice))
    return "\n".join(filter(None, (f"{title} ({notice.severity})", why, anchor, f"`{command}`")))


def escape_slack_line(text: str) -> str:
    """Slack requires exactly these three characters to be escaped."""
    return show_on_one_line(text).replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")


def build_pagerduty_event(notice: Notification, key: str, link: str) -> dict[str, Any]:
    """Build an event for the Events API v2. All events of one cause, or else of one operation, share an incident."""
    if notice.outcome == RESOLVED_OUTCOME:
        return {"routing_key": key, "event_action": "resolve", "dedup_key": notice.incident}
    return {
        "routing_key": key,
        "event_action": "trigger",
        "dedup_key": notice.incident or notice.operation or notice.id,
        "links": [{"href": link, "text": notice.link_text}] if link else [],
        "payload": {
            "summary": show_on_one_line(notice.title),
            "source": notice.cluster or notice.incident,
            "severity": notice.severity,
            "timestamp": notice.time,
            "component": notice.kind,
            "custom_details": get_notification_fields(notice, link),
        },
    }


# Reasons why the daemon cannot take a backup now.

STORE_FAILING_S = 30.0  # a shorter failure is over before a backup has used up its attempts
OVERDUE_CAUSE = "overdue"
OVERDUE_GRACE_S = 600.0  # for a backup that takes longer than its interval


@dataclass(frozen=True, slots=True)
class BackupObstacle:
    """One reason. Without a cluster it lies in the daemon or its machine, and concerns every cluster."""

    cause: str  # one word, which names the incident
    message: str
    advice: Advice
    cluster: str = ""
    restart_helps: bool = False
    operation: str = ""  # the backup that failed, which has a notification of its own


def encode_obstacle(obstacle: BackupObstacle) -> dict[str, Any]:
    """Return the row for the daemon's health file, which holds the advice as one line under `next`."""
    row = {each.name: getattr(obstacle, each.name) for each in fields(obstacle)} | {"advice": str(obstacle.advice)}
    return {"next" if name == "advice" else name: value for name, value in row.items()}


def decode_obstacle(row: Mapping[str, Any]) -> BackupObstacle:
    values = dict(row)
    return BackupObstacle(advice=decode_advice(values.pop("next")), **values)


def find_store_obstacle(cluster: str, error: QuorateError | None, failing_s: float) -> BackupObstacle | None:
    """Judge a cluster whose stores all fail. The cause is the one that a backup would fail with."""
    if error is None or failing_s < STORE_FAILING_S:
        return None
    message = f"the store of {cluster} cannot be read: {error}"
    return BackupObstacle(error.kind, message, error.advice or advise("doctor", cluster), cluster)


def find_schedule_obstacle(
    cluster: str, last: RunOutcome | None, *, waited_s: float, interval_s: float
) -> BackupObstacle | None:
    """Judge a running schedule by its last backup, and by how long it has waited for the next one to end."""
    if last and last.result == "failed":
        message = f"the last backup of {cluster} failed: {last.why}"
        advice = advise("operations show", last.operation)
        return BackupObstacle(last.error, message, advice, cluster, operation=last.operation)
    if waited_s > 2 * interval_s + OVERDUE_GRACE_S:
        message = f"no scheduled backup of {cluster} has ended for {waited_s / 60:.0f} min"
        return BackupObstacle(OVERDUE_CAUSE, message, advise("schedule history", cluster), cluster)
    return None
