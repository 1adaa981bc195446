"""Start the first run of a backup schedule immediately, for clusters with `backup.first_at_once`.

The server remembers that a schedule has run. So neither a restart nor another daemon repeats a first backup that
has failed. For that reason, it does not start while the cluster is down.
"""

import asyncio
import time
from collections import defaultdict
from contextlib import ExitStack, suppress
from dataclasses import replace

import structlog
from temporalio.service import RPCError

from activities.cluster.queries import ask_all
from activities.cluster.survey import has_leader
from activities.engine.store_wrappers import TimeLimitedStore
from quorate.admission.scheduled_runs import FAILED_OUTCOME, FOLLOWER_ACTOR, SKIPPED_OUTCOME
from quorate.backup.catalogue import select_manifests
from quorate.backup.store_listing import list_cluster_objects
from quorate.backup_runbooks.backup import BACKUP_WORKFLOW, BackupResult
from quorate.common.errors import Busy, QuorateError, Unreachable
from quorate.etcd.members import EtcdStatus, build_etcd_target
from quorate.runbooks.table import get_lock
from worker.daemon.monitoring.pacing import Pacing, get_pacing
from worker.runtime.daemon_status import NOT_STARTED, RUNNING, FirstBackup, write_first_backups
from worker.runtime.namespace_ownership import read_ownership
from worker.runtime.operations_client import OperationsClient
from worker.runtime.temporal_connection import ANSWER_TIMEOUT, AT_ONCE
from worker.runtime.wiring import Wiring
from worker.service.schedules.schedule_status import ScheduleRun, ScheduleStatus, read_schedule_status

log = structlog.get_logger("quorate.daemon")


class FirstBackups(ExitStack):
    """Starts first backups in the background, and publishes their results in the log and in the status file."""

    def __init__(self, wiring: Wiring, operations: OperationsClient) -> None:
        super().__init__()
        self.wiring, self.operations, self.client = wiring, operations, operations.client
        self.backups: dict[str, FirstBackup] = {}
        self.query_slots = asyncio.Semaphore(AT_ONCE)
        self.start_turn = asyncio.Lock()  # only a large fleet takes turns
        self.store_turns: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self.next_start_at = 0.0  # by `time.monotonic()`
        self.pending_write: asyncio.TimerHandle | None = None

    @property
    def pacing(self) -> Pacing:
        return get_pacing(self.wiring.settings.inventory)

    def follow_inventory(self) -> None:
        self.close()
        for name, cluster in self.wiring.settings.inventory.clusters.items():
            if cluster.backup.schedule and cluster.backup.first_at_once:
                self.backups[name] = FirstBackup(name)
                self.callback(asyncio.create_task(self._take_when_possible(name)).cancel)
        if self.backups:
            self._write_status()
            self.callback(self._write_status)
            self.callback(self._forget_backups, *self.backups)

    async def _take_when_possible(self, cluster: str) -> None:
        schedule_id = read_ownership(self.wiring.settings).names.schedule(cluster)
        while True:
            try:
                backup = await self._start_in_turn(cluster, schedule_id)
                break
            except (QuorateError, RPCError) as error:
                self._publish_backup(FirstBackup(cluster, NOT_STARTED, reason=str(error)))
                await asyncio.sleep(self.pacing.first_backup_retry_s)
        if backup is None:
            self._forget_backups(cluster)
            return
        self._publish_backup(backup)
        while backup.is_pending:
            await asyncio.sleep(self.pacing.first_backup_poll_s)
            try:
                async with self.query_slots:
                    last_run = (await self._read_schedule(schedule_id)).last_run
                if last_run:
                    backup = await self._replace_skipped_run(describe_run(cluster, last_run))
            except QuorateError, RPCError:
                continue
            self._publish_backup(backup)
        if not backup.snapshot:
            await self._wait_for_any_backup(cluster)
            self._forget_backups(cluster)

    async def _replace_skipped_run(self, backup: FirstBackup) -> FirstBackup:
        """Wait for the follower's backup, if the schedule's run was skipped because that one had begun before."""
        if backup.outcome != SKIPPED_OUTCOME:
            return backup
        run = await self.operations.read_latest_run(
            self.operations.names.workflow(backup.cluster, get_lock(BACKUP_WORKFLOW))
        )
        if run is None or run.actor != FOLLOWER_ACTOR:
            return backup
        try:
            result = await self.operations.read_result(run)
        except QuorateError as error:
            return FirstBackup(backup.cluster, FAILED_OUTCOME, run.operation, reason=str(error))
        assert isinstance(result, BackupResult)
        return FirstBackup(backup.cluster, result.outcome, run.operation, result.snapshot, "; ".join(result.findings))

    async def _wait_for_any_backup(self, cluster: str) -> None:
        """Wait until a later run or a person has taken a backup. From then on the failure is no longer reported."""
        while True:
            await asyncio.sleep(self.pacing.first_backup_retry_s)
            with suppress(QuorateError):
                async with self.query_slots:
                    if await asyncio.to_thread(self._has_backup, cluster):
                        return

    async def _start_in_turn(self, cluster: str, schedule_id: str) -> FirstBackup | None:
        if not self.pacing.first_backup_pause_s:
            async with self.query_slots:
                return await self._start_if_due(cluster, schedule_id)
        async with self.store_turns[self.wiring.settings.get_cluster(cluster).backup.store]:
            if await asyncio.to_thread(self._has_backup, cluster):
                return None
        async with self.start_turn:
            await asyncio.sleep(self.next_start_at - time.monotonic())
            if backup := await self._start_if_due(cluster, schedule_id):
                self.next_start_at = time.monotonic() + self.pacing.first_backup_pause_s
            return backup

    async def _start_if_due(self, cluster: str, schedule_id: str) -> FirstBackup | None:
        """Start a run unless the schedule has had one. None if the cluster needs no first backup."""
        schedule = await self._read_schedule(schedule_id)
        last_run = schedule.last_run
        if schedule.is_paused or (last_run and last_run.result and last_run.result.snapshot):
            return None
        if await asyncio.to_thread(self._has_backup, cluster):
            return None
        if last_run:
            return replace(describe_run(cluster, last_run), earlier=last_run.state != RUNNING)
        if not self.pacing.first_backup_pause_s:  # nobody waits for the turns of a large fleet
            await self._require_serving_cluster(cluster)
        await self.client.get_schedule_handle(schedule_id).trigger(rpc_timeout=ANSWER_TIMEOUT)
        return FirstBackup(cluster, RUNNING)

    async def _require_serving_cluster(self, name: str) -> None:
        """Raise an error if the backup could only fail or be skipped, since a first run is not repeated."""
        for run in await self.operations.list_indexed_open_runs():
            if run.cluster == name and run.changes_nodes:
                raise Busy(f"{run.operation} runs")
        cluster = self.wiring.settings.get_cluster(name)

        def read_status(member: str) -> EtcdStatus:
            with self.wiring.surveyor.etcds.at(build_etcd_target(cluster, cluster.member(member, name))) as etcd:
                return etcd.look()

        if not has_leader(await asyncio.to_thread(ask_all, [each.name for each in cluster.members], read_status)):
            raise Unreachable("no member that answers has a leader")

    async def _read_schedule(self, schedule_id: str) -> ScheduleStatus:
        if schedule := await read_schedule_status(self.client, schedule_id):
            return schedule
        raise Unreachable("the daemon could not create the schedule; its log has the reason")

    def _has_backup(self, cluster: str) -> bool:
        settings = self.wiring.settings.get_store(cluster, "")
        try:
            store = TimeLimitedStore(self.wiring.joined_stores.at(settings), settings.place)
            return bool(select_manifests(list_cluster_objects(store, cluster)))
        except QuorateError as error:
            raise Unreachable(f"the store cannot be read: {error}") from error

    def _publish_backup(self, backup: FirstBackup) -> None:
        if backup == self.backups.get(backup.cluster):
            return
        self.backups[backup.cluster] = backup
        details = {"operation": backup.operation, "snapshot": backup.snapshot, "reason": backup.reason}
        (log.info if backup.is_pending or backup.outcome == "verified" else log.warning)(
            "first backup",
            cluster=backup.cluster,
            outcome=backup.outcome,
            **{name: value for name, value in details.items() if value},
        )
        self._write_status_soon()

    def _forget_backups(self, *clusters: str) -> None:
        for name in clusters:
            self.backups.pop(name, None)
        self._write_status_soon()

    def _write_status_soon(self) -> None:
        if self.pending_write is None:
            delay_s = self.pacing.first_backup_write_s
            self.pending_write = asyncio.get_running_loop().call_later(delay_s, self._write_status)

    def _write_status(self) -> None:
        if self.pending_write:
            self.pending_write.cancel()
        self.pending_write = None
        write_first_backups(self.wiring.settings, self.backups.values())


def describe_run(cluster: str, run: ScheduleRun) -> FirstBackup:
    snapshot, findings = (run.result.snapshot, run.result.findings) if run.result else ("", ())
    reason = "; ".join(filter(None, (run.reason, *findings)))
    return FirstBackup(cluster, run.outcome, run.operation, snapshot, reason)
