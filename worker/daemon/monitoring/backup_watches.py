"""Watches over the backups: a cluster that is behind them, the daily proof of the log, and what a store lacks."""

import time
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from threading import Event, Thread
from typing import Any

import structlog

from activities.backup.snapshot_copy import LaterDelivery
from activities.cluster.queries import ask_any_member
from quorate.admission.scheduled_runs import SCHEDULE_ACTOR
from quorate.backup.catalogue import Manifest, Setback, age
from quorate.backup.store_listing import UndeliveredBackup
from quorate.backup_runbooks.verify import VERIFY_WORKFLOW
from quorate.cluster.state import NotedSetback
from quorate.common.errors import Busy, QuorateError
from quorate.diagnosis.polled_outages import is_behind_backup
from quorate.etcd.members import build_etcd_target
from quorate.etcd.revision_clock import RevisionSample
from quorate.monitoring.metrics import RunOutcome
from quorate.ports import EtcdClient
from quorate.runbooks.table import get_abilities
from worker.daemon.extra_backup import start_extra_backup
from worker.daemon.monitoring.cluster_monitor import ClusterMonitor
from worker.daemon.monitoring.pacing import get_pacing
from worker.daemon.monitoring.remedy_watch import LoopRunner
from worker.runtime.operations_client import OperationsClient
from worker.runtime.wiring import Wiring
from worker.service.backup.requests import prepare_verification

# Record it when a cluster without a change log is behind its newest backup.
#
# By the next scheduled backup, the cluster may have passed the old revision. An extra backup records the setback in
# the store, and a note in the state directory does so if that backup fails.


@dataclass(slots=True)
class SetbackWatch:
    monitor: ClusterMonitor
    operations: OperationsClient
    run_in_loop: LoopRunner
    compared_backup: str = ""  # behind which the last backup was taken

    def back_up_if_behind(self) -> None:
        backup, sample = self.monitor.measured_backup, self.monitor.last_tick
        if backup and sample and backup.id != self.compared_backup and is_behind_backup(sample, backup):
            self._note_if_proved(backup, sample)
            with suppress(Busy):
                self.run_in_loop(start_extra_backup(self.operations, self.monitor.name, SCHEDULE_ACTOR))
                self.compared_backup = backup.id

    def _note_if_proved(self, backup: Manifest, sample: RevisionSample) -> None:
        """Read through the quorum, because a member that has just started may not have applied its log yet."""
        if sample.cluster_id != backup.cluster_id:  # a restore may have made this id, which only a backup can tell
            return
        monitor, cluster = self.monitor, self.monitor.cluster
        targets = (build_etcd_target(cluster, each) for each in cluster.members)
        with suppress(QuorateError):
            if ask_any_member(monitor.wiring.surveyor.etcds.at, targets, partial(is_behind_in_quorum, backup)):
                note = NotedSetback(Setback(backup.cluster_id, backup.revision), backup.cluster_id, age(backup))
                monitor.wiring.noted_setbacks.write(monitor.name, note)


def is_behind_in_quorum(backup: Manifest, etcd: EtcdClient) -> bool:
    return etcd.look().cluster_id == backup.cluster_id and etcd.linearizable_revision() < backup.revision


# Start a verification of a cluster with a change log if its schedule has started none for a day.

PROOF_EVERY_S = 86400.0


def is_proof_due(runs: Iterable[RunOutcome], cluster: str, now: float) -> bool:
    """Whether a day has passed since the last verification, or since the first backup if there was none."""
    own = [run for run in runs if run.cluster == cluster]
    first_backup_at = min((run.began for run in own if get_abilities(run.kind).stores_backup), default=now)
    verified_at = (run.began for run in own if get_abilities(run.kind).verifies_backups)
    return now - max(verified_at, default=first_backup_at) > PROOF_EVERY_S


@dataclass(frozen=True, slots=True)
class DailyLogProof:
    operations: OperationsClient
    query_temporal: Callable[[Coroutine[Any, Any, Any]], Any]
    get_runs: Callable[[], Sequence[RunOutcome]]
    cluster: str

    def start_if_due(self) -> None:
        if is_proof_due(self.get_runs(), self.cluster, time.time()):
            request = prepare_verification(self.operations.settings, self.cluster, SCHEDULE_ACTOR)
            with suppress(Busy):  # the last one still runs
                self.query_temporal(self.operations.start_operation(VERIFY_WORKFLOW, request))


# Send the objects that wait in the state directory, and the undelivered backups, as soon as their store works.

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
