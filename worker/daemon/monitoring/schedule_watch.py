"""Keep the state of all schedules. The server answers for one at a time, so a large fleet is read in turns."""

import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from temporalio.api.workflowservice.v1 import ListSchedulesRequest

from quorate.diagnosis.finding import Finding
from quorate.engine.temporal_names import parse_schedule_cluster
from worker.daemon.monitoring.pacing import get_pacing
from worker.inventory_file import Settings
from worker.runtime.namespace_ownership import read_ownership
from worker.runtime.operations_client import OperationsClient
from worker.runtime.temporal_connection import RPC_TIMEOUT, query_few_at_once
from worker.service.schedules.schedule_status import (
    SchedulesById,
    ScheduleStatus,
    find_schedule_findings,
    read_schedule_status,
)
from worker.service.schedules.wanted_schedules import WantedSchedule, list_wanted_schedules

CHANGED_AT_ONCE = 100  # in one round, which has a deadline
UNCHANGED_AT_ONCE = 10
Schedules = Mapping[str, tuple[WantedSchedule | None, ScheduleStatus | None]]  # by id
DIFFERS = "schedule-differs"
UNCHANGED_S = 90.0


@dataclass(slots=True)
class ScheduleWatch:
    """The schedules as they were last read. Its coroutines run on the event loop of the Temporal client."""

    operations: OperationsClient
    settings: Settings | None = None  # from which `wanted` was built
    wanted: Mapping[str, WantedSchedule] = field(default_factory=dict)
    statuses: dict[str, ScheduleStatus | None] = field(default_factory=dict)
    read_at: dict[str, float] = field(default_factory=dict)

    @property
    def takes_turns(self) -> bool:
        return get_pacing(self.operations.settings.inventory).schedules_in_turns

    def follow_settings(self, settings: Settings) -> None:
        """Build the wanted schedules. For a large fleet that is too slow for the event loop and for each round."""
        if settings is not self.settings or not self.takes_turns:
            self.wanted, self.settings = list_wanted_schedules(settings), settings

    async def read_round(self) -> Schedules:
        """Read all schedules of a small fleet. Of a large one, read those that may have changed, and a few others."""
        pauses, now = await self._list_pauses(), time.time()
        ids = sorted({*self.wanted, *pauses}, key=lambda each: self.read_at.get(each, 0.0))
        self.statuses = {each: self.statuses[each] for each in ids if each in self.statuses}
        if self.takes_turns:
            changed = [each for each in ids if self._may_have_changed(each, pauses, now)]
            seen_missing = {each for each, status in self.statuses.items() if status is None}
            changed.sort(key=lambda each: each not in seen_missing)  # they have a finding until they are read again
            ids = list({*changed[:CHANGED_AT_ONCE], *ids[:UNCHANGED_AT_ONCE]})
        return await self._read_schedules(ids)

    async def read_cluster(self, cluster: str) -> Schedules:
        """Read the schedules of one cluster, and return those of all."""
        return await self._read_schedules(each for each in self.wanted if parse_schedule_cluster(each) == cluster)

    def _may_have_changed(self, schedule_id: str, pauses: Mapping[str, bool], now: float) -> bool:
        status = self.statuses.get(schedule_id)
        if status is None:
            return schedule_id in pauses
        return (
            status.is_running
            or (status.next_run_at or now) < now
            or status.is_paused != pauses.get(schedule_id)
            or status.digest != self.wanted.get(schedule_id, status).digest
        )

    async def _read_schedules(self, ids: Iterable[str]) -> Schedules:
        await query_few_at_once(
            self._read_schedule, ids, get_pacing(self.operations.settings.inventory).schedule_queries
        )
        return {each: (self.wanted.get(each), self.statuses[each]) for each in sorted(self.statuses)}

    async def _read_schedule(self, schedule_id: str) -> None:
        status = await read_schedule_status(self.operations.client, schedule_id)
        self.statuses[schedule_id], self.read_at[schedule_id] = status, time.time()

    async def _list_pauses(self) -> dict[str, bool]:
        """Return whether each schedule on the server is paused. The SDK's list would decode every calendar."""
        client, names = self.operations.client, read_ownership(self.operations.settings).names
        request = ListSchedulesRequest(namespace=client.namespace, maximum_page_size=1000)
        pauses: dict[str, bool] = {}
        while True:
            page = await client.workflow_service.list_schedules(request, retry=True, timeout=RPC_TIMEOUT)
            pauses |= {
                each.schedule_id: each.info.paused for each in page.schedules if names.owns_schedule(each.schedule_id)
            }
            if not page.next_page_token:
                return pauses
            request.next_page_token = page.next_page_token


@dataclass(slots=True)
class ScheduleFindings:
    """After a start or a reload the daemon updates one schedule after another.

    A difference is therefore reported only when the set of differing schedules has stopped changing.
    """

    differing: frozenset[str] = frozenset()
    differing_since: float = 0.0
    reported: frozenset[str] = frozenset()

    def collect_by_cluster(self, schedules: SchedulesById, now: float) -> dict[str, tuple[Finding, ...]]:
        findings = [(key, each) for key, pair in schedules.items() for each in find_schedule_findings(key, *pair)]
        differing = frozenset(key for key, each in findings if each.id == DIFFERS)
        if differing != self.differing:
            self.differing, self.differing_since = differing, now
        self.reported = differing if now - self.differing_since >= UNCHANGED_S else differing & self.reported
        by_cluster: dict[str, tuple[Finding, ...]] = {}
        for key, finding in findings:
            if finding.id != DIFFERS or key in self.reported:
                cluster = parse_schedule_cluster(key)
                by_cluster[cluster] = (*by_cluster.get(cluster, ()), finding)
        return by_cluster
