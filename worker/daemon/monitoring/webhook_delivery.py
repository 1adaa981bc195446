"""Send notifications to webhooks, and pings to a dead man's switch. Operations never wait for either."""

import hashlib
import json
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from quorate.common.errors import Denied, Failed, QuorateError
from quorate.inventory.daemon_settings import Webhook
from quorate.monitoring.incidents import Handling
from quorate.monitoring.metrics import MetricSample
from quorate.monitoring.notification_messages import (
    RESOLVED_OUTCOME,
    Notification,
    build_resolution,
    build_webhook_body,
)
from quorate.ports import SecretResolver, WebhookSender
from worker.state.state_files import read_json_object, write_json_file

OUTBOX_FILE = "notices.json"  # in the state directory
GIVE_UP_AFTER_S = 86400.0  # older notifications are dropped
FORGET_AFTER_S = 7 * 86400.0  # how long the id of a sent notification is kept
BACKOFF_S, BACKOFF_MAX_S = 5.0, 300.0
SILENT_S = 90.0  # after this time without an answer of Temporal, the pings stop
PAGERDUTY_URL = "https://events.pagerduty.com/v2/enqueue"


@dataclass(slots=True)
class NotificationOutbox:
    """Records what each webhook has received, so that a restart neither loses nor repeats a notification.

    It works from memory, because a full disk has to be notified too.
    """

    path: Path
    lock: threading.Lock = field(default_factory=threading.Lock)
    receivers: dict[str, dict[str, Any]] = field(init=False)  # in the file's format
    has_unsaved_changes: bool = False

    def __post_init__(self) -> None:
        self.receivers = read_json_object(self.path)

    def list_pending(
        self, receiver: str, notifications: Iterable[Notification], now: float
    ) -> tuple[Notification, ...]:
        """Return the pending notifications, the oldest first; none from before the webhook was configured."""
        entry = self._get_entry(receiver, now)
        unsent = (each for each in notifications if each.at >= entry["since"] and each.id not in entry["told"])
        return tuple(sorted((each for each in unsent if now - each.at < GIVE_UP_AFTER_S), key=lambda each: each.at))

    def get_open_incidents(self, receiver: str, now: float) -> dict[str, Notification]:
        """Return the last notification that was sent of every incident that the webhook still believes to be open."""
        return {
            name: Notification(**fields) for name, fields in self._get_entry(receiver, now).get("open", {}).items()
        }

    def mark_done(self, receiver: str, notification: Notification, now: float, *, sent: bool = True) -> None:
        """Record that a notification is done. `sent` is False if it was skipped."""
        entry = self._get_entry(receiver, now)
        done_ids = {notification_id: at for notification_id, at in entry["told"].items() if now - at < FORGET_AFTER_S}
        incidents = dict(entry.get("open", {}))
        if notification.outcome == RESOLVED_OUTCOME:
            del incidents[notification.incident]
        elif notification.incident and sent:
            incidents[notification.incident] = asdict(notification)
        with self.lock:
            self.receivers[receiver] = {
                **entry,
                "told": {**done_ids, notification.id: notification.at},
                "open": incidents,
            }
            self._save()

    def _get_entry(self, receiver: str, now: float) -> dict[str, Any]:
        with self.lock:
            if receiver not in self.receivers or self.has_unsaved_changes:
                self.receivers.setdefault(receiver, {"since": now, "told": {}})
                self._save()
            return self.receivers[receiver]

    def _save(self) -> None:
        self.has_unsaved_changes = True
        with suppress(OSError):  # the next use tries again
            write_json_file(self.path, self.receivers)
            self.has_unsaved_changes = False


@dataclass(slots=True)
class WebhookReceiver:
    """One webhook. After a failure it pauses, longer each time."""

    settings: Webhook
    webhooks: WebhookSender
    secrets: SecretResolver
    outbox: NotificationOutbox
    list_notifications: Callable[[], Iterable[Notification]]
    is_resolved: Callable[[Notification], bool]  # whether the incident of a notification is over
    choose_handling: Callable[[Notification], Handling]
    get_link_base: Callable[[], str] = str  # the address of the console; "" without one
    failure_count: int = 0
    retry_at: float = 0.0
    last_error: QuorateError | None = None
    lock: threading.Lock = field(default_factory=threading.Lock)

    @property
    def name(self) -> str:
        return format_webhook_name(self.settings)

    @property
    def pending(self) -> tuple[Notification, ...]:
        unsent = self.outbox.list_pending(self.name, self.list_notifications(), time.time())
        return tuple(each for each in unsent if self.choose_handling(each) is not Handling.WAIT)

    @property
    def samples(self) -> tuple[MetricSample, ...]:
        return (MetricSample("quorate_notices_waiting", (self.name,), len(self.pending)),)

    def send_pending(self) -> None:
        """Send pending notifications. Skip one that the webhook refuses; stop if the webhook does not answer."""
        with self.lock:
            if self.last_error and time.monotonic() < self.retry_at:
                raise self.last_error.with_traceback(None)  # which would grow with every raise
            self.last_error = self._send_due()
            if self.last_error:
                self.failure_count += 1
                self.retry_at = time.monotonic() + min(BACKOFF_MAX_S, BACKOFF_S * 2**self.failure_count)
                raise self.last_error
            self.failure_count = 0

    def _send_due(self) -> QuorateError | None:
        """Return the error that stopped the sending, else the first refusal."""
        refusal: QuorateError | None = None
        for notification in self._list_due():
            try:
                self._send_notification(notification)
            except Denied as error:
                refusal = refusal or error
            except QuorateError as error:
                return error
        return refusal

    def _list_due(self) -> Iterator[Notification]:
        """Yield what is new, without repetitions and symptoms; then the end of each incident that is over."""
        for notification in self.pending:
            last_sent = self.outbox.get_open_incidents(self.name, time.time()).get(notification.incident)
            if (last_sent and notification.is_repeat_of(last_sent)) or self.choose_handling(
                notification
            ) is Handling.SKIP:
                self.outbox.mark_done(self.name, notification, time.time(), sent=False)
            else:
                yield notification
        for last_sent in self.outbox.get_open_incidents(self.name, time.time()).values():
            if self.is_resolved(last_sent):
                yield build_resolution(last_sent, time.time())

    def _send_notification(self, notification: Notification) -> None:
        post_notification(self.settings, notification, self.webhooks, self.secrets, self.get_link_base())
        self.outbox.mark_done(self.name, notification, time.time())


def format_webhook_name(webhook: Webhook) -> str:
    """Format a stable name for logs, metrics and the outbox. It contains no secret."""
    references = f"{webhook.url or ''} {webhook.key or ''}"
    return f"{webhook.form}-{hashlib.sha256(references.encode()).hexdigest()[:6]}"


def post_notification(
    webhook: Webhook, notification: Notification, sender: WebhookSender, secrets: SecretResolver, link_base: str = ""
) -> None:
    url = secrets.resolve(webhook.url).decode() if webhook.url else PAGERDUTY_URL
    key = secrets.resolve(webhook.key).decode().strip() if webhook.key else ""
    body = json.dumps(build_webhook_body(webhook.form, notification, key, link_base)).encode()
    sender.call(f"webhook {format_webhook_name(webhook)}", url.strip(), body)


@dataclass(frozen=True, slots=True)
class DeadMansSwitch:
    """Pings an external monitor, which raises an alarm when pings stop.

    `measure_silence_s` returns the time since Temporal's last answer.
    """

    url: str
    webhooks: WebhookSender
    secrets: SecretResolver
    measure_silence_s: Callable[[], float]

    def ping(self) -> None:
        """Send a ping, unless the daemon could carry out no operation."""
        if (silent_s := self.measure_silence_s()) > SILENT_S:
            raise Failed(f"the dead man's switch is left alone: Temporal has not answered for {silent_s:.0f} s")
        self.webhooks.call("the dead man's switch", self.secrets.resolve(self.url).decode().strip())
