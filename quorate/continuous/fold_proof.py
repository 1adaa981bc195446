"""Compare the live records of two databases, so that a full backup can prove the change log before it."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from hashlib import sha256
from heapq import nsmallest

from quorate.continuous.fold_index import ENTRY, KeyIndex, format_key

SHOWN_DIFFERENCES = 5
COMPARED_FIELDS = ("revision", "create revision", "version", "lease", "value")


@dataclass(frozen=True, slots=True)
class LiveRecords:
    """The live keys of a database at a revision.

    The digest covers each key with its value, both revisions, version and lease. It does not depend on history,
    compaction or the layout of the file.
    """

    revision: int
    digest: str
    entries: Mapping[bytes, bytes] = field(repr=False, compare=False)

    @property
    def count(self) -> int:
        return len(self.entries)


def collect_live_records(index: KeyIndex) -> LiveRecords:
    """Collect the records of an index that was made with `hash_values`."""
    digest = sha256()
    for key in sorted(index.live):
        digest.update(b"%d %b %d %d %d %d %b" % (len(key), key, *_unpack_compared_fields(index.live[key])))
    return LiveRecords(index.revision, digest.hexdigest(), index.live)


def describe_differences(folded: LiveRecords, actual: LiveRecords) -> tuple[str, ...]:
    """Describe the first keys in which the log and a backup differ, by name and never with a value.

    The result is empty if the two are equal.
    """
    if folded.revision != actual.revision:
        return (f"the change log ends at revision {folded.revision}, but the backup has revision {actual.revision}",)
    if folded.digest == actual.digest:
        return ()
    keys = [key for key in folded.entries if key not in actual.entries]
    keys += (key for key, entry in actual.entries.items() if _explain_difference(folded.entries.get(key), entry))
    lines = [
        f"{format_key(key)} {_explain_difference(folded.entries.get(key), actual.entries.get(key))}"
        for key in nsmallest(SHOWN_DIFFERENCES, keys)
    ]
    if rest := len(keys) - len(lines):
        lines.append("1 more key differs" if rest == 1 else f"{rest:,} more keys differ")
    return tuple(lines)


def _explain_difference(folded: bytes | None, actual: bytes | None) -> str:
    if folded is None:
        return "is in the backup, but not in the change log"
    if actual is None:
        return "is in the change log, but not in the backup"
    fields = zip(COMPARED_FIELDS, _unpack_compared_fields(folded), _unpack_compared_fields(actual), strict=True)
    for name, in_log, in_backup in fields:
        if in_log != in_backup:
            if isinstance(in_log, bytes) or name == "lease":
                return f"has another {name} in the change log than in the backup"
            return f"has {name} {in_log} in the change log, but {in_backup!r} in the backup"
    return ""


def _unpack_compared_fields(entry: bytes) -> tuple[int, int, int, int, bytes]:
    revision, _, create_revision, version, lease, _, _ = ENTRY.unpack_from(entry)
    return revision, create_revision, version, lease, entry[ENTRY.size :]
