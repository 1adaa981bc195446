"""Quorate's records of a cluster, which show whether the cluster that serves has gone back behind them.

A backup counts only if it agrees with the earlier records, or if a person has accepted it. So the newest backup that
counts stands for all records before it. A restore that has let clients in does the same.

A cluster that has gone back reaches the old revision again. So each of its backups names the setback in its manifest,
and the next backup takes it from there.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property

from quorate.backup.catalogue import Manifest, Setback, age
from quorate.cluster.state import Lineage, NotedSetback
from quorate.common.operation_ids import parse_operation_time
from quorate.continuous.follower_state import ChainEnd, LogHead
from quorate.continuous.log_index import BACKUP_TIME_ERROR_S
from quorate.continuous.log_records import get_chain_cluster_id

# A member that was in the cluster lately never lags by both of these.
REVISION_FACTOR, REVISION_LAG = 2, 100


@dataclass(frozen=True)
class ClusterRecords:
    """Backups, restores, the change log, and the revision clock's highest revision of each cluster id."""

    manifests: tuple[Manifest, ...] = ()
    counting: tuple[Manifest, ...] = ()  # those that `latest` may choose
    lineages: tuple[Lineage, ...] = ()
    clock: Mapping[str, int] = field(default_factory=dict)
    wipes: tuple[ChainEnd, ...] = ()  # that the change log has seen
    log_head: LogHead | None = None
    noted_setback: NotedSetback | None = None

    @cached_property
    def reference(self) -> Manifest | None:
        """The newest backup that counts. One that a member has sent alone may have old data."""
        compared = [each for each in self.counting if not each.is_taken_alone]
        return max(compared or self.counting, key=age, default=None)

    @cached_property
    def current(self) -> str:
        """The id of the true cluster: that of the reference, or of a later restore."""
        newest = self.reference
        last = next((each for each in reversed(self._links) if each in self._admitted_links), None)
        if last and (newest is None or newest.created_at.timestamp() <= get_restore_time(last)):
            return (*self.list_successors(last.after), last.after)[0]
        if newest:
            return (*self.list_successors(newest.cluster_id), newest.cluster_id)[0]
        return max(self.clock, key=lambda each: self.clock[each], default="")

    @cached_property
    def suspects(self) -> tuple[Manifest, ...]:
        """The backups of the setback that nothing has ended yet, the oldest first."""
        found = (each for each in self.manifests if not each.counts and each.setback)
        later = (each for each in found if age(each) > self._reference_age)
        return tuple(each for each in later if each.setback and each.setback.cluster_id == self.current)

    @cached_property
    def open_setback(self) -> Setback | None:
        """The setback that a backup, the log or this machine has recorded, until a restore or an accepted backup."""
        return next((each for each, _ in self._open_setbacks if each.cluster_id == self.current), None)

    def build_note(self, setback: Setback, serving_id: str) -> NotedSetback:
        return NotedSetback(setback, serving_id, self._reference_age)

    def find_setback(self, cluster_id: str, revision: int | None = None) -> Setback | None:
        """Return the recorded state behind which a cluster has gone back; None if it has not.

        `revision` is one above which the cluster has nothing, as it was read after these records.
        """
        true_id = cluster_id if self.is_just_restored(cluster_id) else self.current
        if (setback := self.open_setback) and setback.cluster_id == true_id and not self._has_returned(cluster_id):
            return setback
        highest = self._find_proved_revision(true_id)
        if cluster_id != true_id and any(cluster_id in {each.before, each.after} for each in self._admitted_links):
            return Setback(true_id, highest)
        if revision is None:
            return None
        if is_far_ahead(seen := self.clock.get(true_id, 0), revision):
            return Setback(true_id, max(highest, seen))
        return Setback(true_id, highest) if revision < highest else None

    def list_successors(self, cluster_id: str, *, only_admitted: bool = True) -> tuple[str, ...]:
        """Return the ids that restores have put in place of this one, the last first."""
        links = {link.before: link.after for link in self._links if link in self._admitted_links or not only_admitted}
        found, at = list[str](), cluster_id
        while (at := links.get(at, "")) and at not in (*found, cluster_id):
            found.insert(0, at)
        return tuple(found)

    def list_backups(self, cluster_id: str) -> tuple[Manifest, ...]:
        """Return the backups of a cluster id. Imports, and those before an accepted fall, prove nothing."""
        return self._backups_by_id.get(cluster_id, ())

    @cached_property
    def _backups_by_id(self) -> dict[str, tuple[Manifest, ...]]:
        by_id: dict[str, list[Manifest]] = {}
        for each in self.manifests:
            if not each.is_imported:
                by_id.setdefault(each.cluster_id, []).append(each)
        return {cluster_id: select_since_acceptance(backups) for cluster_id, backups in by_id.items()}

    def find_highest_revision(self, cluster_id: str) -> int:
        """Return the highest revision seen under this id; 0 if none is known."""
        return max(self._find_proved_revision(cluster_id), self.clock.get(cluster_id, 0))

    def _find_proved_revision(self, cluster_id: str) -> int:
        """Return the highest revision of an id in the backups, the log and the records of restores."""
        backups, head = self.list_backups(cluster_id), self.log_head
        served = (each.served_revision for each in self.lineages if each.after == cluster_id and not backups)
        is_logged = head and head.cluster_id == cluster_id and not self._is_before_reference(head.written_at)
        return max([*(each.revision for each in backups), *served, head.revision if head and is_logged else 0])

    @cached_property
    def _links(self) -> tuple[Lineage, ...]:
        """The restores in their order, without one whose replaced cluster a person has accepted again."""
        returned = self.reference.cluster_id if self.reference and not self.reference.is_imported else None
        links = sorted(self.lineages, key=lambda each: each.operation)
        began = self.reference.created_at.timestamp() if self.reference else 0.0
        return tuple(each for each in links if not (each.before == returned and 0 < each.ended_at < began))

    @cached_property
    def _admitted_links(self) -> tuple[Lineage, ...]:
        """The restores that have replaced an id. Anybody can add a record to the store, so it needs a witness."""
        backed_up = {each.cluster_id for each in self.counting}
        return tuple(each for each in self.lineages if each.is_admitted and (each.is_own or each.after in backed_up))

    @cached_property
    def _reference_age(self) -> tuple[float, ...]:
        return age(self.reference) if self.reference else ()

    @cached_property
    def _open_setbacks(self) -> list[tuple[Setback, str]]:
        """The setbacks that no later reference has ended, each with the id of the cluster that has gone back."""
        found = [(each.setback, each.cluster_id) for each in self.suspects if each.setback]
        for wipe in self.wipes:
            if not (wipe.closed_at or self._is_before_reference(wipe.found_at)):
                cluster_id = get_chain_cluster_id(wipe.chain)
                found.append((Setback(cluster_id, wipe.revision), cluster_id))
        if (note := self.noted_setback) and self._reference_age <= note.reference_age:
            found.append((note.setback, note.serving_id))
        return found

    def is_just_restored(self, cluster_id: str) -> bool:
        """Tell whether the last restore has made this id, and no backup of it counts yet."""
        last = max((each.operation for each in self._admitted_links), default="")
        is_made = any(each.after == cluster_id and each.operation >= last for each in self.lineages)
        return is_made and all(each.cluster_id != cluster_id for each in self.counting)

    def _has_returned(self, cluster_id: str) -> bool:
        """Tell whether this is the true cluster, and only another id has served in its place."""
        return cluster_id == self.current and all(cluster_id != serving_id for _, serving_id in self._open_setbacks)

    def _is_before_reference(self, at: float) -> bool:
        """Tell whether the reference is later than a record, also by the clocks of the nodes.

        A person's backup needs no witness, and may share the second of the record.
        """
        newest = self.reference
        if newest is None or newest.is_imported:
            return False
        if newest.accepted:
            return at < newest.created_at.timestamp() + BACKUP_TIME_ERROR_S
        return at < min(newest.created_at, newest.date_by_nodes().created_at).timestamp()


def select_since_acceptance(backups: list[Manifest]) -> tuple[Manifest, ...]:
    since = max((age(each) for each in backups if each.accepted), default=None)
    return tuple(each for each in backups if since is None or age(each) >= since)


def is_far_ahead(revision: int, of: int) -> bool:
    return revision > REVISION_FACTOR * of and revision - of > REVISION_LAG


def get_restore_time(link: Lineage) -> float:
    """Return when the restore ended, or else when it began; 0 if neither is known."""
    with suppress(ValueError):
        return link.ended_at or parse_operation_time(link.operation)
    return 0.0


def get_clock_start(counting: tuple[Manifest, ...], now: float) -> float:
    """Return from when on the revision clock adds to the backups. An accepted backup may be far behind its past."""
    newest = ClusterRecords(counting=counting).reference
    return newest.complete_at if newest and not newest.is_imported and newest.complete_at <= now else 0.0
