"""Record the revisions of one chain, seal them into segments, and bring those to the store in their order."""

import asyncio
import math
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from activities.continuous.change_log import ChangeLog
from activities.continuous.spool import Spool
from activities.links import MeasuredLinks
from quorate.common.converge import Clock
from quorate.common.errors import Corrupt, QuorateError
from quorate.common.link import SURVEY_ROUND_TRIPS
from quorate.continuous.changes import Change, Transaction
from quorate.continuous.leases import LeaseTimes
from quorate.continuous.segment import EncodedSegment, LogPosition
from quorate.continuous.watch import HeadReadings, WriteBuffer

# Bring the sealed segments of one cluster to the store, in their order and through the spool if necessary.
#
# A store that hangs must not stop the watch, because etcd's history ends after a few minutes. Segments go to the
# spool only if the store is slow or unavailable, so a full state disk does not stop the log while the store works. A
# segment that is sent again keeps its name and its bytes, so a lost answer of the store does no harm.

MEMORY_BYTES_MAX = 16 << 20
SLOW_S = 2.0  # after this long without an answer of the store, segments go to the spool
RETRY_S_MIN, RETRY_S_MAX = 0.25, 10.0


@dataclass(slots=True, eq=False)
class WaitingSegment:
    """A segment that the store lacks. `content` is the segment, or its file in the spool."""

    content: EncodedSegment | Path
    position: LogPosition
    size_bytes: int
    first_write: int  # the first revision that may be no heartbeat; 0 if there is none


@dataclass(slots=True)
class Outbox:
    """The queue of sealed segments. `open_log` blocks, and returns the log with the present credentials."""

    open_log: Callable[[], ChangeLog]
    spool: Spool
    warn: Callable[[str], None]
    links: MeasuredLinks = field(default_factory=MeasuredLinks)
    waiting: deque[WaitingSegment] = field(default_factory=deque)
    stored: LogPosition | None = None
    stored_key: str = ""  # of the last segment that the store has taken
    memory_bytes: int = 0
    spooled_bytes: int = 0
    lost_segments: int = 0  # damaged or removed while they waited in the spool
    is_store_slow: bool = False  # on a distant link, that alone is no problem
    store_problem: str = ""
    spool_problem: str = ""
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    spool_lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    @property
    def first_write(self) -> int:
        return next((each.first_write for each in self.waiting if each.first_write), 0)

    @property
    def problem(self) -> str:
        return "; ".join(filter(None, (self.store_problem, self.spool_problem))) if self.store_problem else ""

    def load_spool(self) -> None:
        """Queue what an earlier daemon has left. It blocks. A damaged file is dropped, which leaves a gap."""
        for path in self.spool.list_files():
            if segment := self._read_spooled(path):
                self.waiting.append(WaitingSegment(path, segment.position, len(segment.data), first_write=1))
                self.spooled_bytes += len(segment.data)

    async def add_segment(self, segment: EncodedSegment, first_write: int) -> None:
        self.waiting.append(WaitingSegment(segment, segment.position, len(segment.data), first_write))
        self.memory_bytes += len(segment.data)
        self.changed.set()
        if self.store_problem or self.is_store_slow:
            await self.spool_segments()

    async def wait_for_room(self) -> None:
        while self.memory_bytes >= MEMORY_BYTES_MAX:
            await self._wait_for_change()

    async def wait_until_stored(self) -> None:
        """Wait for the segments that are here now."""
        last = self.waiting[-1] if self.waiting else None
        while last in self.waiting:
            await self._wait_for_change()

    async def store_forever(self) -> None:
        pause_s = RETRY_S_MIN
        while True:
            while not self.waiting:
                await self._wait_for_change()
            try:
                await self._store_first()
                self.store_problem, pause_s = "", RETRY_S_MIN
            except (QuorateError, OSError) as error:
                self.store_problem = f"the store does not take the change log: {error}"
                await self.spool_segments()
                await asyncio.sleep(pause_s)
                pause_s = min(2 * pause_s, RETRY_S_MAX)

    async def spool_segments(self) -> None:
        """Move the segments from memory to the disk, as far as they fit."""
        async with self.spool_lock:
            self.spool_problem = ""
            for each in [each for each in self.waiting if not isinstance(each.content, Path)]:
                self.spool_problem = await self._spool_segment(each)
                if self.spool_problem:
                    break
        self.changed.set()

    async def _spool_segment(self, waiting: WaitingSegment) -> str:
        """Return why the segment stays in memory, or ""."""
        assert isinstance(waiting.content, EncodedSegment)
        if not self.spool.limit_bytes:
            return "segments without backup.recipients are not written to the state disk"
        if self.spooled_bytes + waiting.size_bytes > self.spool.limit_bytes:
            return f"the spool is full ({self.spool.limit_bytes >> 20} MiB)"
        position, data = waiting.position, waiting.content.data
        try:
            waiting.content = await asyncio.to_thread(
                self.spool.write_segment, chain=position.chain, revision=position.revision, data=data
            )
        except (QuorateError, OSError) as error:
            return f"the spool cannot be written: {error}"
        self.memory_bytes -= waiting.size_bytes
        self.spooled_bytes += waiting.size_bytes
        return ""

    async def _store_first(self) -> None:
        first = self.waiting[0]
        storing = asyncio.create_task(asyncio.to_thread(self._store_content, first.content))
        try:
            await asyncio.wait({storing}, timeout=SLOW_S)
            if not storing.done():
                self.is_store_slow, silent_s = True, self.links.extend_wait(SLOW_S, SURVEY_ROUND_TRIPS)
                await self.spool_segments()
                await asyncio.wait({storing}, timeout=silent_s - SLOW_S)
                if not (storing.done() or self.store_problem):
                    self.store_problem = f"the store has not answered for over {silent_s:.0f} s"
            is_stored = await storing
        finally:
            self.is_store_slow = False
            storing.cancel()
        async with self.spool_lock:
            self.waiting.popleft()
            if isinstance(first.content, Path):
                self.spooled_bytes -= first.size_bytes
                with suppress(OSError):  # a file that stays is only sent once more
                    first.content.unlink()
            else:
                self.memory_bytes -= first.size_bytes
        self.stored = first.position if is_stored else self.stored
        self.lost_segments += not is_stored
        self.changed.set()

    def _store_content(self, content: EncodedSegment | Path) -> bool:
        segment = self._read_spooled(content) if isinstance(content, Path) else content
        if segment:
            self.open_log().store_segment(segment)
            self.stored_key = segment.key
        return segment is not None

    def _read_spooled(self, path: Path) -> EncodedSegment | None:
        try:
            return self.open_log().load_segment(path.read_bytes())
        except (Corrupt, FileNotFoundError) as error:
            self.warn(f"{path} is dropped from the spool: {error}")
            path.unlink(missing_ok=True)
            return None

    async def _wait_for_change(self) -> None:
        self.changed.clear()
        await self.changed.wait()


# Give the revisions their times and leases, and seal them into segments.

BUSY_STORE_POLL_S = 0.05


@dataclass(slots=True)
class ChainRecorder:
    """The recorder of one chain.

    `sealed` is the end of the last sealed segment. No later revision was written before `known_at`.
    """

    outbox: Outbox
    sealed: LogPosition
    known_at: float
    every_s: float
    clock: Clock
    revision: int = field(init=False)  # the last one that was received
    last_changes: tuple[Change, ...] = ()
    silent_watches: int = 0  # the watches that were given up since that revision arrived
    overtaken_watches: int = 0  # those that were left since then, because another member had newer writes
    buffer: WriteBuffer = field(default_factory=WriteBuffer)
    sealing: WriteBuffer = field(default_factory=WriteBuffer)  # taken from `buffer`, and not yet in the outbox
    readings: HeadReadings = field(default_factory=HeadReadings)
    leases: LeaseTimes = field(default_factory=LeaseTimes)
    plain_bytes: int = 0  # of all sealed changes
    sealed_bytes: int = 0  # the same, compressed
    due_changed: asyncio.Event = field(default_factory=asyncio.Event)
    has_room: asyncio.Event = field(default_factory=asyncio.Event)
    seal_lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    def __post_init__(self) -> None:
        self.revision = self.sealed.revision
        self.has_room.set()

    @property
    def has_changes(self) -> bool:
        return bool(self.last_changes or self.sealed.last_digest)

    def is_last_revision(self, changes: tuple[Change, ...]) -> bool:
        return changes == self.last_changes if self.last_changes else bool(self.sealed.matches(changes))

    def add_revision(self, revision: int, changes: tuple[Change, ...]) -> None:
        now = self.clock.monotonic()
        wall_offset = self.clock.time() - now
        earliest, latest = self.readings.find_interval(revision, now)
        not_after = latest + wall_offset
        not_before = min(self.known_at, not_after) if earliest is None else earliest + wall_offset
        due_at = self.buffer.due_at
        self.buffer.add_transaction(
            Transaction(revision, changes, not_before, not_after), now=now, every_s=self.every_s
        )
        self.leases.note_changes(changes)
        self.revision, self.last_changes = revision, changes
        self.silent_watches = self.overtaken_watches = 0
        if self.buffer.due_at < due_at:
            self.due_changed.set()
        if self.buffer.is_full:
            self.has_room.clear()

    def hasten(self) -> None:
        """Seal what is buffered at once, heartbeats included."""
        self.buffer.hasten(self.clock.monotonic())
        self.due_changed.set()

    def find_complete_time(self) -> float | None:
        """Return the time before which the store has every write, heartbeats aside; None if no reading tells."""
        first_unstored = self.outbox.first_write or self.sealing.first_write or self.buffer.first_write
        revision = first_unstored - 1 if first_unstored else self.revision
        complete = self.readings.find_complete_time(revision)
        self.readings.forget_before(revision)
        return None if complete is None else complete + self.clock.time() - self.clock.monotonic()

    async def seal_forever(self) -> None:
        while True:
            while (wait_s := min(self.sealing.due_at, self.buffer.due_at) - self.clock.monotonic()) > 0:
                self.due_changed.clear()
                with suppress(TimeoutError):
                    async with asyncio.timeout(None if math.isinf(wait_s) else wait_s):
                        await self.due_changed.wait()
            while self._waits_for_store():  # noqa: ASYNC110 - the store, the buffer or the time can end the wait
                await asyncio.sleep(BUSY_STORE_POLL_S)
            await self.outbox.wait_for_room()
            await self.seal()

    async def seal(self) -> None:
        """Seal all that was received, also what an interrupted or failed call has left."""
        async with self.seal_lock:
            await self._seal_taken()
            self.sealing, self.buffer = self.buffer, WriteBuffer()
            self.sealing.transactions = self.leases.attach_leases(self.sealing.transactions)
            self.has_room.set()
            await self._seal_taken()

    async def flush(self) -> None:
        """Wait until the store has all that was received before this call."""
        await self.seal()
        await self.outbox.wait_until_stored()

    def _waits_for_store(self) -> bool:
        return bool(self.outbox.waiting) and self.buffer.may_wait_for_store(self.clock.monotonic())

    async def _seal_taken(self) -> None:
        if not (taken := self.sealing).transactions:
            return
        segment = await asyncio.to_thread(self._encode_segment, self.sealed, taken.transactions)
        self.sealed, self.sealing = segment.position, WriteBuffer()
        self.plain_bytes += taken.size_bytes
        self.sealed_bytes += len(segment.data)
        await self.outbox.add_segment(segment, taken.first_write)

    def _encode_segment(self, start: LogPosition, transactions: list[Transaction]) -> EncodedSegment:
        return self.outbox.open_log().encode_segment(start, transactions)
