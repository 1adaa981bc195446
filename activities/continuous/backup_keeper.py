"""Keep a chain restorable: ask for a full backup whenever it needs one."""

import asyncio
import math
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field

from activities.continuous.chain_recorder import ChainRecorder
from quorate.continuous.backup_triggers import NO_BACKUP, ChainBase, find_backup_reason, find_chain_base
from quorate.continuous.watch import ClusterSetup
from quorate.errors import Busy, QuorateError, Unreachable

LOOK_S = 3600.0  # between two listings of the store while no backup is needed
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
    base: ChainBase = field(default_factory=ChainBase)
    setup: ClusterSetup | None = None
    problem: str = ""
    is_chain_current: bool = True  # false once the store has another chain, or no longer has this one
    looked_at: float = -math.inf
    plain_bytes_at_look: int = 0
    retry_at: float = -math.inf
    retry_s: float = FAILED_RETRY_S_MIN
    new_setup: asyncio.Event = field(default_factory=asyncio.Event)
    lost_before: int = field(init=False)  # the segments that the outbox had lost before this keeper began

    def __post_init__(self) -> None:
        self.lost_before = self.recorder.outbox.lost_segments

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

    async def keep_restorable(self) -> None:
        """Run until the chain is no longer the current one in the store, or has lost a segment."""
        while self.is_chain_current and not self.has_lost_segment:
            pause_s = NEEDED_LOOK_S
            try:
                await self._take_backup_if_needed()
            except Busy as error:
                self.problem, pause_s = f"a full backup has to wait: {error}", BUSY_RETRY_S
            except QuorateError as error:
                self.problem, pause_s = f"no full backup is possible: {error}", FAILED_RETRY_S_MIN
            if self.is_chain_current:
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
        base = await asyncio.to_thread(self._find_base)
        self.base, self.is_chain_current = base or ChainBase(), base is not None
        self.looked_at, self.plain_bytes_at_look = self.recorder.clock.monotonic(), plain_bytes

    def _find_base(self) -> ChainBase | None:
        log = self.recorder.outbox.open_log()
        index = log.read_index()
        chain = index.chains[-1] if index.chains else None
        if not chain or chain.id != self.recorder.sealed.chain or chain.end:
            return None
        return find_chain_base(index, chain, log.read_backups())

    def _find_reason(self) -> str:
        recorder = self.recorder
        expansion = max(1.0, recorder.plain_bytes / max(1, recorder.sealed_bytes))
        log_bytes = int(self.base.log_bytes * expansion) + recorder.plain_bytes - self.plain_bytes_at_look
        return find_backup_reason(
            self.base.backup, self.setup, backup_auth=self.auth, log_bytes=log_bytes, now=recorder.clock.time()
        )

    async def _take_backup_if_needed(self) -> None:
        now = self.recorder.clock.monotonic()
        is_due = self.setup is not None and now >= self.retry_at
        look_s = LOOK_S if not self._find_reason() else 0.0 if is_due else NEEDED_LOOK_S
        if now - self.looked_at >= look_s:
            await self.read_base()  # another backup may have done the job
        if self.is_chain_current and is_due and (reason := self._find_reason()):
            await self._take_backup(reason)
        if not self._find_reason():
            self.problem, self.retry_at, self.retry_s = "", -math.inf, FAILED_RETRY_S_MIN

    async def _take_backup(self, reason: str) -> None:
        auth = self.setup.auth if self.setup else ""
        try:
            await self.take_backup(reason)
        except Busy:
            raise
        except QuorateError:
            self._postpone_next_backup()
            raise
        self._postpone_next_backup()
        self.auth = auth or self.auth
        await self._wait_for_watch()
        await self.read_base()
        if self._find_reason() == NO_BACKUP:
            self.problem = "the last full backup does not count, so no moment after it can be restored"

    def _postpone_next_backup(self) -> None:
        self.retry_at = self.recorder.clock.monotonic() + self.retry_s
        self.retry_s = min(2 * self.retry_s, FAILED_RETRY_S_MAX)

    async def _wait_for_watch(self) -> None:
        """Wait until the watch has delivered all that the cluster has now, and so the revision of the backup."""
        recorder = self.recorder
        now = recorder.clock.monotonic()
        while recorder.clock.monotonic() < now + CATCH_UP_S:
            if (recorder.readings.find_complete_time(recorder.revision) or -math.inf) >= now:
                return
            await asyncio.sleep(POLL_S)
