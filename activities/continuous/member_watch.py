"""One connection of a follower: check that the member continues the chain, then record its writes.

A wiped cluster can have the old ids, and a watch from a future revision only stays silent. So every connection
begins with the last revision of the chain, and compares it.

A compaction at that revision, or at the next one, is no gap yet. But the comparison is then incomplete, and older
releases of etcd drop the deletions of a compacted revision. So the live keys are compared with the log since the
last backup, and their number with that backup's count. This needs `identities`; without them, the chain ends. The
keys come from a snapshot, because a listing would make the member's writes wait. Without room for a file, they are
taken from the stream.

A compaction can also meet a watch while etcd reads older revisions for it, and nothing in the answer shows that. So
a late answer is recorded only if the revision before it still exists.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, ExitStack, aclosing, asynccontextmanager, suppress
from dataclasses import dataclass, field
from itertools import groupby
from pathlib import Path
from threading import Event

from activities.continuous.backup_keeper import BackupKeeper
from activities.continuous.chain_recorder import ChainRecorder
from activities.continuous.event_loop import run_until_first_ends
from activities.continuous.fold_file import EncryptedFile, open_backup_copy
from activities.continuous.member_rotation import MemberRotation
from quorate.backup.catalogue import Manifest
from quorate.common.errors import Corrupt, Denied, NearQuota, NoAnswer, NoSpace, QuorateError, Unreachable
from quorate.continuous.changes import Change
from quorate.continuous.fold_index import KEY_BUCKET
from quorate.continuous.follower_rules import (
    Contradiction,
    KeyComparison,
    compare_head,
    judge_compacted_revision,
    name_secret_key,
)
from quorate.continuous.pacing import ReadPace, WatchRounds, align_due_time
from quorate.continuous.watch import ClusterHead, HeadReading, WatchAnswer, WatchedMember
from quorate.etcd.database.page_check import NO_KEY, NOT_UNDERSTOOD, TOMBSTONE, PageCheck
from quorate.etcd.database.records import decode_key_value, decode_record_name, encode_record_name
from quorate.etcd.database.snapshot_check import SnapshotCheck, join_blobs
from quorate.etcd.database.tree_reader import TreeReader
from quorate.etcd.members import EtcdTarget

# Take a long backlog from a snapshot, which has every revision that is not compacted.
# For a watch that is behind, etcd reads all missing revisions for each 1,000 that it delivers, and blocks writes
# meanwhile (server/storage/mvcc/watchable_store.go). A snapshot blocks nothing.

SHORT_BACKLOG = 1000  # revisions that etcd delivers in one pass
LONG_BACKLOG = 5000
ANSWER_BYTES = 256 << 10


@dataclass(frozen=True, slots=True)
class Backlog:
    """A snapshot in an encrypted temporary file."""

    snapshot: EncryptedFile

    async def read_answers(self, first: int) -> AsyncIterator[WatchAnswer]:
        """Read the revisions from `first` on, as a watch would deliver them."""
        answers = self._group_changes(first)
        while answer := await asyncio.to_thread(next, answers, None):
            yield answer

    def _group_changes(self, first: int) -> Iterator[WatchAnswer]:
        revisions, size_bytes = [], 0
        for revision, group in groupby(self._read_changes(first), lambda each: each[0]):
            changes = tuple(change for _, change in group)
            revisions.append((revision, changes))
            size_bytes += sum(len(each.key) + len(each.value) for each in changes)
            if size_bytes >= ANSWER_BYTES:
                yield WatchAnswer(tuple(revisions))
                revisions, size_bytes = [], 0
        yield WatchAnswer(tuple(revisions))

    def _read_changes(self, first: int) -> Iterator[tuple[int, Change]]:
        reader, first_name = TreeReader(self.snapshot.read), encode_record_name(first)
        for leaf in reader.read_leaves(reader.read_buckets()[KEY_BUCKET]):
            for name, record, _ in leaf:
                if name >= first_name and record:  # the record of a bump is empty
                    key, create_revision, _, version, lease, start, stop = decode_key_value(record)
                    signed_lease = lease - (lease >> 63 << 64)
                    change = Change(key, record[start:stop], create_revision, version, signed_lease)
                    yield decode_record_name(name)[0], change


@asynccontextmanager
async def open_backlog(member: WatchedMember, directory: Path) -> AsyncIterator[Backlog]:
    """Fetch the snapshot in a thread. After a cancellation, that thread stops and its file is closed.

    NoSpace if the directory has no room for it, and NearQuota if the member has none.
    """
    opened, is_left = ExitStack(), Event()
    copy = open_backup_copy(read_snapshot(member, is_left), directory, lambda _: None)
    copying = asyncio.create_task(asyncio.to_thread(opened.enter_context, copy))
    try:
        yield Backlog(await asyncio.shield(copying))
    finally:
        is_left.set()
        copying.add_done_callback(lambda _: opened.close())


def read_snapshot(member: WatchedMember, is_left: Event) -> Iterator[bytes]:
    """Read a snapshot in a thread, until the follower leaves the member."""
    for chunk in member.read_snapshot():
        if is_left.is_set():
            raise Unreachable("the follower has left the member")
        yield chunk


# The watch of one member.

BUSY_READ_S, IDLE_READ_S = 1.0, 2.0
QUIET_S = 0.8  # after this long without a word of the member, a reading tests whether it is still there
SECRETS_PREFIX = b"/registry/secrets/"
SETUP_S = 30.0
SILENT_S = 10.0  # for a watch that is behind a reading
SILENT_DOUBLINGS_MAX = 5
COMPACTED_WAIT_S = 2.0  # for the changes of a compacted revision, which may never come
LEASES_AT_ONCE = 64


@dataclass(slots=True)
class MemberWatch:
    member: WatchedMember
    recorder: ChainRecorder
    keeper: BackupKeeper
    rotation: MemberRotation
    target: EtcdTarget
    open_backlog: Callable[[], Awaitable[AbstractAsyncContextManager[Backlog]]]
    backlog: Backlog | None = None
    backlog_files: AsyncExitStack = field(default_factory=AsyncExitStack)
    heard_at: float = 0.0  # when the member last sent anything, by the monotonic clock
    new_leases: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def silent_limit_s(self) -> float:
        """The wait for a revision. It doubles with each attempt, so that a large answer arrives in the end."""
        silent_s = self.rotation.members.find_link(self.target).extend_wait(SILENT_S)
        return silent_s * (1 << min(self.recorder.silent_watches, SILENT_DOUBLINGS_MAX))

    async def fetch_backlog(self, revision: int) -> None:
        """Fetch a snapshot. It serves as the backlog unless a compaction has passed the revision meanwhile."""
        backlog = await self.backlog_files.enter_async_context(await self.open_backlog())
        self.backlog = backlog if await self.member.has_revision(revision) else None

    async def find_contradiction(self, head: ClusterHead) -> Contradiction | None:
        """Compare the member with the end of the chain. If the next revision has to be read for that, record it."""
        last = self.recorder.revision
        if contradiction := compare_head(head, cluster_id=self.recorder.sealed.cluster_id, revision=last):
            return contradiction
        if await self.member.has_revision(last):
            return await self._compare_last_revision(last)
        changes = await self._read_changes(last + 1, COMPACTED_WAIT_S)
        if not changes:
            return Contradiction("compacted", f"etcd has compacted revisions after {last} before they were read")
        if contradiction := judge_compacted_revision(
            last + 1, keys_match=await self._compare_keys(last + 1, changes)
        ):
            return contradiction
        self.recorder.add_revision(last + 1, changes)
        return None

    async def _compare_last_revision(self, last: int) -> Contradiction | None:
        replaced = Contradiction(
            "other-content", f"revision {last} has other content than before: the data was wiped or replaced"
        )
        if not self.recorder.has_changes:
            return replaced if await self._compare_keys(last) is False else None
        is_whole = await self.member.has_revision(last - 1)
        changes = await self._read_changes(last, self.silent_limit_s if is_whole else COMPACTED_WAIT_S)
        if self.recorder.is_last_revision(changes):
            return None
        if not is_whole:
            return judge_compacted_revision(last, keys_match=await self._compare_keys(last))
        if not changes:
            self.recorder.silent_watches += 1
            raise Unreachable(f"the watch has not delivered revision {last}")
        return replaced

    async def record_writes(self) -> Contradiction:
        """Record until the member contradicts the chain. Unreachable if the connection has to be given up."""
        await self._read_head()  # so that what was written meanwhile has an upper bound
        if not self.keeper.secret_keys:
            with suppress(QuorateError):  # then the first encrypted write starts a backup
                value = await self.member.read_first_value(SECRETS_PREFIX, self.recorder.revision)
                self.keeper.secret_keys = frozenset(filter(None, [name_secret_key(Change(SECRETS_PREFIX, value))]))
        return await run_until_first_ends(
            self._receive(), self._read_heads(), self._ask_leases(), self._read_setups()
        )

    def _open_watch(self, revision: int) -> AsyncGenerator[WatchAnswer]:
        """After a silent watch, ask for whole answers: etcd is slow to divide a large deletion into fragments."""
        return self.member.watch(revision, fragments=not self.recorder.silent_watches)

    async def _read_changes(self, revision: int, wait_s: float) -> tuple[Change, ...]:
        """Read the changes of one revision; none if the member does not deliver them."""
        if self.backlog:
            return dict((await anext(self.backlog.read_answers(revision))).revisions).get(revision, ())
        wait_s = self.rotation.members.find_link(self.target).extend_wait(wait_s)
        with suppress(TimeoutError):
            async with asyncio.timeout(wait_s), aclosing(self._open_watch(revision)) as answers:
                async for answer in answers:
                    if answer.revisions:
                        return dict(answer.revisions[:1]).get(revision, ())
        return ()

    async def _compare_keys(self, revision: int, next_changes: tuple[Change, ...] = ()) -> bool | NoAnswer:
        """Tell whether the live keys at a revision are those of backup and log, or why they cannot be compared."""
        backup = self.keeper.base.backup
        if not backup or backup.revision != self.recorder.revision:
            await self.keeper.read_base()
            backup = self.keeper.base.backup
        if not backup or "" not in backup.keys:
            return NoAnswer("the chain has no full backup with a count of keys")
        try:
            comparison = await asyncio.to_thread(self._read_log, backup)
        except (Corrupt, Denied) as error:  # a segment is damaged, or no identity opens it
            return NoAnswer(f"the log cannot be read: {error}")
        comparison.add_changes(revision, next_changes)
        try:
            is_whole = await self._add_records(comparison, revision)
        except Denied as error:
            return NoAnswer(f"{self.target.name} refuses a snapshot, which needs etcd's role root: {error}")
        except (Corrupt, NearQuota, NoSpace) as error:
            return NoAnswer(f"the snapshot of {self.target.name} cannot be read: {error}")
        if not is_whole:
            return NoAnswer("etcd has compacted further revisions meanwhile")
        return await asyncio.to_thread(lambda: comparison.is_equal)

    async def _add_records(self, comparison: KeyComparison, revision: int) -> bool:
        """Add the records of a snapshot. False if a compaction has passed the revision meanwhile.

        A file is the first choice, because it also serves as the backlog.
        """
        if not self.backlog:
            try:
                await self.fetch_backlog(revision)
            except NoSpace:
                await add_streamed_records(comparison, self.member, revision)
                return await self.member.has_revision(revision)
        if not self.backlog:
            return False
        async for answer in self.backlog.read_answers(1):
            for each, records in answer.revisions:
                if each <= revision:
                    comparison.add_records(each, records)
        return True

    def _read_log(self, backup: Manifest) -> KeyComparison:
        comparison, end = KeyComparison(backup.revision, backup.keys[""]), self.recorder.sealed
        if backup.revision < end.revision:
            log = self.recorder.outbox.open_log()
            for each in log.read_transactions(end.chain, after=backup.revision, until=end.revision):
                comparison.add_changes(each.revision, each.changes)
        return comparison

    async def _receive(self) -> Contradiction:
        async with self.backlog_files:
            if self.backlog:
                async for answer in self.backlog.read_answers(self.recorder.revision + 1):
                    if contradiction := await self._record_answer(answer):
                        return contradiction
        self.backlog = None
        return await self._receive_watch()

    async def _record_answer(self, answer: WatchAnswer) -> Contradiction | None:
        recorder = self.recorder
        for revision, changes in answer.revisions:
            if revision != recorder.revision + 1:
                reason = f"etcd delivered revision {revision} after revision {recorder.revision}"
                return Contradiction("missing-revision", reason)
            recorder.add_revision(revision, changes)
            self.keeper.note_changes(changes)
            if recorder.leases.unasked:
                self.new_leases.set()
            if not recorder.has_room.is_set():
                await self._wait_for_room()
        return None

    async def _wait_for_room(self) -> None:
        """Wait for the store or the spool. A long backlog of that time is left to the next connection."""
        readings = self.recorder.readings
        newest = readings.newest_revision
        await self.recorder.has_room.wait()
        if readings.newest_revision - max(newest, self.recorder.revision) > LONG_BACKLOG:
            raise Unreachable("the watch has fallen far behind while the store took nothing")

    async def _receive_watch(self) -> Contradiction:
        recorder, pace, rounds = self.recorder, ReadPace(self.recorder.every_s), WatchRounds(self.rotation.loop_pace)
        async with aclosing(self._open_watch(recorder.revision + 1)) as answers:
            asked_at, first = recorder.clock.monotonic(), recorder.revision + 1
            async for answer in answers:
                now = self.heard_at = recorder.clock.monotonic()
                rounds.note_answer(now)
                late_s = now - recorder.readings.find_interval(recorder.revision + 1, now)[1]
                pause_s = pace.choose_pause_s(now=now, waited_s=now - asked_at, late_s=late_s)
                if self._may_lack_deletions(answer) and not await self.member.has_revision(recorder.revision):
                    break
                if contradiction := await self._record_answer(answer):
                    return contradiction
                if recorder.buffer.first_write and answer.revisions and answer.revisions[0][0] == first:
                    recorder.hasten()  # these writes may have waited for the connection already
                if pause_s:
                    await asyncio.sleep(pause_s)
                asked_at = recorder.clock.monotonic()
        raise Unreachable("the watch has fallen behind a compaction")  # the next connection decides about the chain

    def _may_lack_deletions(self, answer: WatchAnswer) -> bool:
        """Tell whether the answer is late. Older releases of etcd drop the deletions of a compacted revision."""
        is_late = answer.from_history or self.recorder.readings.newest_revision == self.recorder.revision + 1
        return is_late and bool(answer.revisions)

    async def _read_head(self) -> Contradiction | None:
        recorder = self.recorder
        asked_at, received = recorder.clock.monotonic(), recorder.revision
        self.rotation.note_question(self.target, recorder.clock.time())
        if len(self.rotation.targets) > 1 and not self.backlog:
            overtaking = self.rotation.leave_if_overtaken(self.target, recorder)
            head = await run_until_first_ends(self.member.read_head(), overtaking)
        else:
            head = await self.member.read_head()
        self.rotation.note_answer()
        self.heard_at = recorder.clock.monotonic()
        contradiction = compare_head(head, cluster_id=recorder.sealed.cluster_id, revision=received)
        if not contradiction:
            recorder.readings.add_reading(HeadReading(asked_at, recorder.clock.monotonic(), head.revision))
        return contradiction

    async def _read_heads(self) -> Contradiction:
        recorder, silent_s = self.recorder, 0.0
        while silent_s < self.silent_limit_s:
            received, expected = recorder.revision, recorder.readings.newest_revision
            began = recorder.clock.monotonic()
            await self._wait_for_next_reading()
            is_silent = recorder.revision == received < expected and recorder.has_room.is_set()
            silent_s = silent_s + recorder.clock.monotonic() - began if is_silent and not self.backlog else 0.0
            if contradiction := await self._read_head():
                return contradiction
        recorder.silent_watches += 1
        raise Unreachable(f"the watch has been silent for {silent_s:.0f} s, although the cluster has newer revisions")

    async def _wait_for_next_reading(self) -> None:
        """Wait longer while only heartbeats arrive. Silence ends the wait, if other members could go on alone."""
        recorder, began = self.recorder, self.recorder.clock.monotonic()
        received, has_writes = recorder.revision, False
        while True:
            has_writes = has_writes or bool(recorder.buffer.first_write)
            pause_s = BUSY_READ_S if has_writes else IDLE_READ_S * (2 if recorder.revision > received else 1)
            due_at = align_due_time(began, pause_s)
            if len(self.rotation.targets) > 2:  # the member's last word may have waited for a pause of the loop
                due_at = min(due_at, self.heard_at + QUIET_S - self.rotation.loop_pace.pause_s)
            if (wait_s := due_at - recorder.clock.monotonic()) <= 0:
                return
            await asyncio.sleep(wait_s)

    async def _ask_leases(self) -> Contradiction:
        leases = self.recorder.leases
        while True:
            while batch := list(leases.unasked)[:LEASES_AT_ONCE]:
                answers = await asyncio.gather(*map(self.member.read_granted_s, batch), return_exceptions=True)
                for lease, answer in zip(batch, answers, strict=True):
                    if isinstance(answer, int):
                        leases.note_answer(lease, answer)
                if not leases.unasked.isdisjoint(batch):
                    await asyncio.sleep(BUSY_READ_S)
            self.new_leases.clear()
            await self.new_leases.wait()

    async def _read_setups(self) -> Contradiction:
        while True:
            with suppress(QuorateError):  # only the readings of the revision decide whether the member is left
                self.keeper.note_setup(await self.member.read_setup())
            now = self.recorder.clock.monotonic()
            await asyncio.sleep(align_due_time(now, SETUP_S) - now)


# Give a comparison of keys the records of a member's snapshot while it is streamed, without a file.


async def add_streamed_records(comparison: KeyComparison, member: WatchedMember, last_revision: int) -> None:
    """Add the records up to a revision, in a thread. After a cancellation, that thread ends the stream."""
    is_left = Event()
    try:
        await asyncio.to_thread(_add_records, comparison, member, last_revision, is_left)
    finally:
        is_left.set()


def _add_records(comparison: KeyComparison, member: WatchedMember, last_revision: int, is_left: Event) -> None:
    snapshot, pages = SnapshotCheck(), PageCheck()
    for piece in join_blobs(read_snapshot(member, is_left)):
        snapshot.feed(piece)
        pages.feed(piece)
    snapshot.facts()  # these two raise Corrupt
    pages.end(snapshot.usage)
    read_rows = pages.records.sort_rows(snapshot.usage)
    if isinstance(read_rows, str):
        raise NoSpace(f"the disk has no room for the snapshot, and it is too large for the memory: {read_rows}")
    for key_hash, revision, _, _, _, kind in read_rows(-1):
        if revision > last_revision:
            return
        if kind & NOT_UNDERSTOOD:
            raise Corrupt(f"the record of revision {revision} is not understood")
        if not kind & NO_KEY:
            comparison.add_record(revision, key_hash, is_deletion=bool(kind & TOMBSTONE))
