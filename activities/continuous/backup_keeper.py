"""Keep a chain restorable: ask for a full backup whenever it needs one."""

import asyncio
import math
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace

from activities.continuous.chain_recorder import ChainRecorder
from activities.continuous.chain_survey import ChainSurvey, find_newest_first, list_reached_backups, survey_chain
from quorate.continuous.backup_triggers import (
    FUTILE_EVERY_S,
    NEW_KEY,
    NO_BACKUP,
    UNKNOWN_KEY,
    ChainBase,
    find_backup_reason,
    name_secret_key,
)
from quorate.continuous.changes import Change
from quorate.continuous.listing_pace import compute_listing_pause_s
from quorate.continuous.watch import ClusterSetup
from quorate.errors import Busy, NearQuota, QuorateError, Unreachable

CHECK_S = 300.0  # between two listings of the newest segments
NEEDED_LOOK_S = 60.0
BUSY_RETRY_S = 10.0
FAILED_RETRY_S_MIN, FAILED_RETRY_S_MAX = 30.0, 900.0
CATCH_UP_S = 5.0
STORE_WAIT_S = 30.0
POLL_S = 0.1


@dataclass(slots=True)
class BackupKeeper:
    """The keeper of one chain's backups. `take_backup` gets the reason, and returns when the backup has ended."""

    recorder: ChainRecorder
    take_backup: Callable[[str], Awaitable[None]]
    auth: str = ""  # users and roles as of the last backup
    secret_keys: frozenset[str] = frozenset()  # by name, as of the last backup
    new_secret_keys: set[str] = field(default_factory=set)
    survey: ChainSurvey = field(default_factory=ChainSurvey)
    setup: ClusterSetup | None = None
    problem: str = ""
    looked_at: float = -math.inf  # for the whole log
    checked_at: float = -math.inf  # for its newest segments
    plain_bytes_at_look: int = 0
    retry_at: float = -math.inf
    retry_s: float = FAILED_RETRY_S_MIN
    new_setup: asyncio.Event = field(default_factory=asyncio.Event)
    lost_before: int = field(init=False)  # the segments that the outbox had lost before this keeper began

    def __post_init__(self) -> None:
        self.lost_before = self.recorder.outbox.lost_segments

    @property
    def base(self) -> ChainBase:
        return self.survey.base

    @property
    def has_lost_segment(self) -> bool:
        """Tell whether the store lacks a sealed segment for good. The follower then looks into the store again."""
        return self.recorder.outbox.lost_segments > self.lost_before

    @property
    def has_looked(self) -> bool:
        return math.isfinite(self.looked_at)

    def note_setup(self, setup: ClusterSetup) -> None:
        self.setup, self.auth = setup, self.auth or setup.auth
        self.new_setup.set()

    def note_changes(self, changes: tuple[Change, ...]) -> None:
        for name in filter(None, map(name_secret_key, changes)):
            if name not in self.secret_keys and name not in self.new_secret_keys:
                self.new_secret_keys.add(name)
                self.new_setup.set()

    async def keep_restorable(self) -> None:
        """Run until the chain is no longer the current one in the store, or has lost a segment."""
        while self.survey.is_current and not self.has_lost_segment:
            pause_s = NEEDED_LOOK_S
            try:
                await self._take_backup_if_needed()
            except Busy as error:
                self.problem, pause_s = f"a full backup has to wait: {error}", BUSY_RETRY_S
            except QuorateError as error:
                self.problem, pause_s = f"no full backup is possible: {error}", FAILED_RETRY_S_MIN
            if self.survey.is_current:
                with suppress(TimeoutError):
                    await asyncio.wait_for(self.new_setup.wait(), pause_s)
            self.new_setup.clear()

    async def read_base(self) -> None:
        """Look into the store. A backup belongs to the chain only when the store has the log up to its revision."""
        try:
            await asyncio.wait_for(self.recorder.flush(), STORE_WAIT_S)
        except TimeoutError:
            raise Unreachable(self.recorder.outbox.problem or "the store is behind") from None
        plain_bytes = self.recorder.plain_bytes
        self.survey = await asyncio.to_thread(self._survey_chain, self._get_stored_revision())
        self.looked_at = self.checked_at = self.recorder.clock.monotonic()
        self.plain_bytes_at_look = plain_bytes

    def _get_stored_revision(self) -> int:
        stored = self.recorder.outbox.stored
        return stored.revision if stored and stored.chain == self.recorder.sealed.chain else 0

    def _survey_chain(self, stored_revision: int) -> ChainSurvey:
        return survey_chain(self.recorder.outbox.open_log(), self.recorder.sealed.chain, stored_revision)

    def _find_reason(self) -> str:
        recorder = self.recorder
        expansion = max(1.0, recorder.plain_bytes / max(1, recorder.sealed_bytes))
        log_bytes = int(self.base.log_bytes * expansion) + recorder.plain_bytes - self.plain_bytes_at_look
        reason = find_backup_reason(
            self.base.backup, self.setup, backup_auth=self.auth, log_bytes=log_bytes, now=recorder.clock.time()
        )
        if reason or not self.new_secret_keys:
            return reason
        return NEW_KEY if self.secret_keys else UNKNOWN_KEY  # a large member is not asked for the key in use

    def _is_backup_due(self) -> bool:
        clock, suspect = self.recorder.clock, self.survey.suspect
        is_futile = suspect and abs(clock.time() - suspect.created_at.timestamp()) < FUTILE_EVERY_S
        return bool(self._find_reason() and self.setup and clock.monotonic() >= self.retry_at and not is_futile)

    async def _take_backup_if_needed(self) -> None:
        if await self._is_survey_outdated():
            await self.read_base()
        if self.survey.is_current and self._is_backup_due():
            await self._take_backup(self._find_reason())
        if not self._find_reason():
            self.problem, self.retry_at, self.retry_s = "", -math.inf, FAILED_RETRY_S_MIN
        elif self.survey.suspect:
            self.problem = f"the chain needs a full backup that counts, and {self.survey.suspect.id} is suspect"

    async def _is_survey_outdated(self) -> bool:
        """Tell with short listings whether the whole log has to be listed again."""
        now, is_needed = self.recorder.clock.monotonic(), bool(self._find_reason())
        if now - self.looked_at >= compute_listing_pause_s(self.survey.segment_count):
            return True
        if now - self.checked_at < (NEEDED_LOOK_S if is_needed else CHECK_S) and not self._is_backup_due():
            return False
        survey, chain, stored = self.survey, self.recorder.sealed.chain, self._get_stored_revision()
        log = await asyncio.to_thread(self.recorder.outbox.open_log)
        first = await asyncio.to_thread(find_newest_first, log, chain, first=survey.newest_first, last=stored)
        if not first or (
            is_needed and await asyncio.to_thread(list_reached_backups, log, stored) != survey.backup_ids
        ):
            return True
        self.survey, self.checked_at = replace(self.survey, newest_first=first), now
        return False

    async def _take_backup(self, reason: str) -> None:
        auth, secret_keys = self.setup.auth if self.setup else "", self.secret_keys | self.new_secret_keys
        try:
            await self.take_backup(reason)
        except Busy:
            raise
        except QuorateError as error:
            if isinstance(error, NearQuota):  # another stream would take the member to the same point again
                self.retry_s = FAILED_RETRY_S_MAX
            self._postpone_next_backup(FAILED_RETRY_S_MAX)
            raise
        self._postpone_next_backup(FUTILE_EVERY_S)  # it ends as soon as no backup is needed
        self.auth, self.secret_keys = auth or self.auth, secret_keys
        self.new_secret_keys -= secret_keys
        await self._wait_for_watch()
        await self.read_base()
        if self._find_reason() == NO_BACKUP:
            self.problem = "the last full backup does not count, so no moment after it can be restored"

    def _postpone_next_backup(self, longest_s: float) -> None:
        pause_s = min(self.retry_s, longest_s)
        self.retry_at, self.retry_s = self.recorder.clock.monotonic() + pause_s, 2 * pause_s

    async def _wait_for_watch(self) -> None:
        """Wait until the watch has delivered all that the cluster has now, and so the revision of the backup."""
        recorder = self.recorder
        now = recorder.clock.monotonic()
        while recorder.clock.monotonic() < now + CATCH_UP_S:
            if (recorder.readings.find_complete_time(recorder.revision) or -math.inf) >= now:
                return
            await asyncio.sleep(POLL_S)
