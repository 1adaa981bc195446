"""Records with their values, and the guarded transactions that write them. Neither may travel in a payload."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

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
