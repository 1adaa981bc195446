"""Check that the backups continue after a reboot, and that somebody is notified when they stop."""

import sys
from collections.abc import Iterator

from worker.inventory_file import Settings
from worker.runtime.boot_unit import find_boot_unit
from worker.runtime.daemon_status import is_daemon_running
from worker.runtime.server_access import is_in_container
from worker.service.doctor.check import DoctorCheck, build_warning


def check_unattended(settings: Settings) -> Iterator[DoctorCheck]:
    """Yield only what is missing. Without a schedule, a person starts each backup and sees its result."""
    if not has_scheduled_backups(settings):
        return
    subject, inventory = str(settings.path), settings.inventory
    if is_daemon_running(settings) and (message := describe_reboot_gap(settings)):
        yield build_warning("reboot", str(settings.state), message)
    if inventory.metrics:  # the rules for Prometheus cover both cases
        return
    if not inventory.notify.webhooks:
        message = "if a backup fails, nobody is notified: the inventory has no `notify.webhooks` and no `metrics`"
        yield build_warning("notify", subject, message)
    elif not inventory.notify.deadman:
        message = "if this machine is gone, nobody is notified: the inventory has no `notify.deadman`"
        yield DoctorCheck("notify", subject, ok=True, evidence=message, is_note=True)


def describe_reboot_gap(settings: Settings) -> str:
    """Say why scheduled backups would stop at a reboot; "" if they would not. A container's runtime decides that."""
    unit = find_boot_unit(settings)
    if unit is None or not has_scheduled_backups(settings) or is_in_container():
        return ""
    reason = unit.explain_gap(sys.executable)
    return reason and f"the backups stop when this machine reboots: {reason}"


def has_scheduled_backups(settings: Settings) -> bool:
    return any(each.backup.schedule for each in settings.inventory.clusters.values())
