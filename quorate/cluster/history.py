"""The known history of a cluster, to tell its data from that of an empty cluster that came later.

A member that was wiped and started again has the old ids, answers, and may even lead. Its revision gives it away, and
so does its log. A log with an entry for every revision began empty. A restored cluster began with a revision that no
entry of its log has made.
"""

import math
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import chain

from quorate.backup.catalogue import Manifest, age
from quorate.cluster.state import ClusterState, Lineage
from quorate.continuous.follower_state import ChainEnd, FollowerState
from quorate.continuous.log_records import get_chain_cluster_id
from quorate.database.wal import LogPosition
from quorate.etcd.members import compute_quorum
from quorate.operation_ids import parse_operation_time

REVISION_FACTOR, REVISION_LAG = (
    2,
    100,
)  # both limits: a member that was in the cluster lately never lags this much


@dataclass(frozen=True, slots=True)
class MemberData:
    """The data of one member, as reported by etcd or read from its disk.

    `revision` is the highest that it can have; 0 if it could not be read.
    """

    member: str
    cluster_id: str
    revision: int = 0
    term: int = 0  # of the log's last entry
    index: int = 0

    @property
    def began_empty(self) -> bool:
        """Whether the log has an entry for each revision."""
        return 0 < self.revision <= self.index + 1

    @property
    def order(self) -> tuple[int, int]:
        """The key by which raft compares logs within one cluster."""
        return self.term, self.index


@dataclass(frozen=True)
class ClusterHistory:
    """Backups, restores on record, and the revision clock's highest revision of each cluster id."""

    manifests: tuple[Manifest, ...] = ()
    counting: tuple[Manifest, ...] = ()  # those that `latest` may choose
    lineages: tuple[Lineage, ...] = ()
    clock: Mapping[str, int] = field(default_factory=dict)
    wipes: tuple[ChainEnd, ...] = ()  # that the change log has seen
    quorum: int = 1

    @cached_property
    def current(self) -> str:
        """The cluster's last known id: from its newest backup, or from a later restore."""
        newest = max(self.counting, key=age, default=None)
        last = max(self.lineages, key=lambda each: each.operation, default=None)
        if last and (newest is None or newest.created_at.timestamp() <= get_restore_time(last)):
            return (*self.after(last.after), last.after)[0]
        if newest:
            return (*self.after(newest.cluster_id), newest.cluster_id)[0]
        return max(self.clock, key=lambda each: self.clock[each], default="")

    def after(self, cluster_id: str) -> tuple[str, ...]:
        """Return the ids that restores have put in place of this one, the last first."""
        links = {link.before: link.after for link in sorted(self.lineages, key=lambda each: each.operation)}
        found, at = list[str](), cluster_id
        while (at := links.get(at, "")) and at not in (*found, cluster_id):
            found.insert(0, at)
        return tuple(found)

    def highest(self, cluster_id: str) -> int:
        """Return the highest revision seen under this id; 0 if none is known."""
        return max(
            [
                *(each.revision for each in self._backups(cluster_id)),
                *(each.served_revision for each in self.lineages if each.after == cluster_id),
                self.clock.get(cluster_id, 0),
            ],
            default=0,
        )

    def newcomer(self, data: MemberData, others: Iterable[MemberData] = ()) -> str:
        """Return evidence that a member is younger than the cluster, or "".

        The data of such a member is no loss: a backup has more of it, or an empty cluster wrote it.
        """
        others = tuple(others)
        return next(chain(self._signs(data, others), self._wipe_signs(data, others)), "") if data.revision else ""

    def replaced(self, data: MemberData, others: Iterable[MemberData]) -> str:
        """Return evidence that a restore has replaced the member's cluster by another one, or ""."""
        later = self.after(data.cluster_id)
        holders = sorted(each.member for each in others if each.cluster_id in later)
        newest = max(self.counting, key=age, default=None)
        where = ", ".join(holders) or (f"backup {newest.id}" if newest and newest.cluster_id in later else "")
        if not where:
            return ""
        operation = next(link.operation for link in self.lineages if link.after == later[-1])
        return f"{data.member} belongs to cluster {data.cluster_id}, which {operation} has replaced; see {where}"

    def compared(self, data: MemberData) -> bool:
        """Tell whether anything is known to compare the data with."""
        return bool(self.manifests) or data.cluster_id in self.clock

    def _signs(self, data: MemberData, others: Iterable[MemberData]) -> Iterator[str]:
        has = f"{data.member} is at revision {data.revision} of cluster {data.cluster_id}"
        backup = max(self._backups(data.cluster_id), key=lambda each: each.revision, default=None)
        if backup and data.revision < backup.revision:
            yield f"{has}, but backup {backup.id} of the same cluster has revision {backup.revision}"
        if is_far_ahead(seen := self.clock.get(data.cluster_id, 0), data.revision):
            yield f"{has}, but the same cluster was already at revision {seen}"
        for other in others:
            if other.cluster_id == data.cluster_id and is_far_ahead(other.revision, data.revision):
                yield f"{has}, but {other.member} has revision {other.revision} of the same cluster"
        strange = self.current not in {"", data.cluster_id} and not self.after(data.cluster_id)
        if strange and data.began_empty and (highest := self.highest(self.current)) > data.revision:
            yield f"{has}, which started empty; the original cluster, {self.current}, was at revision {highest}"

    def _wipe_signs(self, data: MemberData, others: Iterable[MemberData]) -> Iterator[str]:
        """Remember a wipe after the new cluster has passed the old revision, until a later backup counts.

        A majority was wiped, so a member that does not share its term with a majority may have the old data. So may
        one that has stayed near the old revision.
        """
        group = [each for each in (data, *others) if (each.cluster_id, each.term) == (data.cluster_id, data.term)]
        lag = max(each.revision for each in group) - data.revision
        for wipe in self.wipes if len(group) >= self.quorum else ():
            is_settled = any(each.created_at.timestamp() > wipe.found_at for each in self.counting)
            may_be_old = 0 <= data.revision - wipe.revision < lag
            if get_chain_cluster_id(wipe.chain) == data.cluster_id and not (is_settled or may_be_old):
                yield (
                    f"{data.member} is at revision {data.revision} of cluster {data.cluster_id}, but the change log "
                    f"has seen this cluster lose its data after revision {wipe.revision}"
                )

    def _backups(self, cluster_id: str) -> tuple[Manifest, ...]:
        """Return the backups of a cluster id. Imports, and those before an accepted fall, prove nothing."""
        own = [each for each in self.manifests if each.cluster_id == cluster_id and not each.is_imported]
        since = max((age(each) for each in own if each.accepted), default=None)
        return tuple(each for each in own if since is None or age(each) >= since)


def list_wipes(follower: FollowerState) -> tuple[ChainEnd, ...]:
    """List the ends of chains after which a cluster with the same id had other data."""
    return tuple(each for each in follower.gaps if each.cause in {"lower-revision", "other-content"})


def is_far_ahead(revision: int, of: int) -> bool:
    return revision > REVISION_FACTOR * of and revision - of > REVISION_LAG


def get_restore_time(link: Lineage) -> float:
    """Return when the restore began; 0 if its id does not tell."""
    with suppress(ValueError):
        return parse_operation_time(link.operation)
    return 0.0


def build_cluster_history(seen: ClusterState) -> ClusterHistory:
    """Build the history without backups begun after the members were asked, which may hold later writes.

    A time after that of the listing comes from a wrong clock.
    """
    since, until = seen.asked_at or math.inf, seen.backups.listed_at or math.inf
    before = [each for each in seen.manifests if not since <= each.created_at.timestamp() <= until]
    wipes = list_wipes(seen.writes.follower) if seen.writes.follower else ()
    quorum = compute_quorum(len(seen.etcd))
    return ClusterHistory(tuple(before), seen.counting, seen.lineages, seen.clock_revisions, wipes, quorum)


def collect_member_data(seen: ClusterState) -> dict[str, MemberData]:
    """Collect what members report, and the disk contents of those that do not answer."""
    return {**read_disk_data(seen), **read_running_data(seen)}


def read_running_data(seen: ClusterState) -> dict[str, MemberData]:
    return {
        name: MemberData(name, etcd.cluster_id, etcd.revision, etcd.raft_term, etcd.raft_index)
        for name, etcd in seen.answering.items()
    }


def read_disk_data(seen: ClusterState) -> dict[str, MemberData]:
    return {
        name: MemberData(name, disk.cluster_id, disk.revision, disk.term, disk.index)
        for name, disk in seen.log_positions.items()
        if isinstance(disk, LogPosition) and disk.cluster_id
    }


def find_cluster_id(seen: ClusterState) -> str:
    """Return the cluster id of the answering members, or else that of the data on disk; "" if they differ."""
    ids = set(seen.cluster_ids) or {each.cluster_id for each in read_disk_data(seen).values()}
    return ids.pop() if len(ids) == 1 else ""


def find_newcomers(seen: ClusterState, data: Mapping[str, MemberData] | None = None) -> dict[str, str]:
    """Return by member the evidence that it is younger than the cluster."""
    known, there = build_cluster_history(seen), collect_member_data(seen) if data is None else data
    return {name: why for name, each in there.items() if (why := known.newcomer(each, list_other_data(there, name)))}


def find_replaced_members(seen: ClusterState, data: Mapping[str, MemberData] | None = None) -> dict[str, str]:
    """Return by member the evidence that a restore has replaced its cluster."""
    known, there = build_cluster_history(seen), collect_member_data(seen) if data is None else data
    young = find_newcomers(seen, there)
    old = {name: each for name, each in there.items() if name not in young}
    return {name: why for name, each in old.items() if (why := known.replaced(each, list_other_data(old, name)))}


def find_foreign_members(seen: ClusterState, data: Mapping[str, MemberData] | None = None) -> dict[str, str]:
    """Return by member why its data does not belong to the cluster."""
    return {**find_newcomers(seen, data), **find_replaced_members(seen, data)}


def find_furthest_data(seen: ClusterState, data: Iterable[MemberData]) -> MemberData | None:
    """Return the data with the furthest log.

    Logs of two clusters cannot be compared, so data of the cluster's last known id comes first.
    """
    known, by_id = build_cluster_history(seen), dict[str, list[MemberData]]()
    for each in data:
        by_id.setdefault(each.cluster_id, []).append(each)
    if not by_id:
        return None
    group = max(by_id, key=lambda each: (each == known.current, max(one.revision for one in by_id[each])))
    return max(by_id[group], key=lambda each: each.order)


def list_other_data(data: Mapping[str, MemberData], name: str) -> tuple[MemberData, ...]:
    return tuple(each for other, each in data.items() if other != name)


def find_impostor_evidence(seen: ClusterState) -> str:
    """Return evidence that the serving members are not the original cluster, or "".

    Members with the same leader share one log. The furthest of them counts, since others may still be catching up.
    """
    there = collect_member_data(seen)
    for name, etcd in seen.answering.items():
        if etcd.leader:
            peers = [
                each
                for each, other in seen.answering.items()
                if (other.cluster_id, other.leader) == (etcd.cluster_id, etcd.leader)
            ]
            furthest = max(max(seen.answering[each].revision, seen.reads.get(each, 0)) for each in peers)
            there[name] = replace(there[name], revision=furthest)
    found = find_foreign_members(seen, there)
    return next((found[name] for name, etcd in sorted(seen.answering.items()) if etcd.leader and name in found), "")
