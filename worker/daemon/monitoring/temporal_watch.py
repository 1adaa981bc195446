"""Ask Temporal for the running operations and the schedules, for metrics, notifications and the fleet."""

import asyncio
import time
from collections.abc import Coroutine, Iterable, Iterator
from typing import Any

from temporalio.service import RPCError

from quorate.common.errors import Unreachable
from quorate.engine.temporal_names import BACKUP_TASK, parse_schedule_task
from quorate.monitoring.metrics import (
    MetricSample,
    sample_active_operations,
)
from quorate.monitoring.notification_messages import (
    Notification,
    build_approval_notification,
    build_hold_notification,
)
from worker.daemon.monitoring.fleet_watch import FleetWatch
from worker.daemon.monitoring.metrics_server import MetricBoard
from worker.daemon.monitoring.schedule_watch import Schedules, ScheduleWatch
from worker.runtime.operations_client import OperationsClient, OperationStatus
from worker.runtime.temporal_connection import query_few_at_once

ANSWER_S = 30.0  # for one query of Temporal


class TemporalWatch:
    """Its methods block, so they must not be called on `loop`."""

    def __init__(
        self, operations: OperationsClient, loop: asyncio.AbstractEventLoop, board: MetricBoard, fleet: FleetWatch
    ) -> None:
        self.operations, self.loop, self.board, self.fleet = operations, loop, board, fleet
        self.schedules = ScheduleWatch(operations)
        self.paused_clusters: set[str] = set()  # those whose backup schedule is paused
        self.waiting_notifications: tuple[Notification, ...] = ()  # about operations that wait for a person
        self.running: tuple[OperationStatus, ...] = ()
        self.answered_at = time.monotonic()

    def check_running_operations(self) -> None:
        """Query Temporal for the running operations, and update their metrics and notifications."""
        self.running = running = self.query_temporal(self._read_running_operations())
        self.answered_at = time.monotonic()
        self.fleet.record_operations(running)
        self.waiting_notifications = tuple(build_waiting_notifications(running))
        active = list_running_kinds(running)
        held = list_running_kinds(each for each in running if each.hold)
        awaiting = list_running_kinds(each for each in running if each.awaiting)
        self.board.publish("active", sample_active_operations(self.fleet.clusters, active, held, awaiting))
        self.board.publish("failing steps", measure_failing_steps(running))

    def check_schedules(self) -> None:
        """Query Temporal for the schedules and their missed runs, and update their metrics."""
        self.schedules.follow_settings(self.operations.settings)
        self._publish_schedules(self.query_temporal(self.schedules.read_round()))

    def _publish_schedules(self, schedules: Schedules) -> None:
        samples = tuple(measure_schedules(schedules))
        self.paused_clusters = {
            each.labels[0] for each in samples if each.name == "quorate_schedule_paused" and each.value
        }
        self.board.publish("schedules", samples)
        read_times = [self.schedules.read_at[each] for each in schedules] if self.schedules.takes_turns else []
        self.fleet.record_schedules(schedules, self.schedules.wanted.keys() - schedules, min(read_times, default=0.0))

    def query_server(self, cluster: str) -> None:
        """Query the running operations out of turn, and the schedules of `cluster` unless that is ""."""
        self.check_running_operations()
        if cluster:
            self._publish_schedules(self.query_temporal(self.schedules.read_cluster(cluster)))

    def query_temporal[T](self, query: Coroutine[Any, Any, T]) -> T:
        """Query Temporal from a thread: its client belongs to the daemon's event loop."""
        try:
            return asyncio.run_coroutine_threadsafe(query, self.loop).result(ANSWER_S)
        except (RPCError, TimeoutError) as error:
            raise Unreachable(f"the Temporal server: {str(error) or 'no answer'}") from error

    async def _read_running_operations(self) -> tuple[OperationStatus, ...]:
        """Return the status of every running operation, from one request for any number of clusters."""
        runs = await self.operations.list_indexed_open_runs()
        return await query_few_at_once(self.operations.read_status, runs)

    def measure_silence_s(self) -> float:
        return time.monotonic() - self.answered_at


def list_running_kinds(running: Iterable[OperationStatus]) -> list[tuple[str, str]]:
    """Return cluster and kind of each operation."""
    return [(each.run.cluster, each.run.kind) for each in running]


def measure_failing_steps(running: Iterable[OperationStatus]) -> Iterator[MetricSample]:
    """Yield metrics of steps that are being retried."""
    for status in running:
        for step in status.activities:
            labels = (status.run.cluster, status.run.kind, step.place)
            if step.failure:
                yield MetricSample("quorate_step_attempt", (*labels, step.error_kind or "timeout"), step.attempt)
            if step.next_attempt_at:
                yield MetricSample("quorate_step_next_attempt_timestamp_seconds", labels, step.next_attempt_at)


def build_waiting_notifications(running: Iterable[OperationStatus]) -> Iterator[Notification]:
    """Yield notifications about operations that wait for a person."""
    for status in running:
        run = status.run
        if status.hold:
            yield build_hold_notification(run.cluster, run.kind, run.operation, status.hold)
        if status.awaiting:
            yield build_approval_notification(run.cluster, run.kind, run.operation, run.started_at, status.awaiting)


def measure_schedules(schedules: Schedules) -> Iterator[MetricSample]:
    """Measure the backup schedules of the inventory. Drills and maintenance are measured from the records."""
    for wanted, status in schedules.values():
        if wanted and status and parse_schedule_task(wanted.id) == BACKUP_TASK:
            labels = (wanted.cluster,)
            yield MetricSample("quorate_schedule_paused", labels, float(status.is_paused))
            yield MetricSample("quorate_schedule_missed", labels, status.missed_count)
            yield MetricSample("quorate_schedule_skipped", labels, status.skipped_count)
            if status.next_run_at:
                yield MetricSample("quorate_schedule_next_run_timestamp_seconds", labels, status.next_run_at)
