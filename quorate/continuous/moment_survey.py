"""Examine a moment in the change log before it is folded: its size, lost keys, and the writes after it.

The keys at the moment are compared with their highest number since the backup, because keys that were created and
deleted between two backups are a loss too. The loss is largest if all creations came before all deletions. If even
that is within `shrink_percent`, the totals in the segments' headers are enough, and the log need not be read.
"""

from collections.abc import Container, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import islice

from quorate.backup.catalogue import Manifest
from quorate.common.control_characters import show_on_one_line
from quorate.common.quantities import format_count
from quorate.common.times import format_utc_time
from quorate.continuous.burst_collector import BurstCollector
from quorate.continuous.bursts import describe_burst
from quorate.continuous.changes import Change, KeyTotals, Moment, Transaction, has_only_heartbeats
from quorate.continuous.follower_rules import ENVELOPE_HEAD_BYTES
from quorate.continuous.leases import SHORTEST_S
from quorate.continuous.log_moments import ResolvedMoment
from quorate.continuous.log_records import get_chain_cluster_id
from quorate.continuous.object_keys import parse_object_key
from quorate.etcd.routine_keys import is_heartbeat_key
from quorate.kubernetes.encryption import StorageKey, is_encrypted, parse_envelope
from quorate.kubernetes.stored_objects import decode_stored_object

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
    warnings: tuple[str, ...] = ()  # deletions that the moment contains, or that go on after its restore
    first_lost_between: tuple[float, float] | None = None  # the times of the first of `lost_writes`
    storage_keys: frozenset[StorageKey] = frozenset()  # those that encrypt the writes after the backup

    @property
    def origin(self) -> Manifest:
        """The backup's manifest as it would be if the backup had been taken at the moment. Gates judge that one."""
        update: dict[str, object] = {
            "revision": self.moment.revision,
            "size_bytes": self.size_bytes,
            "created_at": max(self.backup.created_at, datetime.fromtimestamp(self.moment.not_before, UTC)),
        }
        if self.moment.chain:  # after a restore, the chain has another id than the backup
            update["cluster_id"] = get_chain_cluster_id(self.moment.chain)
        if self.suspicion:
            update |= {"outcome": "suspect", "findings": (self.suspicion,)}
        return self.backup.model_copy(update=update)


class KeyTally:
    """Follows the number of keys from a backup through the transactions after it, heartbeats aside."""

    def __init__(self, backup: Manifest, shrink_percent: int) -> None:
        self._backup, self._shrink_percent = backup, shrink_percent
        self._keys = self._most_keys = self._keys_before_shrink = count_lasting_keys(backup)
        self._deleted_at = 0.0
        self._new_sizes: dict[int, int] = {}  # by the hash of the key, which takes less memory than its name
        self.revision_before_shrink = backup.revision

    def add_transaction(self, transaction: Transaction) -> None:
        if transaction.bumped_from:  # a person has restored this state, however small it is
            self._most_keys = self._keys_before_shrink = self._keys
            return
        has_paused = transaction.not_after - self._deleted_at > PAUSE_S
        if (has_paused or self._keys >= self._keys_before_shrink) and not self.has_shrunk:
            self.revision_before_shrink, self._keys_before_shrink = transaction.revision - 1, self._keys
        for change in transaction.changes:
            is_lasting = not is_heartbeat_key(change.key)
            if change.is_deletion:
                self._keys -= is_lasting
                self._new_sizes.pop(hash(change.key), None)
                if is_lasting:
                    self._deleted_at = transaction.not_after
            elif change.create_revision > self._backup.revision:
                self._keys += is_lasting and change.version == 1
                self._new_sizes[hash(change.key)] = len(change.key) + len(change.value) + RECORD_OVERHEAD_BYTES
        self._most_keys = max(self._most_keys, self._keys)

    def go_back_to_mark(self, collector: BurstCollector) -> None:
        """Go back before the put with which the deletions began. Otherwise Kubernetes would take them up again."""
        first_deletion = self.revision_before_shrink + 1
        for burst in collector.bursts:
            if burst.is_deletion and burst.targets and burst.first_revision <= first_deletion <= burst.last_revision:
                self.revision_before_shrink = min(self.revision_before_shrink, burst.revision_before)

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


def count_lasting_keys(backup: Manifest) -> int:
    return backup.keys.get("", 0) - (backup.heartbeats or 0)


def is_shrink(keys: int, most_keys: int, shrink_percent: int) -> bool:
    return keys <= 0 or 100 * (most_keys - keys) > shrink_percent * most_keys


def may_have_shrunk(backup: Manifest, totals: KeyTotals, shrink_percent: int) -> bool:
    """Tell from the totals since a backup if too many keys can be gone, in whatever order they came and went."""
    most_keys = count_lasting_keys(backup) + totals.created
    return "" in backup.keys and is_shrink(most_keys - totals.deleted, most_keys, shrink_percent)


def survey_moment_by_totals(
    found: ResolvedMoment, totals: KeyTotals, *, last: Iterable[Transaction], later: Iterable[Transaction]
) -> MomentSurvey:
    """Survey a moment that cannot have shrunk, from the totals since its backup and its `last` transactions."""
    average_bytes = totals.created_bytes // max(totals.created, 1) + RECORD_OVERHEAD_BYTES
    size_bytes = found.manifest.size_bytes + max(totals.created - totals.deleted, 0) * average_bytes
    collected, (lost_writes, first_lost) = MomentWarnings(), list_lost_writes(later)
    for transaction in last:
        collected.add_transaction(transaction)
    warnings = list(collected.list_warnings())
    if totals.deleted >= LARGE_DELETION_KEYS:
        warnings.append(
            f"{totals.deleted} keys were deleted between the backup and this moment; "
            f"`quorate changes {found.manifest.cluster}` lists the deletions"
        )
    return MomentSurvey(
        found.moment,
        found.manifest,
        size_bytes,
        lost_writes,
        found.notes,
        warnings=tuple(warnings),
        storage_keys=frozenset(collected.storage_keys),
        first_lost_between=first_lost,
    )


def survey_moment(
    found: ResolvedMoment,
    *,
    earlier: Iterable[Transaction],
    later: Iterable[Transaction],
    shrink_percent: int,
    before_backup: Iterable[Transaction] = (),
) -> MomentSurvey:
    """Survey a moment. `earlier` leads from the backup to the moment, and `later` continues after it."""
    tally, collected = KeyTally(found.manifest, shrink_percent), MomentWarnings()
    collected.add_unfinished_deletions(before_backup)
    for transaction in earlier:
        tally.add_transaction(transaction)
        collected.add_transaction(transaction)
    tally.go_back_to_mark(collected.collector)
    lost_writes, first_lost = list_lost_writes(later)
    return MomentSurvey(
        moment=found.moment,
        backup=found.manifest,
        size_bytes=tally.size_bytes,
        lost_writes=lost_writes,
        first_lost_between=first_lost,
        warnings=tuple(collected.list_warnings()),
        storage_keys=frozenset(collected.storage_keys),
        notes=found.notes,
        suspicion=tally.describe_shrink(),
        revision_before_shrink=tally.revision_before_shrink,
    )


def list_lost_writes(later: Iterable[Transaction]) -> tuple[tuple[str, ...], tuple[float, float] | None]:
    """Describe the first lost writes, and return the times between which the very first was made."""
    writes = (each for each in islice(later, LATER_REVISIONS_MAX) if not has_only_heartbeats(each.changes))
    first = list(islice(writes, LOST_WRITES_MAX))
    lines = tuple(islice((line for each in first for line in describe_writes(each)), LOST_WRITES_MAX))
    return lines, (first[0].not_before, first[0].not_after) if first else None


def name_action(change: Change) -> str:
    if change.version < 2:
        return "delete" if change.is_deletion else "create"
    stored = decode_stored_object(change.value) if parse_object_key(change.key) else None
    return "terminate" if stored and stored["metadata"].get("deletionTimestamp") else "update"


def describe_writes(transaction: Transaction) -> Iterator[str]:
    """Describe each change that is no heartbeat by its time, revision and key."""
    for change in transaction.changes:
        if not is_heartbeat_key(change.key):
            action = name_action(change)
            name = show_on_one_line(change.key[:KEY_LENGTH_MAX].decode(errors="backslashreplace"))
            cut = "…" if len(change.key) > KEY_LENGTH_MAX else ""
            yield f"{format_utc_time(transaction.not_after)}  revision {transaction.revision}  {action} {name}{cut}"


# Collect from the writes before a moment what would go wrong after its restore.
# The warnings only explain a moment. So if the deletions cannot be worked out, a warning says that, and nothing
# fails.

LARGE_DELETION_KEYS, DELETIONS_SHOWN = 20, 3
RULE_ERRORS = (ArithmeticError, AssertionError, AttributeError, LookupError, RecursionError, TypeError, ValueError)
CONTAINER_RESOURCES = frozenset({"namespaces", "customresourcedefinitions"})


@dataclass(slots=True)
class MomentWarnings:
    collector: BurstCollector = field(default_factory=BurstCollector)
    storage_keys: set[StorageKey] = field(default_factory=set)
    lease_by_key: dict[bytes, int] = field(default_factory=dict)
    granted_s: dict[int, int] = field(default_factory=dict)
    returned_keys: set[bytes] = field(default_factory=set)  # they were deleted, and exist again
    defect: str = ""  # the error that has ended the search for deletions

    def add_unfinished_deletions(self, before_backup: Iterable[Transaction]) -> None:
        earlier = BurstCollector()
        for transaction in before_backup:
            self._collect(earlier, transaction)
        for burst in earlier.terminating.values():  # it may have begun sooner, and before every backup
            burst.is_exact = False
        self.collector.terminating |= earlier.terminating

    def add_transaction(self, transaction: Transaction) -> None:
        for change in transaction.changes:
            if change.is_deletion:
                self.returned_keys.discard(change.key)
            elif change.key in self.collector.deleted:
                self.returned_keys.add(change.key)
        self._collect(self.collector, transaction)
        self.granted_s.update(transaction.leases)
        for change in transaction.changes:
            if change.lease and not is_heartbeat_key(change.key):
                self.lease_by_key[change.key] = change.lease
            else:
                self.lease_by_key.pop(change.key, None)
            if is_encrypted(change.value):
                envelope = parse_envelope(change.value[:ENVELOPE_HEAD_BYTES])
                self.storage_keys.add(StorageKey(envelope.provider, envelope.name))

    def list_warnings(self) -> Iterator[str]:
        with self._note_defect():
            yield from describe_deletions(self.collector, self.returned_keys)
        if self.defect:
            yield (
                "it is unknown whether this moment contains a large or an unfinished deletion, because Quorate has "
                f"failed to examine its writes ({self.defect})"
            )
        if count := sum(self.granted_s.get(each) == SHORTEST_S for each in self.lease_by_key.values()):
            yield (
                f"the lease of {format_count(count, 'key')} has {SHORTEST_S} s, as the change log notes for an "
                "unknown time; such a key may expire seconds after the restore"
            )

    def _collect(self, collector: BurstCollector, transaction: Transaction) -> None:
        if not self.defect:
            with self._note_defect():
                collector.add_transaction(transaction)

    @contextmanager
    def _note_defect(self) -> Iterator[None]:
        try:
            yield
        except RULE_ERRORS as error:
            self.defect = type(error).__name__  # its message may quote a value


def describe_deletions(collector: BurstCollector, returned_keys: Container[bytes]) -> Iterator[str]:
    """Name what is terminating with all that it contains, and the largest deletions."""
    for key, burst in collector.terminating.items():
        if (name := parse_object_key(key)) and name.resource in CONTAINER_RESOURCES:
            yield (
                f"{show_on_one_line(str(name))} is terminating at this moment, so Kubernetes deletes it again with "
                "all its objects; "
            ) + (
                f"`--revision {burst.revision_before}` is before that" if burst.is_exact else "choose an earlier one"
            )
    large = [each for each in collector.bursts if each.is_deletion and len(each.targets) >= LARGE_DELETION_KEYS]
    for burst in sorted(large, key=lambda each: -each.total)[:DELETIONS_SHOWN]:
        count = sum(key in returned_keys for key in burst.targets)
        yield (
            f"this moment contains a large deletion of {format_utc_time(burst.began_at)} "
            f"({show_on_one_line(describe_burst(burst))}); `--revision {burst.revision_before}` is before it"
        ) + (f", but {count} of its {len(burst.targets)} keys exist again at this moment" if count else "")
