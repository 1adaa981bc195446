"""Tell metrics and webhooks when the inventory in force differs from its file."""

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
    since: float | None = None  # when the difference was first seen
    notices: tuple[Notification, ...] = ()

    def look(self, settings: Settings, now: float) -> tuple[MetricSample, ...]:
        status = read_inventory_status(settings.state)
        problem = status.problem if status else ""
        self.since, self.notices = (self.since or now) if problem else None, ()
        if self.since and now - self.since >= EDITING_S:
            incident = format_incident(socket.gethostname(), "inventory")
            notice = Notification(
                f"{incident}/{self.since:.0f}",
                self.since,
                "",
                "",
                "reload",
                NOT_IN_FORCE_OUTCOME,
                problem[:WHY_MAX],
                command=f"quorate --config {settings.path} reload",
                incident=incident,
            )
            self.notices = (notice,)
        return (MetricSample("quorate_inventory_in_force", (), float(not problem)),)
