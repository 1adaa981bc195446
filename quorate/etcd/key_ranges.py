"""Read keys in ranges that cost a member little, and write records in guarded transactions."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile

# Divide the reading of many keys into ranges that cost a member little.
# etcd counts all keys of a range, whatever the limit is, and writes wait for that (server/storage/mvcc/index.go). If
# each page were asked for up to the end of all keys, the work would grow with the square of their number.

RANGE_END_ALL = b"\0"  # as the end of a range: every key from its start on
UNDIVIDED_PAGES = 4  # a rest of so many pages is not worth further round trips


def get_range_end(prefix: bytes) -> bytes:
    """Return the first key after all keys with the prefix."""
    for at in reversed(range(len(prefix))):
        if prefix[at] < 0xFF:
            return prefix[:at] + bytes((prefix[at] + 1,))
    return RANGE_END_ALL


@dataclass(slots=True)
class KeyRanges:
    """The ranges of a listing that are left. The next one is from `start` to the last of `ends`.

    A long rest is divided at the ends of the prefixes at which earlier pages have branched. So a key is counted once
    for each branch before it, and not once for each page.
    """

    start: bytes
    ends: list[bytes]
    last_key: bytes = b""
    branch_lengths: set[int] = field(default_factory=set)  # of the prefixes that `last_key` shares with earlier keys

    def note_page(self, keys: Sequence[bytes], *, rest: int) -> None:
        """Go on after a page. `rest` is the number of further keys in its range."""
        if keys:
            shared = len(find_common_prefix((self.last_key or keys[0], keys[-1]), b""))
            self.last_key = keys[-1]
            self.branch_lengths = {shared, *(each for each in self.branch_lengths if each < shared)}
        self.start = self.last_key + b"\0" if rest else self.ends.pop()
        if rest > UNDIVIDED_PAGES * len(keys):
            for end in (get_range_end(self.last_key[:length]) for length in sorted(self.branch_lengths)):
                if self.start < end and (end < self.ends[-1] or self.ends[-1] == RANGE_END_ALL):
                    self.ends.append(end)


def select_neighbours(keys: Sequence[bytes]) -> list[bytes]:
    """Select the first of the sorted keys as far as they are in one directory, so that their range spans no other."""
    directory = keys[0].rpartition(b"/")[0]
    return list(takewhile(lambda key: key.rpartition(b"/")[0] == directory, keys))


def find_common_prefix[Key: (str, bytes)](keys: Collection[Key], without_keys: Key) -> Key:
    first, last = min(keys, default=without_keys), max(keys, default=without_keys)
    return first[: next((at for at in range(len(first)) if first[at] != last[at]), len(first))]


# Records with their values, and the guarded transactions that write them. Neither may travel in a payload.

# By default, etcd takes 128 comparisons and 1.5 MiB in a transaction. A record may need three comparisons: of its own
# key, of its namespace and of its definition.
COMPARISONS_MAX, BATCH_BYTES = 128, 1 << 20
BATCH_KEYS = COMPARISONS_MAX // 3
ABSENT = 0  # the revision of a key that does not exist


@dataclass(frozen=True, slots=True)
class StoredRecord:
    value: bytes = field(repr=False)
    revision: int = 0  # of its last write
    create_revision: int = 0
    lease: int = 0


@dataclass(frozen=True, slots=True)
class GuardedWrite:
    """A transaction that takes place only if each key in `guards` was last written at that revision."""

    guards: Mapping[bytes, int]
    puts: Mapping[bytes, StoredRecord] = field(default_factory=dict)
    deletes: tuple[bytes, ...] = ()

    def list_words(self) -> Iterator[str]:
        """Describe the transaction by its keys, for the audit trail."""
        for verb, keys in (("put", self.puts), ("delete", self.deletes)):
            yield from (verb, *(key.decode(errors="backslashreplace") for key in keys)) if keys else ()


def split_into_batches(
    records: Mapping[bytes, StoredRecord], other_guards: int = COMPARISONS_MAX
) -> Iterator[dict[bytes, StoredRecord]]:
    """Split the records into parts that fit into one transaction each. Their order stays.

    `other_guards` is the number of further keys that all these transactions compare together, if that is known.
    """
    batch, batch_bytes, keys_max = dict[bytes, StoredRecord](), 0, max(BATCH_KEYS, COMPARISONS_MAX - other_guards)
    for key, record in records.items():
        size_bytes = 2 * len(key) + len(record.value)
        if batch and (len(batch) == keys_max or batch_bytes + size_bytes > BATCH_BYTES):
            yield batch
            batch, batch_bytes = {}, 0
        batch[key] = record
        batch_bytes += size_bytes
    if batch:
        yield batch
