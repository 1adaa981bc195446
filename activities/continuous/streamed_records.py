"""Give a comparison of keys the records of a member's snapshot while it is streamed, without a file."""

import asyncio
from threading import Event

from activities.continuous.backlog import read_snapshot
from quorate.continuous.continuation import KeyComparison
from quorate.continuous.watch import WatchedMember
from quorate.database.live_keys import NO_KEY, NOT_UNDERSTOOD, TOMBSTONE
from quorate.database.page_check import PageCheck
from quorate.database.snapshot_check import SnapshotCheck, join_blobs
from quorate.errors import Corrupt, NoSpace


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
