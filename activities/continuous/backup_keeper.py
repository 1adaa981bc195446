"""Keep a chain restorable: ask for a full backup whenever it needs one."""

import asyncio
import math
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace

from activities.continuous.chain_recorder import ChainRecorder
from activities.continuous.change_log import ChangeLog, select_path
from quorate.backup.catalogue import Manifest
from quorate.common.errors import Busy, NearQuota, QuorateError, Unreachable
from quorate.continuous.changes import Change
from quorate.continuous.follower_rules import (
    FUTILE_EVERY_S,
    NEW_KEY,
    NO_BACKUP,
    UNKNOWN_KEY,
    ChainBase,
    LostSegments,
    find_backup_reason,
    find_chain_base,
    find_lost_segments,
    find_suspect_backup,
    name_secret_key,
)
from quorate.continuous.pacing import compute_listing_pause_s
from quorate.continuous.segment import format_log_prefix, parse_segment_key
from quorate.continuous.watch import ClusterSetup
from quorate.etcd.key_ranges import find_common_prefix

# Compare the store with the chain that a follower writes. Every function blocks.


@dataclass(frozen=True, slots=True)
class ChainSurvey:
    """The result of a listing of the whole log."""

    is_current: bool = True  # false once the store has another chain, or has lost a part of this one
    loss: LostSegments | None = None
    base: ChainBase = field(default_factory=ChainBase)
    suspect: Manifest | None = None  # the newest backup, if it is suspect
    backup_ids: frozenset[str] = frozenset()  # of the backups whose revision the log had reached
    segment_count: int = 0
    newest_first: int = 1  # the first revision of the newest segment, or of the next one if there is none


def survey_chain(log: ChangeLog, chain_id: str, stored_revision: int) -> ChainSurvey:
    """List the whole log. A listing can miss segments that are being merged, so a loss has to show twice."""
    survey = _survey_once(log, chain_id, stored_revision)
    return _survey_once(log, chain_id, stored_revision) if survey.loss else survey


def _survey_once(log: ChangeLog, chain_id: str, stored_revision: int) -> ChainSurvey:
    index = log.read_index()
    sound, counting = _read_sound_backups(log), log.read_backups()  # in this order, no new backup is overlooked
    loss = find_lost_segments(index, counting, chain_id=chain_id, stored_revision=stored_revision)
    chain = index.chains[-1] if index.chains else None
    if loss or not chain or chain.id != chain_id or chain.end:
        return ChainSurvey(is_current=False, loss=loss)
    base = find_chain_base(index, chain, counting)
    if base.backup and chain.named_backups.isdisjoint(each.id for each in counting):
        with suppress(QuorateError):  # the next survey tries again
            log.store.remove_many(
                [each.key for each in chain.proofs if each.backup and each.last == base.backup.revision]
            )
            log.name_backup(chain_id, base.backup)
    return ChainSurvey(
        base=base,
        suspect=find_suspect_backup(chain, sound),
        backup_ids=frozenset(each.id for each in sound if each.revision <= stored_revision),
        segment_count=sum(len(each.segments) for each in index.chains),
        newest_first=chain.cover[-1].first if chain.cover else chain.base_revision + 1,
    )


def list_reached_backups(log: ChangeLog, revision: int) -> frozenset[str]:
    """List the ids of the backups up to a revision, suspect ones included."""
    return frozenset(each.id for each in _read_sound_backups(log) if each.revision <= revision)


def _read_sound_backups(log: ChangeLog) -> tuple[Manifest, ...]:
    return log.read_backup_index(log.store, log.cluster).sound()


def find_newest_first(log: ChangeLog, chain_id: str, *, first: int, last: int) -> int:
    """Return the first revision of the segment that has `last`; 0 unless segments lead there from `first`.

    It lists only the names that begin with the digits which both revisions share.
    """
    if last < first:
        return first
    digits = find_common_prefix((f"{first:012d}", f"{last:012d}"), "")
    listing = log.store.ls(f"{format_log_prefix(log.cluster)}{chain_id}/{digits}")
    names = [name for each in listing if (name := parse_segment_key(each.key))]
    path = select_path(sorted(names, key=lambda each: (each.first, each.last)), first - 1, last)
    return path[-1].first if path and path[-1].last >= last else 0


# Decide when the chain needs a full backup, and ask for it.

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
