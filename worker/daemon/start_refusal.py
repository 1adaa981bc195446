"""Tell the webhooks that the daemon refuses to start. Under a supervisor, nobody reads its error."""

import os
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import structlog

from activities.adapters.http import HttpWebhooks
from activities.adapters.local.local_secrets import LocalSecrets
from quorate.common.errors import QuorateError, Refusal
from quorate.inventory.daemon_settings import Webhook
from quorate.monitoring.incidents import format_incident
from quorate.monitoring.notification_messages import REMIND_S, BackupObstacle, build_obstacle_notification
from worker.daemon.monitoring.webhook_delivery import (
    OUTBOX_FILE,
    NotificationOutbox,
    format_webhook_name,
    post_notification,
)
from worker.inventory_file import Settings
from worker.runtime.proxies import find_proxy

CAUSE = "start-refused"
log = structlog.get_logger("quorate.daemon")


def notify_refused_start(settings: Settings, refusal: Refusal) -> None:
    """Notify each webhook once a day, however often the daemon is started. The next daemon resolves the incident."""
    outbox, now = NotificationOutbox(settings.state / OUTBOX_FILE), time.time()
    obstacle = BackupObstacle(CAUSE, f"the daemon does not start: {refusal}", refusal.advice)
    incident = format_incident(socket.gethostname(), CAUSE)
    notification = build_obstacle_notification(obstacle, incident, since=now, now=now)

    def notify_webhook(webhook: Webhook) -> None:
        name = format_webhook_name(webhook)
        last_sent = outbox.get_open_incidents(name, now).get(incident)
        if last_sent and now - last_sent.at < REMIND_S:
            return
        try:
            post_notification(webhook, notification, HttpWebhooks(find_proxy), LocalSecrets(os.environ))
            outbox.mark_done(name, notification, now)
        except QuorateError as error:
            log.warning("failing", what=f"webhook {name}", error=str(error))

    with ThreadPoolExecutor() as pool:
        tuple(pool.map(notify_webhook, set(settings.inventory.notify.webhooks)))
