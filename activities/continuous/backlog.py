"""Take a long backlog from a snapshot, which has every revision that is not compacted.

For a watch that is behind, etcd reads all missing revisions for each 1,000 that it delivers, and blocks writes
meanwhile (server/storage/mvcc/watchable_store.go). A snapshot blocks nothing.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path
from threading import Event

from activities.continuous.fold_file import EncryptedFile, open_backup_copy
from quorate.continuous.changes import Change
from quorate.continuous.fold_index import KEY_BUCKET
from quorate.continuous.watch import WatchAnswer, WatchedMember
from quorate.database.records import decode_key_value, decode_record_name, encode_record_name
from quorate.database.tree_reader import TreeReader
from quorate.errors import Unreachable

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
