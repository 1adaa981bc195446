"""Read the timeline of a cluster within one time limit. Each part that is late or has failed is a NoAnswer."""

import time
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from functools import partial

from quorate.continuous.search_budget import limit_search
from quorate.errors import NoAnswer
from worker.runtime.wiring import Wiring
from worker.service.backups.restore_point import RestorePoint, choose_backup_before, find_restore_point
from worker.service.backups.timeline import (
    BurstSearch,
    LogCoverage,
    StoredBackups,
    read_log_coverage,
    read_stored_backups,
    search_bursts,
)
from worker.service.backups.timeline_events import EventList, read_events
from worker.service.health.fleet import Fleet
from worker.service.store_reads import StoreReads

TIMELINE_WAIT_S = 5.0
LISTING_AGE_S = 10.0
FULL_SEARCH_AGE_S = 300.0  # the more of its budget a search has used, the longer its result is kept


@dataclass(frozen=True, slots=True)
class TimelineReader:
    reads: StoreReads
    wiring: Wiring
    cluster: str
    store: str
    deadline: float = field(default_factory=lambda: time.monotonic() + TIMELINE_WAIT_S)

    async def read_backups(self) -> StoredBackups | NoAnswer:
        return await self._read_part("backups", partial(read_stored_backups, self.wiring, self.cluster, self.store))

    async def read_log(self, backups: StoredBackups) -> LogCoverage | NoAnswer:
        return await self._read_part("log", partial(read_log_coverage, self.wiring, backups))

    async def read_bursts(
        self, backups: StoredBackups, log: LogCoverage | NoAnswer, *, period_s: float, until: float | None
    ) -> BurstSearch | NoAnswer:
        """Search a period for bursts. Without `until`, it ends now."""
        if isinstance(log, NoAnswer):
            return log
        if not log.index.chains:
            return NoAnswer("the store has no change log")
        end = until or log.read_at
        span = limit_search(log.index, since=end - period_s, until=end)
        search = partial(search_bursts, self.wiring, backups, log, span)
        max_age_s = max(LISTING_AGE_S, span.share * FULL_SEARCH_AGE_S)
        return await self._read_part("bursts", search, (period_s, until), max_age_s)

    async def read_events(self, fleet: Fleet, *, period_s: float, until: float | None) -> EventList:
        """Read the outages and operations of a period. Without `until`, it ends now."""
        end = until or time.time()
        read = partial(read_events, self.wiring, fleet, self.cluster, since=end - period_s, until=end)
        events = await self._read_part("events", read, (period_s, until))
        if isinstance(events, NoAnswer):
            return EventList(notes=("The outages and operations have not been read yet.",))
        return events

    async def read_restore_point(
        self, backups: StoredBackups, log: LogCoverage | NoAnswer, at: float
    ) -> RestorePoint:
        """Find the command for a time. If the log cannot be read, take the last backup before it, and say so."""
        point = (
            log
            if isinstance(log, NoAnswer)
            else await self._read_part("moment", partial(find_restore_point, self.wiring, backups, log, at), at)
        )
        if isinstance(point, NoAnswer):
            return choose_backup_before(backups, at, f"It is unknown whether the change log has this time: {point}.")
        return point

    async def _read_part[T](
        self, part: str, read: Callable[[], T], subject: Hashable = None, max_age_s: float = LISTING_AGE_S
    ) -> T | NoAnswer:
        group = self.wiring.settings.get_store(self.cluster, self.store).place, part
        key = self.cluster, self.store, subject
        return await self.reads.read_value(group, key, read, max_age_s=max_age_s, deadline=self.deadline)
