"""Report to metrics and webhooks when the inventory in force differs from its file."""

import socket
from dataclasses import dataclass

from quorate.monitoring.incidents import format_incident
from quorate.monitoring.metrics import MetricSample
from quorate.monitoring.notifications import NOT_IN_FORCE_OUTCOME, WHY_MAX, Notification
from worker.inventory_file import Settings
from worker.runtime.inventory_status import read_inventory_status

EDITING_S = 60.0  # the person who edits the file may correct it, or run `quorate reload`


@dataclass(slots=True)
class InventoryNotice:
    """Notifies when the inventory in force has differed from its file for EDITING_S."""

    differs_since: float | None = None  # when the difference was first seen
    notifications: tuple[Notification, ...] = ()

    def check_inventory(self, settings: Settings, now: float) -> tuple[MetricSample, ...]:
        """Update the notifications, and return whether the file is in force."""
        status = read_inventory_status(settings.state)
        problem = status.problem if status else ""
        self.differs_since = (self.differs_since or now) if problem else None
        self.notifications = ()
        if self.differs_since and now - self.differs_since >= EDITING_S:
            incident = format_incident(socket.gethostname(), "inventory")
            notification = Notification(
                f"{incident}/{self.differs_since:.0f}",
                self.differs_since,
                "",
                "",
                "reload",
                NOT_IN_FORCE_OUTCOME,
                problem[:WHY_MAX],
                command=str(settings.advise("reload")),
                incident=incident,
            )
            self.notifications = (notification,)
        return (MetricSample("quorate_inventory_in_force", (), float(not problem)),)
