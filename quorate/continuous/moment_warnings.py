"""Collect from the writes before a moment what would go wrong after its restore.

The warnings only explain a moment. So if the deletions cannot be worked out, a warning says that, and nothing fails.
"""

from collections.abc import Container, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from quorate.continuous.backup_triggers import ENVELOPE_HEAD_BYTES
from quorate.continuous.burst_collector import BurstCollector
from quorate.continuous.burst_text import describe_burst
from quorate.continuous.changes import Transaction
from quorate.continuous.lease_times import SHORTEST_S
from quorate.continuous.object_keys import parse_object_key
from quorate.etcd.heartbeats import is_heartbeat_key
from quorate.kubernetes.encryption import StorageKey, is_encrypted, parse_envelope
from quorate.text.control_characters import show_on_one_line
from quorate.text.quantities import format_count
from quorate.text.times import format_utc_time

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
