"""Examine a moment in the change log before it is folded: its size, lost keys, and the writes after it."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import islice

from quorate.backup.catalogue import Manifest
from quorate.continuous.changes import KeyTotals, Moment, Transaction
from quorate.continuous.heartbeats import is_heartbeat_key
from quorate.continuous.log_moments import ResolvedMoment
from quorate.text.control_characters import show_on_one_line
from quorate.text.times import format_utc_time

LOST_WRITES_MAX = 5
LATER_REVISIONS_MAX = 5000  # that are read in search of writes that are no heartbeats
KEY_LENGTH_MAX = 200
RECORD_OVERHEAD_BYTES = 64  # of a record in etcd's database, beside its key and value
PAUSE_S = 10.0  # deletions with a longer pause between them do not belong together


@dataclass(frozen=True, slots=True)
class MomentSurvey:
    """A moment, the backup that it is folded from, and what a person has to know before it is restored."""

    moment: Moment
    backup: Manifest
    size_bytes: int  # an estimate: the backup, and the keys that were created since
    lost_writes: tuple[str, ...] = ()  # the first writes after the moment, without their values
    notes: tuple[str, ...] = ()  # why the moment is not simply the one that was asked for
    suspicion: str = ""  # how many keys are gone, if they are more than `shrink_percent`
    revision_before_shrink: int = 0

    @property
    def origin(self) -> Manifest:
        """The backup's manifest as it would be if the backup had been taken at the moment. Gates judge that one."""
        update: dict[str, object] = {
            "revision": self.moment.revision,
            "size_bytes": self.size_bytes,
            "created_at": max(self.backup.created_at, datetime.fromtimestamp(self.moment.not_before, UTC)),
        }
        if self.suspicion:
            update |= {"outcome": "suspect", "findings": (self.suspicion,)}
        return self.backup.model_copy(update=update)


class KeyTally:
    """Follows the number of keys from a backup through the transactions after it."""

    def __init__(self, backup: Manifest, shrink_percent: int) -> None:
        self._backup, self._shrink_percent = backup, shrink_percent
        self._keys = self._most_keys = self._keys_before_shrink = backup.keys.get("", 0)
        self._deleted_at = 0.0
        self._new_sizes: dict[int, int] = {}  # by the hash of the key, which takes less memory than its name
        self.revision_before_shrink = backup.revision

    def add_transaction(self, transaction: Transaction) -> None:
        has_paused = transaction.not_after - self._deleted_at > PAUSE_S
        if (has_paused or self._keys >= self._keys_before_shrink) and not self.has_shrunk:
            self.revision_before_shrink, self._keys_before_shrink = transaction.revision - 1, self._keys
        for change in transaction.changes:
            if change.is_deletion:
                self._keys -= 1
                self._new_sizes.pop(hash(change.key), None)
                if not is_heartbeat_key(change.key):
                    self._deleted_at = transaction.not_after
            elif change.create_revision > self._backup.revision:
                self._keys += change.version == 1
                self._new_sizes[hash(change.key)] = len(change.key) + len(change.value) + RECORD_OVERHEAD_BYTES
        self._most_keys = max(self._most_keys, self._keys)

    @property
    def size_bytes(self) -> int:
        return self._backup.size_bytes + sum(self._new_sizes.values())

    @property
    def has_shrunk(self) -> bool:
        """True if too many keys are gone. False if the backup has not counted its keys."""
        if "" not in self._backup.keys or not self._most_keys:
            return False
        return is_shrink(self._keys, self._most_keys, self._shrink_percent)

    def describe_shrink(self) -> str:
        if not self.has_shrunk:
            return ""
        return (
            f"this moment has {self._keys} keys, and an earlier one had {self._most_keys}: "
            f"{100 - 100 * self._keys / self._most_keys:.0f} % are gone, {self._shrink_percent} % may be "
            f"(backup.shrink_percent); revision {self.revision_before_shrink} is the last one before the deletions"
        )


def is_shrink(keys: int, most_keys: int, shrink_percent: int) -> bool:
    return keys <= 0 or 100 * (most_keys - keys) > shrink_percent * most_keys


def may_have_shrunk(backup: Manifest, totals: KeyTotals, shrink_percent: int) -> bool:
    """Tell from the totals since a backup if too many keys can be gone, in whatever order they came and went."""
    most_keys = backup.keys.get("", 0) + totals.created
    return "" in backup.keys and is_shrink(most_keys - totals.deleted, most_keys, shrink_percent)


def survey_moment_by_totals(found: ResolvedMoment, totals: KeyTotals, later: Iterable[Transaction]) -> MomentSurvey:
    """Survey a moment that cannot have shrunk, from the totals since its backup."""
    average_bytes = totals.created_bytes // max(totals.created, 1) + RECORD_OVERHEAD_BYTES
    size_bytes = found.manifest.size_bytes + max(totals.created - totals.deleted, 0) * average_bytes
    return MomentSurvey(found.moment, found.manifest, size_bytes, list_lost_writes(later), found.notes)


def survey_moment(
    found: ResolvedMoment,
    *,
    earlier: Iterable[Transaction],
    later: Iterable[Transaction],
    shrink_percent: int,
) -> MomentSurvey:
    """Survey a moment. `earlier` leads from the backup to the moment, and `later` continues after it."""
    tally = KeyTally(found.manifest, shrink_percent)
    for transaction in earlier:
        tally.add_transaction(transaction)
    return MomentSurvey(
        moment=found.moment,
        backup=found.manifest,
        size_bytes=tally.size_bytes,
        lost_writes=list_lost_writes(later),
        notes=found.notes,
        suspicion=tally.describe_shrink(),
        revision_before_shrink=tally.revision_before_shrink,
    )


def list_lost_writes(later: Iterable[Transaction]) -> tuple[str, ...]:
    lines = (line for each in islice(later, LATER_REVISIONS_MAX) for line in describe_writes(each))
    return tuple(islice(lines, LOST_WRITES_MAX))


def describe_writes(transaction: Transaction) -> Iterator[str]:
    """Describe each change that is no heartbeat by its time, revision and key."""
    for change in transaction.changes:
        if not is_heartbeat_key(change.key):
            action = "delete" if change.is_deletion else "create" if change.version == 1 else "update"
            name = show_on_one_line(change.key[:KEY_LENGTH_MAX].decode(errors="backslashreplace"))
            cut = "…" if len(change.key) > KEY_LENGTH_MAX else ""
            yield f"{format_utc_time(transaction.not_after)}  revision {transaction.revision}  {action} {name}{cut}"
