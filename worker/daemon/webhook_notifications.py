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

from quorate.errors import Denied, Failed, QuorateError
from quorate.inventory.daemon_settings import Webhook
from quorate.monitoring.metrics import MetricSample
from quorate.monitoring.notifications import (
    REMIND_S,
    RESOLVED_OUTCOME,
    Notification,
    build_resolution,
    build_webhook_body,
)
from quorate.ports import SecretResolver, WebhookSender
from worker.runtime import temporal_server

GIVEN_UP_S = 86400.0  # older notifications are dropped
FORGOTTEN_S = 7 * 86400.0
BACKOFF_S, BACKOFF_MAX_S = 5.0, 300.0
SILENT_S = 90.0
PAGERDUTY_URL = "https://events.pagerduty.com/v2/enqueue"


@dataclass(slots=True)
class NotificationOutbox:
    """Records what each webhook has received, so that a restart neither loses nor repeats a notification.

    It works from memory, because a full disk has to be notified too.
    """

    path: Path
    lock: threading.Lock = field(default_factory=threading.Lock)
    receivers: dict[str, dict[str, Any]] = field(init=False)  # in the file's format
    unsaved: bool = False

    def __post_init__(self) -> None:
        try:
            self.receivers = dict(json.loads(self.path.read_text()))
        except (OSError, ValueError, TypeError):
            self.receivers = {}

    def waiting(self, receiver: str, notices: Iterable[Notification], now: float) -> tuple[Notification, ...]:
        """Return the pending notifications, the oldest first; none from before the webhook was configured."""
        kept = self._get_entry(receiver, now)
        left = (each for each in notices if each.at >= kept["since"] and each.id not in kept["told"])
        return tuple(sorted((each for each in left if now - each.at < GIVEN_UP_S), key=lambda each: each.at))

    def get_open_incidents(self, receiver: str, now: float) -> dict[str, Notification]:
        """Return the last notification that was sent of every incident that the webhook still believes to be open."""
        return {
            name: Notification(**fields) for name, fields in self._get_entry(receiver, now).get("open", {}).items()
        }

    def note_done(self, receiver: str, notice: Notification, now: float, *, sent: bool = True) -> None:
        """Note a notification as done. One that was not sent repeats an open incident."""
        kept = self._get_entry(receiver, now)
        told = {id_: at for id_, at in kept["told"].items() if now - at < FORGOTTEN_S}
        incidents = dict(kept.get("open", {}))
        if notice.outcome == RESOLVED_OUTCOME:
            del incidents[notice.incident]
        elif notice.incident and sent:
            incidents[notice.incident] = asdict(notice)
        with self.lock:
            self.receivers[receiver] = {**kept, "told": {**told, notice.id: notice.at}, "open": incidents}
            self._save()

    def _get_entry(self, receiver: str, now: float) -> dict[str, Any]:
        with self.lock:
            if receiver not in self.receivers or self.unsaved:
                self.receivers.setdefault(receiver, {"since": now, "told": {}})
                self._save()
            return self.receivers[receiver]

    def _save(self) -> None:
        self.unsaved = True
        with suppress(OSError):  # the next use tries again
            temporal_server.replace_file(self.path, json.dumps(self.receivers))
            self.unsaved = False


@dataclass(slots=True)
class WebhookReceiver:
    """One webhook. After a failure it pauses, longer each time."""

    settings: Webhook
    webhooks: WebhookSender
    secrets: SecretResolver
    outbox: NotificationOutbox
    notices: Callable[[], Iterable[Notification]]
    is_resolved: Callable[[Notification], bool]  # whether the incident of a notification is over
    failures: int = 0
    quiet_until: float = 0.0
    trouble: QuorateError | None = None

    @property
    def name(self) -> str:
        """Return a stable name for the reference. It contains no secret."""
        where = f"{self.settings.url or ''} {self.settings.key or ''}"
        return f"{self.settings.form}-{hashlib.sha256(where.encode()).hexdigest()[:6]}"

    @property
    def waiting(self) -> tuple[Notification, ...]:
        return self.outbox.waiting(self.name, self.notices(), time.time())

    @property
    def figures(self) -> tuple[MetricSample, ...]:
        return (MetricSample("quorate_notices_waiting", (self.name,), len(self.waiting)),)

    def send(self) -> None:
        """Send pending notifications. Skip one that the webhook refuses; stop if the webhook does not answer."""
        if self.trouble and time.monotonic() < self.quiet_until:
            raise self.trouble.with_traceback(None)  # which would grow with every raise
        self.trouble = self._send_all()
        if self.trouble:
            self.failures += 1
            self.quiet_until = time.monotonic() + min(BACKOFF_MAX_S, BACKOFF_S * 2**self.failures)
            raise self.trouble
        self.failures = 0

    def _send_all(self) -> QuorateError | None:
        refused: QuorateError | None = None
        for notice in self._list_due():
            try:
                self._send(notice)
            except Denied as error:
                refused = refused or error
            except QuorateError as error:
                return error
        return refused

    def _list_due(self) -> Iterator[Notification]:
        """Yield what is new, without repetitions of open incidents; then the end of each incident that is over."""
        for notice in self.waiting:
            last = self.outbox.get_open_incidents(self.name, time.time()).get(notice.incident)
            if last and notice.at - last.at < REMIND_S:
                self.outbox.note_done(self.name, notice, time.time(), sent=False)
            else:
                yield notice
        for last in self.outbox.get_open_incidents(self.name, time.time()).values():
            if self.is_resolved(last):
                yield build_resolution(last, time.time())

    def _send(self, notice: Notification) -> None:
        settings = self.settings
        url = self.secrets.resolve(settings.url).decode() if settings.url else PAGERDUTY_URL
        key = self.secrets.resolve(settings.key).decode().strip() if settings.key else ""
        text = json.dumps(build_webhook_body(settings.form, notice, key)).encode()
        self.webhooks.call(f"webhook {self.name}", url.strip(), text)
        self.outbox.note_done(self.name, notice, time.time())


@dataclass(frozen=True, slots=True)
class DeadMansSwitch:
    """Pings an external monitor, which raises an alarm when pings stop.

    `silent_s` returns the time since Temporal's last answer.
    """

    url: str
    webhooks: WebhookSender
    secrets: SecretResolver
    silent_s: Callable[[], float]

    def ping(self) -> None:
        """Send a ping, unless the daemon could carry out no operation."""
        if (silent_s := self.silent_s()) > SILENT_S:
            raise Failed(f"the dead man's switch is left alone: Temporal has not answered for {silent_s:.0f} s")
        self.webhooks.call("the dead man's switch", self.secrets.resolve(self.url).decode().strip())
