"""Sort the changes of a log into bursts.

Kubernetes deletes in two steps. A put marks the object as terminating, and its key is deleted when the controllers
have removed what belongs to it. So a deletion begins with that put. The log has no value of a deleted key, so what
followed from a deletion is told by place and time. An undelete then also follows the owners in the former records.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import datetime

from quorate.continuous.authors import AUTOMATIC_OBJECTS, AuthorKind, RecordChange, find_author, is_derived
from quorate.continuous.bursts import BURST_GAP_S, Burst, BurstAction, BurstPlace
from quorate.continuous.changes import Change, Transaction
from quorate.continuous.object_keys import ObjectKey, decode_key, parse_object_key
from quorate.continuous.versions import RecordTracker, Version, VersionAction, find_version
from quorate.etcd.routine_keys import OWN_PREFIX, UNDO_KEY, is_heartbeat_key
from quorate.kubernetes.admission_fence import BINDING_KEY, POLICY_KEY
from quorate.kubernetes.kinds import KubeObject, get_labels
from quorate.kubernetes.stored_objects import decode_stored_object

EMPTIED_S = 30.0  # a deletion that ends so shortly before that of its namespace is a part of it
CASCADE_S = 2.0  # Helm and the garbage collector go on within this time
SLOW_DELETION_S = 600.0  # the longest pause in an uninstall, or in the deletion of an encrypted namespace
MARK_LATE_S = 60.0  # a put that follows its deletionTimestamp by more is not the put that has set it
REPLACED_CLAIM_S = 86400.0  # after this time, a claim that has replaced another one has the data that counts
BULK_KEYS = 10  # a revision that deletes so many keys is a burst of its own: Kubernetes deletes one key at a time
FENCE_KEYS = frozenset({BINDING_KEY, POLICY_KEY})
# Objects without a namespace that Kubernetes deletes after another object.
FOLLOWING_RESOURCES = frozenset({"apiservices", "ipaddresses", "persistentvolumes", "volumeattachments"})
# Objects without a namespace that come and go by themselves.
TRANSIENT_RESOURCES = frozenset({"certificatesigningrequests", "csinodes", "nodes"})


@dataclass(frozen=True, slots=True)
class FirstWrite:
    """A put with which a deletion may have begun, if one follows within `valid_s`."""

    key: bytes
    transaction: Transaction
    valid_s: float


@dataclass(slots=True)
class BurstCollector:
    """Takes the transactions of one chain in their order."""

    bursts: list[Burst] = field(default_factory=list)
    latest: dict[BurstPlace, Burst] = field(default_factory=dict)  # the last burst that has reached each place
    records: RecordTracker = field(default_factory=RecordTracker)
    deleted: dict[bytes, Burst] = field(default_factory=dict)  # the last deletion of each key
    terminating: dict[bytes, Burst] = field(default_factory=dict)
    created_at: dict[bytes, int] = field(default_factory=dict)  # by key, a revision
    written_at: dict[bytes, int] = field(default_factory=dict)  # the revision of the last write to or into each key
    has_owner: dict[bytes, bool] = field(default_factory=dict)
    replaced_claims: dict[bytes, Burst] = field(default_factory=dict)  # the deletion before a claim's creation
    leased: set[bytes] = field(default_factory=set)
    target_times: dict[Burst, float] = field(default_factory=dict)  # when each burst last got a target
    helm_writes: dict[str, FirstWrite] = field(default_factory=dict)  # by namespace
    namespace_writes: dict[str, FirstWrite] = field(default_factory=dict)  # of encrypted namespaces
    uninstalls: dict[bytes, Burst] = field(default_factory=dict)  # by the key of a release, until Helm has finished
    with_cluster_owner: set[Burst] = field(default_factory=set)  # they have a custom resource without a namespace
    last_target_revision: int = 0  # of any burst
    last_deletion: Burst | None = None  # of objects
    transaction: Transaction = field(default_factory=lambda: Transaction(0, (), 0.0, 0.0))

    def add_transaction(self, transaction: Transaction) -> None:
        self.transaction = transaction
        changes = [
            each
            for each in transaction.changes
            if not (is_heartbeat_key(each.key) or each.key.startswith(OWN_PREFIX.encode()) or each.key in FENCE_KEYS)
        ]
        if any(each.key == UNDO_KEY for each in transaction.changes):
            self._forget_recreation(each.key for each in changes)
            return
        is_bulk = sum(each.is_deletion for each in changes) >= BULK_KEYS
        for change in changes:
            key = parse_object_key(change.key)
            if change.version == 1:
                self.created_at[change.key] = transaction.revision
                if unfinished := self.terminating.pop(change.key, None):  # its removal was in a gap
                    unfinished.is_finished = True
                if deletion := self.deleted.get(change.key):
                    deletion.recreated.add(change.key)
            if key and not (is_bulk and change.is_deletion):
                self._add_object_change(change, key)
            elif change.is_deletion:
                self._add_key_deletion(change.key, is_bulk=is_bulk).namespaces.update([key.scope] if key else ())
            else:
                self.written_at[change.key] = transaction.revision
                (self.leased.add if change.lease else self.leased.discard)(change.key)
                place = BurstPlace(BurstAction.WRITTEN, prefix=get_top_prefix(decode_key(change.key)))
                version = find_version(RecordChange(change, transaction))
                self._add_write(place, change.key, version, is_edit=change.version > 1 and not change.lease)

    def _forget_recreation(self, keys: Iterable[bytes]) -> None:
        """Count the keys as missing since their former deletion, because their undelete was undone."""
        for key in keys:
            if deletion := self.deleted.get(key):
                deletion.recreated.discard(key)

    def _add_key_deletion(self, key: bytes, *, is_bulk: bool) -> Burst:
        prefix, is_leased = "" if is_bulk else get_top_prefix(decode_key(key)), key in self.leased
        place = BurstPlace(BurstAction.DELETED, prefix=prefix, is_derived=is_leased and not is_bulk, is_bulk=is_bulk)
        burst = self._find_open_burst(place)
        if burst and is_bulk and burst.first_revision < self.transaction.revision:
            burst = None
        if burst is None or (self._is_newer_than(key, burst) and not is_leased):
            burst = self._begin_burst(place)
        self._add_deleted_key(burst, key, is_target=not place.is_derived)
        burst.leased.update([key] if is_leased else ())
        return burst

    def _add_object_change(self, change: Change, key: ObjectKey) -> None:
        stored = None if change.is_deletion else decode_stored_object(change.value)
        record = self.records.track_change(change, key, stored, self.transaction)
        if stored:
            self.has_owner[change.key] = bool(stored["metadata"].get("ownerReferences"))
        if key.resource == "persistentvolumeclaims" and change.version == 1 and record.was_deleted:
            self._note_new_claim(record)
        marked_at = stored and stored["metadata"].get("deletionTimestamp")
        if change.is_deletion or marked_at:
            burst = self.terminating.pop(change.key, None) or self._add_object_deletion(change.key, key, marked_at)
            if marked_at:
                self.terminating[change.key] = burst
            if change.key in burst.targets and find_author(record).kind is AuthorKind.CONTROLLER:
                burst.routine.add(change.key)
            if key.is_namespace:
                burst.is_finished = change.is_deletion
            if change.is_deletion and not key.is_derived:  # what it owned goes now, however long that has taken
                burst.extend_to(self.transaction)
                self.target_times[burst] = self.transaction.not_after
            self.uninstalls.pop(change.key, None)
        elif deletion := self._find_container_deletion(key) or self.uninstalls.pop(change.key, None):
            deletion.extend_to(self.transaction)
        else:
            self._add_object_write(change, key, stored, find_version(record))

    def _note_new_claim(self, record: RecordChange) -> None:
        """Note a claim that anybody but Quorate has created in the place of a deleted one. It may have no data."""
        key, deletion = record.change.key, self.deleted.get(record.change.key)
        self.replaced_claims.pop(key, None)
        if deletion and key not in deletion.routine and find_author(record).kind is not AuthorKind.QUORATE:
            self.replaced_claims[key] = deletion

    def _add_object_write(
        self, change: Change, key: ObjectKey, stored: KubeObject | None, version: Version | None
    ) -> None:
        now = self.transaction
        action = version.action if version else None
        is_edit = action is VersionAction.CHANGED and not (key.is_helm_release or self._is_routine(change.key, key))
        is_edit = is_edit and bool(version and version.author.kind is not AuthorKind.CONTROLLER)
        # An object that returns right after its deletion is an operator's replacement, not the version to restore.
        deletion = self.deleted.get(change.key)
        is_replacement = deletion and now.not_after - deletion.ended_at <= CASCADE_S
        is_new = action is VersionAction.CREATED and not (is_replacement or str(key) in AUTOMATIC_OBJECTS)
        if is_edit or (is_new and not key.is_derived and key.resource != "jobs"):
            self.written_at |= dict.fromkeys((change.key, *key.container_keys), now.revision)
        if key.is_helm_release:
            self._note_helm_write(change, key.namespace, stored)
        elif key.is_namespace and not stored and is_edit:
            earlier = self._take_first_write(self.namespace_writes, key.name)
            self.namespace_writes[key.name] = earlier or FirstWrite(change.key, now, SLOW_DELETION_S)
        listed = version if is_edit or (action is VersionAction.CREATED and not key.is_helm_release) else None
        self._add_write(BurstPlace(BurstAction.WRITTEN, key.scope), change.key, listed, is_edit=is_edit)

    def _note_helm_write(self, change: Change, namespace: str, stored: KubeObject | None) -> None:
        """Note the write that gives a release the status `uninstalling`. Its first two writes install it."""
        earlier = self._take_first_write(self.helm_writes, namespace)
        if stored and get_labels(stored).get("status") == "uninstalling":
            self.helm_writes[namespace] = earlier or FirstWrite(change.key, self.transaction, SLOW_DELETION_S)
        elif not stored and change.version > 2:
            self.helm_writes[namespace] = FirstWrite(change.key, self.transaction, CASCADE_S)

    def _add_write(self, place: BurstPlace, key: bytes, version: Version | None, *, is_edit: bool) -> None:
        """Add a write. Writes of a status may never pause, so a pause between two edits ends a burst too."""
        burst = self._find_open_burst(place)
        if burst and place.prefix is not None and self._is_part_of_return(burst, key, is_edit=is_edit):
            burst = None
        elif burst and is_edit and burst.targets:
            # A key that is younger than the first edit begins a new burst, so `revert` finds a version before it.
            is_younger = self.created_at.get(key, 0) >= next(iter(burst.targets.values()))
            burst = None if is_younger or not self._has_recent_target(burst, BURST_GAP_S) else burst
        elif burst and is_edit and burst.first_revision < self.last_target_revision:
            burst = None  # it would be listed before a mistake that came earlier than this edit
        burst = burst or self._begin_burst(place)
        self._add_key(burst, key, is_target=is_edit)
        if version and version.author.kind is not AuthorKind.CONTROLLER:
            burst.writes.setdefault((key, version.action, version.author.kind), version)

    def _is_part_of_return(self, burst: Burst, key: bytes, *, is_edit: bool) -> bool:
        """Tell whether a write would hide behind the burst's creation of a key that was deleted and has returned.

        A plain key has no author, so nothing else tells an undelete from the writes before and after it.
        """
        deletion = self.deleted.get(key)
        if deletion is None or key not in deletion.targets or key not in burst.keys:
            return False
        is_after_return = is_edit and self.created_at.get(key, 0) >= burst.first_revision
        return is_after_return or burst.first_revision < deletion.first_revision

    def _add_object_deletion(self, raw_key: bytes, key: ObjectKey, marked_at: object) -> Burst:
        is_routine = self._is_routine(raw_key, key)
        place = BurstPlace(BurstAction.DELETED, key.scope, is_derived=is_routine)
        burst = self._find_container_deletion(key) or self._find_cause(raw_key, key)
        if burst is None and is_routine:
            burst = self._find_open_burst(place) or self._begin_burst(place)
        elif burst is None:
            burst = self._begin_object_deletion(place)
            if isinstance(marked_at, str):
                burst.is_exact = burst.not_before - datetime.fromisoformat(marked_at).timestamp() <= MARK_LATE_S
        self._add_deleted_key(burst, raw_key, is_target=not is_routine)
        burst.namespaces.add(key.scope)
        if not is_routine:
            self.last_deletion = burst
            self.with_cluster_owner.update([burst] if key.is_custom and not key.namespace else ())
            if key.resource not in FOLLOWING_RESOURCES:
                self.latest[place] = burst
        if key.is_namespace:
            del burst.keys[raw_key]  # its objects are counted
            burst.place = BurstPlace(BurstAction.NAMESPACE_DELETED, key.name)
            burst.is_exact = burst.is_exact and bool(marked_at)
            if first := self._take_first_write(self.namespace_writes, key.name):
                self._move_beginning(burst, first)
        return burst

    def _begin_object_deletion(self, place: BurstPlace) -> Burst:
        """Begin a burst. Helm may delete an object without a namespace first."""
        burst, namespace = self._begin_burst(place), place.namespace or next(reversed(self.helm_writes), "")
        if first := self._take_first_write(self.helm_writes, namespace):
            burst.place = BurstPlace(BurstAction.DELETED, namespace)
            self._move_beginning(burst, first)
            burst.targets[first.key] = first.transaction.revision
            self.uninstalls[first.key] = self.latest[burst.place] = burst
        return burst

    def _move_beginning(self, burst: Burst, first: FirstWrite) -> None:
        began = first.transaction
        if began.revision < burst.first_revision:
            burst.first_revision, burst.not_before, burst.began_at = began.revision, began.not_before, began.not_after
        writes = self.latest.get(BurstPlace(BurstAction.WRITTEN, burst.place.namespace))
        if writes and writes.first_revision >= began.revision and list(writes.keys) == [first.key]:
            self.bursts.remove(self.latest.pop(writes.place))

    def _find_container_deletion(self, key: ObjectKey) -> Burst | None:
        containers = key.container_keys if self.terminating else ()
        return next((self.terminating[each] for each in containers if each in self.terminating), None)

    def _find_cause(self, raw_key: bytes, key: ObjectKey) -> Burst | None:
        """Find the deletion that this one continues. An object that is newer than that deletion begins its own.

        An object that was changed during a deletion counts as newer, so an undelete brings it back with that change.
        """
        local, last = self.latest.get(BurstPlace(BurstAction.DELETED, key.scope)), self.last_deletion
        if key.is_namespace and not self.has_owner.get(raw_key):
            is_emptied = (
                local and local.place.action is BurstAction.DELETED and self._has_recent_target(local, EMPTIED_S)
            )
            is_unused = local and not self._is_newer_than(raw_key, local)
            return local if is_emptied and (is_unused or key.name in self.namespace_writes) else None
        if key.resource in TRANSIENT_RESOURCES:
            return local if local and self._has_recent_target(local, CASCADE_S) else None
        if local and self._has_recent_target(local, BURST_GAP_S if key.namespace else CASCADE_S):
            cause: Burst | None = local
        elif key.is_helm_release and local in self.uninstalls.values():
            cause = local if local and self._has_recent_target(local, SLOW_DELETION_S) else None
        else:
            cause = last if last and self._may_follow(last, raw_key, key) else None
        return None if cause is None or self._is_newer_than(raw_key, cause) or self._was_undeleted(cause) else cause

    def _was_undeleted(self, deletion: Burst) -> bool:
        """Tell whether all its objects were brought back. An operator's quick replacement does not count."""
        return bool(deletion.recreated) and all(
            key in deletion.recreated and self._is_newer_than(key, deletion) for key in deletion.targets
        )

    def _may_follow(self, burst: Burst, raw_key: bytes, key: ObjectKey) -> bool:
        """Tell whether a deletion may have reached an object in another namespace, or one that has none."""
        if key.resource in FOLLOWING_RESOURCES:
            return self._has_recent_target(burst, BURST_GAP_S)
        if not self._has_recent_target(burst, CASCADE_S):
            return False
        if burst in self.uninstalls.values():
            return True
        return burst in self.with_cluster_owner and self.has_owner.get(raw_key, bool(key.namespace))

    def _is_routine(self, raw_key: bytes, key: ObjectKey) -> bool:
        return is_derived(key, has_owner=self.has_owner.get(raw_key, True))

    def _is_newer_than(self, key: bytes, burst: Burst) -> bool:
        return self.written_at.get(key, 0) > burst.first_revision

    def _has_recent_target(self, burst: Burst, within_s: float) -> bool:
        return abs(self.transaction.not_after - self.target_times.get(burst, 0.0)) <= within_s

    def _take_first_write(self, writes: dict[str, FirstWrite], namespace: str) -> FirstWrite | None:
        first = writes.pop(namespace, None)
        return first if first and self.transaction.not_after - first.transaction.not_after <= first.valid_s else None

    def _find_open_burst(self, place: BurstPlace) -> Burst | None:
        burst = self.latest.get(place)
        return burst if burst and abs(self.transaction.not_after - burst.ended_at) <= BURST_GAP_S else None

    def _begin_burst(self, place: BurstPlace) -> Burst:
        now = self.transaction
        burst = self.latest[place] = Burst(
            place, now.revision, now.revision, now.not_before, now.not_after, now.not_after
        )
        burst.namespaces.update([place.namespace] if place.prefix is None else ())
        self.bursts.append(burst)
        return burst

    def _add_key(self, burst: Burst, key: bytes, *, is_target: bool) -> None:
        burst.extend_to(self.transaction)
        burst.keys[key] = None
        if is_target:
            burst.targets.setdefault(key, self.transaction.revision)
            self.target_times[burst] = self.transaction.not_after
            self.last_target_revision = self.transaction.revision

    def _add_deleted_key(self, burst: Burst, key: bytes, *, is_target: bool) -> None:
        self._add_key(burst, key, is_target=is_target)
        self.deleted[key] = burst
        if (earlier := self.replaced_claims.get(key)) and burst.began_at - earlier.ended_at < REPLACED_CLAIM_S:
            burst.replaced_claims[key] = earlier.first_revision
        burst.recreated.discard(key)


def get_top_prefix(key: str) -> str:
    """Return the first directory of a key with its slash, such as `/app/`; "" if it has none."""
    return key[: key.find("/", 1) + 1]


def list_bursts(transactions: Iterable[Transaction], namespace: str = "") -> list[Burst]:
    """List the bursts of one chain by their first revisions. With a `namespace`, list those that reach it."""
    collector = BurstCollector()
    for transaction in transactions:
        collector.add_transaction(transaction)
    bursts = (each for each in collector.bursts if not namespace or namespace in each.namespaces)
    return sorted(bursts, key=lambda each: each.first_revision)


def list_bursts_at(transactions: Iterable[Transaction], revision: int) -> list[Burst]:
    """List the deletions that begin with a revision, and the bursts of writes that have it.

    The log is read for ten more minutes, and then until those deletions have surely ended.
    """
    collector, checked_at = BurstCollector(), 0.0

    def list_found() -> list[Burst]:
        found = (each for each in collector.bursts if each.first_revision <= revision <= each.last_revision)
        return [each for each in found if each.first_revision == revision or not each.is_deletion]

    for transaction in transactions:
        collector.add_transaction(transaction)
        if transaction.revision >= revision and transaction.not_after - checked_at > SLOW_DELETION_S:
            deletions = (each for each in list_found() if each.is_deletion)
            if checked_at and all(each.is_finished and each.ended_at <= checked_at for each in deletions):
                break
            checked_at = transaction.not_after
    return list_found()
