"""Send the objects that wait in the state directory, and the undelivered backups, as soon as their store works."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Event, Thread

import structlog

from activities.backup.later_delivery import LaterDelivery
from quorate.backup.undelivered import UndeliveredBackup
from quorate.errors import QuorateError
from worker.daemon.monitoring.pacing import get_pacing
from worker.runtime.wiring import Wiring

log = structlog.get_logger("quorate.daemon")


def log_closed_record(record: UndeliveredBackup, reason: str) -> None:
    log.info("a backup no longer waits for a store", snapshot=record.snapshot, store=record.store, reason=reason)


def deliver_until_stopped(wiring: Wiring, stop: Event) -> None:
    while not stop.wait(get_pacing(wiring.settings.inventory).unsent_objects_s):
        if time.monotonic() >= wiring.unsent_sender.paused_until:  # a distant restore needs the whole link
            try:
                delivery = LaterDelivery(wiring.services, wiring.uploads, wiring.undelivered, log_closed_record)
                delivery.deliver_backups(wiring.settings.inventory)
            except Exception:
                log.exception("the delivery of backups has failed, and is tried again")


@contextmanager
def keep_sending_objects(wiring: Wiring) -> Iterator[None]:
    """Send in a thread, which does not delay the end of the daemon if a store hangs."""
    stop, failing = Event(), set[str]()

    def send_until_stopped() -> None:
        while not stop.wait(get_pacing(wiring.settings.inventory).unsent_objects_s):
            for name, settings in wiring.settings.inventory.stores.items():
                try:
                    if count := wiring.unsent_sender.send_unless_paused(settings):
                        log.info("the store has taken the objects that waited", store=name, objects=count)
                    failing.discard(name)
                except QuorateError as error:
                    if name not in failing:
                        log.warning("objects wait in the state directory", store=name, error=str(error))
                    failing.add(name)

    Thread(target=deliver_until_stopped, args=(wiring, stop), name="undelivered-backups", daemon=True).start()
    Thread(target=send_until_stopped, name="unsent-objects", daemon=True).start()
    try:
        yield
    finally:
        stop.set()
