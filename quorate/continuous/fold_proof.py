"""Compare the live records of two databases, so that a full backup can prove the change log before it."""

from dataclasses import dataclass
from heapq import nsmallest
from itertools import zip_longest

from quorate.continuous.fold_index import ENTRY, KeyIndex, format_key
from quorate.continuous.key_table import KeyRows

SHOWN_DIFFERENCES = 5
COMPARED_FIELDS = ("revision", "create revision", "version", "lease", "value")

ComparedFields = tuple[int, int, int, int, bytes]


@dataclass(frozen=True, slots=True)
class LiveRecords:
    """The live keys of a database at a revision, in the order of their last writes."""

    revision: int
    rows: KeyRows


def collect_live_records(index: KeyIndex) -> LiveRecords:
    """Collect the records of an index that was made with `hash_values`."""
    return LiveRecords(index.revision, index.live.rows)


def describe_differences(folded: LiveRecords, actual: LiveRecords) -> tuple[str, ...]:
    """Describe the first keys in which the log and a backup differ, by name and never with a value.

    The result is empty if the two are equal. History, compaction and the layout of the file make no difference.
    """
    if folded.revision != actual.revision:
        return (f"the change log ends at revision {folded.revision}, but the backup has revision {actual.revision}",)
    in_log, in_backup = _find_unequal_records(folded.rows, actual.rows)
    keys = in_log.keys() | in_backup.keys()
    lines = [
        f"{format_key(key)} {_explain_difference(in_log.get(key), in_backup.get(key))}"
        for key in nsmallest(SHOWN_DIFFERENCES, keys)
    ]
    if rest := len(keys) - len(lines):
        lines.append("1 more key differs" if rest == 1 else f"{rest:,} more keys differ")
    return tuple(lines)


def is_continuation(earlier: LiveRecords, later: LiveRecords) -> bool:
    """Tell whether writes after the earlier revision can have led to the later records.

    A key that was created up to that revision must have existed there, and has changed only if it is newer.
    """
    only_earlier, only_later = _find_unequal_records(earlier.rows, later.rows)
    for key, (revision, create_revision, version, _, _) in only_later.items():
        if create_revision <= earlier.revision:
            before = only_earlier.get(key)
            if not before or before[1] != create_revision or before[2] >= version or revision <= earlier.revision:
                return False
    return True


def _find_unequal_records(first: KeyRows, second: KeyRows) -> tuple[dict[bytes, ComparedFields], ...]:
    """Return the records that only one side has. Both have the same order, so only differences take memory."""
    sides: tuple[dict[bytes, ComparedFields], ...] = {}, {}
    for pair in zip_longest(first, second):
        for side, row in enumerate(pair):
            if row:
                key, fields = row[0], _unpack_compared_fields(row[1])
                if sides[1 - side].get(key) == fields:
                    del sides[1 - side][key]
                else:
                    sides[side][key] = fields
    return sides


def _explain_difference(folded: ComparedFields | None, actual: ComparedFields | None) -> str:
    if folded is None:
        return "is in the backup, but not in the change log"
    if actual is None:
        return "is in the change log, but not in the backup"
    for name, in_log, in_backup in zip(COMPARED_FIELDS, folded, actual, strict=True):
        if in_log != in_backup:
            if isinstance(in_log, bytes) or name == "lease":
                return f"has another {name} in the change log than in the backup"
            return f"has {name} {in_log} in the change log, but {in_backup!r} in the backup"
    return ""


def _unpack_compared_fields(entry: bytes) -> ComparedFields:
    revision, _, create_revision, version, lease, _, _ = ENTRY.unpack_from(entry)
    return revision, create_revision, version, lease, entry[ENTRY.size :]
