"""The last record of every live key, from a backup and the changes after it.

The index keeps only the newest values of the log, up to a limit. So its memory follows the number of keys and not
their size.
"""

import marshal
import struct
import zlib
from collections import defaultdict
from collections.abc import Callable, Iterator
from hashlib import blake2b, sha256
from itertools import compress

from quorate.common.control_characters import show_on_one_line
from quorate.common.converge import Heartbeat
from quorate.common.errors import BadInput, Corrupt
from quorate.continuous.changes import Change, Transaction, TransactionReader
from quorate.continuous.leases import SHORTEST_S
from quorate.etcd.database.last_revision import ReadAt
from quorate.etcd.database.page_reader import COMPACTION_KEYS
from quorate.etcd.database.records import UINT64_MASK, decode_key_value, decode_record_name
from quorate.etcd.database.tree_reader import Element, TreeReader

KEY_BUCKET, META_BUCKET, LEASE_BUCKET = b"key", b"meta", b"lease"
TICK_STEPS = 256  # leaves or transactions between two heartbeats
SHOWN_KEY_BYTES = 200
REVISION_LIMIT = 1 << 63
VALUE_HASH_BYTES = 12

# Entries sort as records do.
# Revision, position in the transaction, create revision, version, lease, size, and offset. A record of the backup has
# its whole size and its offset in the file. A change of the log has the size of its value and its offset in the
# value cache, which is 0 if the value is not there.
ENTRY = struct.Struct(">QQQQQIQ")

# The last put of each key that was written lately, with its revision and position. A cluster writes the same keys
# again and again, so most puts are replaced here, and are never packed, hashed or written to the value cache.
RecentPuts = dict[bytes, tuple[Change, int, int]]
RECENT_BYTES_MAX = 16 << 20
RECENT_PUT_BYTES = 400  # of memory for each of them, beside its value


class KeyIndex:
    """The keys of a backup. `apply_log` moves them to a later revision.

    With `hash_values`, the start of the value's sha256 follows each entry.
    """

    def __init__(self, read: ReadAt, tick: Heartbeat, *, hash_values: bool = False) -> None:
        self.live = KeyTable()
        self.deleted: dict[bytes, bytes] = {}  # the tombstones of `revision`, or the record of its bump
        self.granted_s: dict[int, int] = {}  # of the leases whose time the log knows
        self.revision = 1
        self._recent: RecentPuts = {}
        self._recent_bytes = 0
        self._tick = tick
        self._hash_values = hash_values
        reader = TreeReader(read)
        buckets = reader.read_buckets()
        if KEY_BUCKET not in buckets or META_BUCKET not in buckets:
            raise Corrupt("the database lacks the bucket `key` or `meta`: it is not an etcd database")
        self.page_bytes = reader.meta.page_bytes
        self.sequences = {name: bucket.sequence for name, bucket in buckets.items()}
        self.other_buckets = {
            name: reader.read_elements(each) for name, each in buckets.items() if name != KEY_BUCKET
        }
        for count, leaf in enumerate(reader.read_leaves(buckets[KEY_BUCKET])):
            if not count % TICK_STEPS:
                tick(f"reading the keys of the backup: revision {self.revision:,}")
            self._add_records(leaf)
        self._apply_compaction_marks()
        self.backup_revision = self.revision

    def apply_log(
        self, read_transactions: TransactionReader, revision: int, keep_value: Callable[[bytes], int] = lambda _: 0
    ) -> None:
        """Apply the log up to the revision. Raise Corrupt if a revision is missing, or a change does not fit."""
        if revision < self.backup_revision:
            raise BadInput(
                f"revision {revision} is earlier than the backup, which has revision {self.backup_revision}"
            )
        changes = tuple[Change, ...]()
        for transaction in read_revisions(read_transactions, self.backup_revision, revision, self._tick):
            self.revision, changes = transaction.revision, transaction.changes
            for lease, granted_s in transaction.leases:
                if granted_s > SHORTEST_S:  # the follower logs the shortest time until it knows better
                    self.granted_s[lease & UINT64_MASK] = granted_s
            for position, change in enumerate(changes):
                self._apply_change(change, position)
            if self._recent_bytes > RECENT_BYTES_MAX:
                self._pack_recent_puts(keep_value)
        self._pack_recent_puts(keep_value)
        if changes:
            self.deleted = {
                change.key: pack_change(change, self.revision, position, keep_value(b""))
                for position, change in enumerate(changes)
                if change.is_deletion
            }

    def _apply_change(self, change: Change, position: int) -> None:
        key = change.key
        if replaced := self._recent.pop(key, None):
            before = replaced[0]
            self._recent_bytes -= len(before.value) + RECENT_PUT_BYTES
            create_revision, version = before.create_revision, before.version
        else:
            create_revision, version = self.live.pop_key(key) or (self.revision, 0)
        if change.version == version + 1 and change.create_revision == create_revision and key:
            self._recent[key] = change, self.revision, position
            self._recent_bytes += len(change.value) + RECENT_PUT_BYTES
        elif change.version or not version:  # else it deletes a key that exists
            raise self._explain_mismatch(change, create_revision, version)

    def _pack_recent_puts(self, keep_value: Callable[[bytes], int]) -> None:
        """Move the recent puts into `live`, in the order of their revisions."""
        for key, (change, revision, position) in self._recent.items():
            entry = pack_change(change, revision, position, keep_value(change.value))
            if self._hash_values:
                entry += sha256(change.value).digest()[:VALUE_HASH_BYTES]
            self.live.put_key(key, entry, change.create_revision, change.version)
        self._recent, self._recent_bytes = {}, 0

    def _add_records(self, leaf: list[Element]) -> None:
        live, deleted = self.live, self.deleted
        for name, record, offset in leaf:
            revision, position, is_tombstone = decode_record_name(name)
            if revision != self.revision:
                self.revision = revision
                deleted.clear()
            if not record and not is_tombstone:  # etcdutl writes this record when it bumps the revision
                deleted[b""] = ENTRY.pack(revision, position, 0, 0, 0, 0, offset)
                continue
            key, create_revision, mod_revision, version, lease, start, stop = decode_key_value(record)
            entry = ENTRY.pack(revision, position, create_revision, version, lease, len(record), offset)
            if is_tombstone and key and not version:
                live.pop_key(key)
                deleted[key] = entry
            elif not is_tombstone and key and version and create_revision <= mod_revision == revision:
                if self._hash_values:
                    entry += sha256(record[start:stop]).digest()[:VALUE_HASH_BYTES]
                live.put_key(key, entry, create_revision, version)
            else:
                raise Corrupt(f"the record of revision {revision} in the database does not fit its name")

    def _apply_compaction_marks(self) -> None:
        """Raise the revision to that of the last compaction, which may have removed the newest records."""
        meta = self.other_buckets[META_BUCKET]
        compacted = max((decode_record_name(meta[name])[0] for name in COMPACTION_KEYS if name in meta), default=0)
        if compacted > self.revision:
            self.revision = compacted
            self.deleted.clear()
        if not 0 < self.revision < REVISION_LIMIT:
            raise Corrupt(f"the database has the revision {self.revision}, which etcd cannot reach")

    def _explain_mismatch(self, change: Change, create_revision: int, version: int) -> Corrupt:
        """Say why a change cannot follow a record with this create revision and version."""
        if change.is_deletion:
            problem = "is deleted, but it does not exist"
        elif change.version != version + 1:
            problem = f"has version {change.version}, but it must have {version + 1}"
        elif change.create_revision != create_revision:
            problem = f"has the create revision {change.create_revision}, but it must have {create_revision}"
        else:
            problem = "is empty"
        return Corrupt(
            f"the change log does not fit the backup of revision {self.backup_revision}: at revision "
            f"{self.revision}, the key {format_key(change.key)} {problem}"
        )


def pack_change(change: Change, revision: int, position: int, offset: int = 0) -> bytes:
    """Pack the entry of a change of the log."""
    if not change.version:
        return ENTRY.pack(revision, position, 0, 0, 0, 0, offset)
    lease = change.lease & UINT64_MASK
    return ENTRY.pack(revision, position, change.create_revision, change.version, lease, len(change.value), offset)


def read_revisions(
    read_transactions: TransactionReader, after: int, last: int, tick: Heartbeat
) -> Iterator[Transaction]:
    """Yield every revision after `after` up to `last` exactly once, or raise Corrupt.

    A reader that ends at `last` is read to its end, so that it can run its own last checks.
    """
    if last == after:
        return
    expected = after + 1
    for count, transaction in enumerate(read_transactions()):
        revision = transaction.revision
        if not count % TICK_STEPS:
            tick(f"reading the change log: revision {revision} of {last}")
        if revision <= after and expected == after + 1:
            continue
        if revision > last:
            break
        if revision < expected:
            raise Corrupt(f"the change log has revision {revision} again after revision {expected - 1}")
        if transaction.bumped_from == expected - 1:
            expected = revision + 1
            continue
        if revision > expected or not transaction.changes:
            break
        yield transaction
        expected += 1
    if expected <= last:
        raise Corrupt(f"revision {expected} is missing in the change log, so revision {last} cannot be reached")


def format_key(key: bytes) -> str:
    """Format the name of a key for a message, on one line."""
    text = show_on_one_line(key[:SHOWN_KEY_BYTES].decode(errors="backslashreplace"))
    return f"{text}…" if len(key) > SHOWN_KEY_BYTES else text


# The live keys of a database, each with an entry, in little memory.
#
# A dictionary takes 330 bytes for a key of Kubernetes, which is too much for millions of them. Here the keys and
# their entries are compressed, and a key is found by its digest.

BLOCK_ROWS = 1024
DIGEST_BYTES, SHELF_BYTES = 14, 2  # the first bytes of a digest choose the shelf, and the others are in the slot
SLOT = struct.Struct(">12sQQQ")  # the rest of the digest, the create revision, the version, and the row

KeyRow = tuple[bytes, bytes]  # a key and its entry


class KeyRows:
    """Rows in the order in which they were added. They can only be read in that order."""

    def __init__(self) -> None:
        self._blocks: list[bytes] = []
        self._open: list[KeyRow] = []
        self._is_live = bytearray()

    def __len__(self) -> int:
        return self._is_live.count(1)

    def __iter__(self) -> Iterator[KeyRow]:
        for number, block in enumerate(self._blocks):
            if block:
                rows = marshal.loads(zlib.decompress(block))  # noqa: S302 - written by `add_row`
                yield from compress(rows, self._is_live[number * BLOCK_ROWS : (number + 1) * BLOCK_ROWS])
        yield from compress(self._open, self._is_live[len(self._blocks) * BLOCK_ROWS :])

    def add_row(self, row: KeyRow) -> int:
        """Return the number of the row."""
        self._open.append(row)
        self._is_live.append(1)
        if len(self._open) == BLOCK_ROWS:
            self._blocks.append(zlib.compress(marshal.dumps(self._open, 2), 1))
            self._open = []
        return len(self._is_live) - 1

    def remove_row(self, row: int) -> None:
        """Free a block with its last row, so that a long history of a few keys takes no memory."""
        self._is_live[row], block = 0, row // BLOCK_ROWS
        if block < len(self._blocks) and self._is_live.find(1, block * BLOCK_ROWS, (block + 1) * BLOCK_ROWS) < 0:
            self._blocks[block] = b""


class KeyTable:
    """`rows` has each key once, in the order of the last puts. It stays valid without the table."""

    def __init__(self) -> None:
        self.rows = KeyRows()
        self._shelves: defaultdict[bytes, bytearray] = defaultdict(bytearray)

    def __contains__(self, key: bytes) -> bool:
        shelf, digest = self._find_shelf(key)
        return digest in shelf

    def put_key(self, key: bytes, entry: bytes, create_revision: int, version: int) -> None:
        shelf, digest = self._find_shelf(key)
        if (at := shelf.find(digest)) >= 0:
            self._remove_slot(shelf, at)
        shelf += SLOT.pack(digest, create_revision, version, self.rows.add_row((key, entry)))

    def pop_key(self, key: bytes) -> tuple[int, int] | None:
        """Remove the key. Return its create revision and its version, if it was there."""
        shelf, digest = self._find_shelf(key)
        return self._remove_slot(shelf, at) if (at := shelf.find(digest)) >= 0 else None

    def _find_shelf(self, key: bytes) -> tuple[bytearray, bytes]:
        digest = blake2b(key, digest_size=DIGEST_BYTES).digest()
        return self._shelves[digest[:SHELF_BYTES]], digest[SHELF_BYTES:]

    def _remove_slot(self, shelf: bytearray, at: int) -> tuple[int, int]:
        _, create_revision, version, row = SLOT.unpack_from(shelf, at)
        del shelf[at : at + SLOT.size]
        self.rows.remove_row(row)
        return create_revision, version
