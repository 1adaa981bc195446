"""Group the changes of a log into bursts: what was written or deleted in one place without a pause."""

import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum

from quorate.advice import NO_ADVICE, Advice, advise
from quorate.continuous.changes import Change, Transaction
from quorate.continuous.heartbeats import is_heartbeat_key
from quorate.continuous.object_keys import ObjectKey, decode_key, parse_object_key, read_deletion_time
from quorate.database.content_digest import OTHER_PREFIXES, get_key_prefix
from quorate.etcd.own_keys import OWN_PREFIX
from quorate.kubernetes.storage_names import DERIVED_KINDS, rank_kind

PAUSE_S = 10.0  # a longer pause ends a burst
BULK_KEYS = 10  # a revision that deletes so many keys is a burst of its own: Kubernetes deletes one key at a time
NAMES_MAX = 5
GROUPS_MAX = 1000  # the keys of further prefixes are counted together
PLAIN_NAME = re.compile(r"\w[\w.:@/-]*", re.ASCII)  # it can neither add a line to a command nor pass for a flag
DERIVED_RESOURCES = frozenset({*DERIVED_KINDS, "endpoints"})


class BurstAction(StrEnum):
    WRITTEN = "written"
    DELETED = "deleted"
    NAMESPACE_DELETED = "namespace-deleted"


@dataclass(frozen=True, slots=True)
class BurstPlace:
    """The part that all changes of a burst share. Keys that are not Kubernetes' have a prefix, which may be ""."""

    action: BurstAction
    namespace: str = ""
    prefix: str | None = None
    is_derived: bool = False  # controllers create these objects again, so their deletion is routine
    is_bulk: bool = False


@dataclass(slots=True)
class Burst:
    """Changes that belong together. `counts` has the number of different keys by resource, or by prefix."""

    place: BurstPlace
    first_revision: int
    last_revision: int
    not_before: float  # the first change came between this time and `began_at`
    began_at: float
    ended_at: float
    counts: Counter[str] = field(default_factory=Counter)
    names: list[str] = field(default_factory=list)  # of the first keys
    is_finished: bool = True  # False while a namespace is terminating
    has_moment_before: bool = True  # False if `revision_before` cannot be restored
    seen_keys: set[bytes] = field(default_factory=set, repr=False)  # emptied when the burst ends

    @property
    def total(self) -> int:
        return self.counts.total()

    @property
    def revision_before(self) -> int:
        return self.first_revision - 1

    def list_counts(self) -> list[tuple[str, int]]:
        """List the counts, beginning with what people miss most."""
        return sorted(self.counts.items(), key=lambda each: (rank_kind(each[0]), -each[1], each[0]))

    def extend_to(self, transaction: Transaction) -> None:
        self.last_revision, self.ended_at = transaction.revision, transaction.not_after

    def count_key(self, key: bytes, object_key: ObjectKey | None) -> None:
        if key in self.seen_keys:
            return
        self.seen_keys.add(key)
        group = object_key.resource if object_key else get_key_prefix(decode_key(key))
        self.counts[group if group in self.counts or len(self.counts) < GROUPS_MAX else OTHER_PREFIXES] += 1
        if len(self.names) < NAMES_MAX:
            self.names.append(f"{object_key.resource}/{object_key.name}" if object_key else decode_key(key))

    def advise_undoing(self, cluster: str, *, is_last: bool = False) -> Advice:
        """Advise how to get back what was deleted. Nothing is advised for writes and for derived objects.

        Nothing is advised either if the revision before the burst is no moment.
        If the burst is the last deletion of its namespace, `undelete` finds the revision by itself.
        """
        place, moment = self.place, ("--revision", str(self.revision_before))
        if place.action is BurstAction.WRITTEN or place.is_derived:
            return NO_ADVICE
        if not self.has_moment_before:
            return NO_ADVICE
        restore = advise("restore", cluster, *moment, comment="this also takes back every later write")
        if place.prefix is not None or not PLAIN_NAME.fullmatch(place.namespace or cluster):
            return restore
        if place.action is BurstAction.NAMESPACE_DELETED:
            return advise("undelete", cluster, "--namespace", place.namespace, *(() if is_last else moment))
        is_named = self.total == len(self.names) and all(map(PLAIN_NAME.fullmatch, self.names))
        names = self.names if is_named else []
        if place.namespace:
            return advise("undelete", cluster, "--namespace", place.namespace, *names, *moment)
        return advise("undelete", cluster, "--cluster-scoped", *names, *moment) if names else restore


@dataclass(slots=True)
class BurstCollector:
    """Sorts changes into bursts. With a `namespace`, it skips all changes outside of it."""

    namespace: str = ""
    bursts: list[Burst] = field(default_factory=list)
    open_bursts: dict[BurstPlace, Burst] = field(default_factory=dict)
    terminating_keys: set[bytes] = field(default_factory=set)  # their deletion is in a burst already

    def add_transaction(self, transaction: Transaction) -> None:
        self._end_paused_bursts(transaction)
        changes = [
            each
            for each in transaction.changes
            if not (is_heartbeat_key(each.key) or each.key.startswith(OWN_PREFIX.encode()))
        ]
        is_bulk = sum(each.is_deletion for each in changes) >= BULK_KEYS
        for change in changes:
            key = parse_object_key(change.key)
            if self.namespace and (key is None or key.scope != self.namespace):
                continue
            if is_bulk and change.is_deletion:
                self._extend_burst(BurstPlace(BurstAction.DELETED, prefix="", is_bulk=True), transaction).count_key(
                    change.key, key
                )
            elif key:
                self._add_object_change(change, key, transaction)
            else:
                action = BurstAction.DELETED if change.is_deletion else BurstAction.WRITTEN
                place = BurstPlace(action, prefix=get_top_prefix(decode_key(change.key)))
                self._extend_burst(place, transaction).count_key(change.key, None)

    def _add_object_change(self, change: Change, key: ObjectKey, transaction: Transaction) -> None:
        is_deleting = change.is_deletion or read_deletion_time(change.value) is not None
        was_terminating = change.key in self.terminating_keys and change.version != 1
        if is_deleting and not change.is_deletion:
            self.terminating_keys.add(change.key)
        else:
            self.terminating_keys.discard(change.key)
        whole = BurstPlace(BurstAction.NAMESPACE_DELETED, key.scope)
        if key.is_namespace and not is_deleting:
            self.open_bursts.pop(whole, None)
        if whole in self.open_bursts or (key.is_namespace and is_deleting):
            burst = self._extend_burst(whole, transaction)
            burst.is_finished = key.is_namespace and change.is_deletion
            if burst.is_finished:
                self._end_burst(whole)
            elif is_deleting and not key.is_namespace:
                burst.count_key(change.key, key)
        elif not is_deleting:
            self._extend_burst(BurstPlace(BurstAction.WRITTEN, key.scope), transaction).count_key(change.key, key)
        elif not was_terminating:
            place = BurstPlace(BurstAction.DELETED, key.scope, is_derived=key.resource in DERIVED_RESOURCES)
            self._extend_burst(place, transaction).count_key(change.key, key)

    def _extend_burst(self, place: BurstPlace, transaction: Transaction) -> Burst:
        if (burst := self.open_bursts.get(place)) is None:
            revision, at = transaction.revision, transaction.not_after
            burst = self.open_bursts[place] = Burst(place, revision, revision, transaction.not_before, at, at)
            self.bursts.append(burst)
        burst.extend_to(transaction)
        return burst

    def _end_paused_bursts(self, transaction: Transaction) -> None:
        """End the bursts that a pause or a gap has ended. That of a namespace lasts until the namespace is gone."""
        for place, burst in tuple(self.open_bursts.items()):
            if burst.is_finished and abs(transaction.not_after - burst.ended_at) > PAUSE_S:
                self._end_burst(place)

    def _end_burst(self, place: BurstPlace) -> None:
        self.open_bursts.pop(place).seen_keys.clear()


def get_top_prefix(key: str) -> str:
    """Return the first directory of a key with its slash, such as `/app/`; "" if it has none."""
    return key[: key.find("/", 1) + 1]


def list_bursts(transactions: Iterable[Transaction], namespace: str = "") -> list[Burst]:
    """List the bursts of one chain, in the order of their first revisions."""
    collector = BurstCollector(namespace)
    for transaction in transactions:
        collector.add_transaction(transaction)
    return collector.bursts
