"""Record the revisions of one chain: give them times and leases, and seal them into segments."""

import asyncio
import math
from contextlib import suppress
from dataclasses import dataclass, field

from activities.continuous.outbox import Outbox
from quorate.continuous.changes import Change, Transaction
from quorate.continuous.head_readings import HeadReadings
from quorate.continuous.lease_times import LeaseTimes
from quorate.continuous.segment import EncodedSegment, LogPosition
from quorate.continuous.write_buffer import WriteBuffer
from quorate.converge import Clock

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
