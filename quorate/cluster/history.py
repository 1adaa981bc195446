"""The known history of a cluster, to tell its data from that of an empty cluster that came later.

A member that was wiped and started again has the old ids, answers, and may even lead. Its revision gives it away, and
so does its log. A log with an entry for every revision began empty. A restored cluster began with a revision that no
entry of its log has made.
"""

import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import chain

from quorate.backup.catalogue import Setback, age
from quorate.cluster.records import ClusterRecords, is_far_ahead
from quorate.cluster.state import ClusterState, get_answer
from quorate.continuous.follower_state import LogHead
from quorate.continuous.log_records import get_chain_cluster_id
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.members import compute_quorum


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
    is_on_disk: bool = field(default=False, compare=False)  # the member does not report it itself

    @property
    def began_empty(self) -> bool:
        """Whether the log has an entry for each revision."""
        return 0 < self.revision <= self.index + 1

    @property
    def order(self) -> tuple[int, int]:
        """The key by which raft compares logs within one cluster."""
        return self.term, self.index


@dataclass(frozen=True)
class ClusterHistory(ClusterRecords):
    """The records of a cluster, and what a survey has seen of its majority."""

    quorum: int = 1
    majority_revisions: Mapping[str, int] = field(default_factory=dict)  # by cluster id; a majority has no higher one
    is_claimed: bool = False  # an open restore has not recorded its new id yet
    disk_revisions: Mapping[str, int] = field(default_factory=dict)  # by cluster id, applied by a silent member
    last_served: Mapping[str, int] = field(default_factory=dict)  # by cluster id, as the daemon has last seen it

    def newcomer(self, data: MemberData, others: Iterable[MemberData] = ()) -> str:
        """Return evidence that a member's data is younger than the cluster, or has gone back; else ""."""
        others = tuple(others)
        signs = chain(self._signs(data, others), self._list_setback_signs(data, others))
        return next(signs, "") if data.revision else ""

    def replaced(self, data: MemberData, others: Iterable[MemberData]) -> str:
        """Return evidence that a restore has replaced the member's cluster by another one, or ""."""
        if not (later := self.list_successors(data.cluster_id, only_admitted=False)):
            return ""
        holders = sorted(each.member for each in others if each.cluster_id in later)
        newest = max(self.counting, key=age, default=None)
        where = ", ".join(holders) or (f"backup {newest.id}" if newest and newest.cluster_id in later else "")
        if not (where or self.list_successors(data.cluster_id)):
            return ""
        operation = next(link.operation for link in self.lineages if link.after == later[-1])
        evidence = f"{data.member} belongs to cluster {data.cluster_id}, which {operation} has replaced"
        return f"{evidence}; see {where}" if where else evidence

    def find_newcomers(self, data: Mapping[str, MemberData]) -> dict[str, str]:
        return {name: why for name, each in data.items() if (why := self.newcomer(each, list_other_data(data, name)))}

    def find_foreign_members(self, data: Mapping[str, MemberData]) -> tuple[dict[str, str], dict[str, str]]:
        """Return the evidence for the members that are younger than the cluster, and for the replaced ones."""
        young = self.find_newcomers(data)
        old = {name: each for name, each in data.items() if name not in young}
        reasons = {name: self.replaced(each, list_other_data(old, name)) for name, each in old.items()}
        return young, {name: why for name, why in reasons.items() if why}

    def compared(self, data: MemberData) -> bool:
        """Tell whether anything is known to compare the data with."""
        return bool(self.manifests) or data.cluster_id in self.clock

    def find_present_setback(self, cluster_id: str) -> Setback | None:
        """Find the setback of the cluster with this id, by the records and by the revision of its majority."""
        if self.is_claimed and cluster_id != self.current:
            return None
        revision, on_disk = self.majority_revisions.get(cluster_id), self.disk_revisions.get(cluster_id, 0)
        setback = self.find_setback(cluster_id, revision)
        return setback or (Setback(cluster_id, on_disk) if revision is not None and revision < on_disk else None)

    def _signs(self, data: MemberData, others: Iterable[MemberData]) -> Iterator[str]:
        has = f"{data.member} is at revision {data.revision} of cluster {data.cluster_id}"
        backups = (each for each in self.list_backups(data.cluster_id) if each.counts or not each.setback)
        backup = max(backups, key=lambda each: each.revision, default=None)
        if backup and data.revision < backup.revision:
            yield f"{has}, but backup {backup.id} of the same cluster has revision {backup.revision}"
        if is_far_ahead(seen := self.clock.get(data.cluster_id, 0), data.revision):
            yield f"{has}, but the same cluster was already at revision {seen}"
        for other in others:
            if other.cluster_id == data.cluster_id and is_far_ahead(other.revision, data.revision):
                yield f"{has}, but {other.member} has revision {other.revision} of the same cluster"
        strange = self.current not in {"", data.cluster_id} and not self.list_successors(data.cluster_id)
        is_restored = self.is_just_restored(data.cluster_id)
        highest = self.find_highest_revision(self.current)
        if strange and not is_restored and data.began_empty and highest > data.revision:
            yield f"{has}, which started empty; the original cluster, {self.current}, was at revision {highest}"

    def _list_setback_signs(self, data: MemberData, others: Iterable[MemberData]) -> Iterator[str]:
        """Remember a setback after the cluster has passed the old revision again.

        A member that has stayed nearer to the old revision than to that of the suspect cluster may have the old data.
        So has a disk with the old revision, if the cluster was nearly empty when it served last: it is mounted again.
        """
        if self.list_successors(data.cluster_id) or not (setback := self.find_present_setback(data.cluster_id)):
            return
        group = [each for each in (data, *others) if (each.cluster_id, each.term) == (data.cluster_id, data.term)]
        majority = sorted((each.revision for each in group), reverse=True)[self.quorum - 1 : self.quorum]
        backed_up = [each.revision for each in reversed(self.suspects) if each.cluster_id == data.cluster_id]
        # A member that has forced a cluster of its own serves without a majority of the inventory.
        is_behind = not data.is_on_disk and data.revision < setback.revision
        alone = [data.revision] if is_behind and data.cluster_id in self.majority_revisions else []
        suspect_revision = next(chain(majority, backed_up, alone), None)
        if suspect_revision is None:
            return
        is_near = 0 <= data.revision - setback.revision < abs(data.revision - suspect_revision)
        served = max([self.last_served.get(data.cluster_id, setback.revision), *backed_up[:1]])
        is_back = data.is_on_disk and data.revision >= setback.revision and is_far_ahead(setback.revision, served)
        if not ((is_near or is_back) and data.cluster_id == setback.cluster_id):
            yield (
                f"{data.member} is at revision {data.revision} of cluster {data.cluster_id}, but its data has gone "
                f"back behind {setback.describe()}"
            )


def build_cluster_history(seen: ClusterState) -> ClusterHistory:
    """Build the history without backups begun after the members were asked, which may hold later writes.

    A time after that of the listing comes from a wrong clock.
    """
    since, until = seen.asked_at or math.inf, seen.backups.listed_at or math.inf
    untrusted = seen.backups.untrusted if seen.counting else {}  # on a new machine, they are all that is known
    before = [
        each
        for each in seen.manifests
        if each.id not in untrusted and not since <= each.created_at.timestamp() <= until
    ]
    quorum = compute_quorum(len(seen.etcd))
    return ClusterHistory(
        manifests=tuple(before),
        counting=seen.counting,
        lineages=seen.lineages,
        clock=get_answer(seen.recent_clock, seen.clock_revisions),
        wipes=seen.writes.follower.wipes if seen.writes.follower else (),
        log_head=find_log_head(seen),
        noted_setback=seen.writes.noted_setback,
        quorum=quorum,
        majority_revisions=find_majority_revisions(seen, quorum),
        is_claimed=any(node.holder for node in seen.reachable.values()),
        disk_revisions=find_disk_revisions(seen),
        last_served=find_last_served(seen),
    )


def find_disk_revisions(seen: ClusterState) -> dict[str, int]:
    """Return by cluster id the highest revision that a member has applied before the others were asked.

    A disk is read later than the members. So beside a cluster that serves, only a log of an earlier term counts.
    """
    term = min((seen.answering[name].raft_term for name in seen.reads if name in seen.answering), default=math.inf)
    disks = (each for each in seen.log_positions.values() if isinstance(each, LogPosition) and each.term < term)
    ordered = () if seen.outage.is_kept else sorted(disks, key=lambda each: each.applied_revision)
    return {each.cluster_id: each.applied_revision for each in ordered}


def find_last_served(seen: ClusterState) -> dict[str, int]:
    samples = sorted(get_answer(seen.writes.samples, ()), key=lambda each: (each.heard, each.revision))
    found = {each.cluster_id: each.revision for each in samples}
    if head := seen.writes.log_head:
        found[head.cluster_id] = max(head.revision, found.get(head.cluster_id, 0))
    return found


def find_log_head(seen: ClusterState) -> LogHead | None:
    """Return the end of the change log, if it was written before the members were asked."""
    moment = get_answer(seen.writes.latest_moment, None)
    if seen.writes.log_head or not moment or not moment.chain or moment.not_after >= seen.asked_at:
        return seen.writes.log_head
    return LogHead(get_chain_cluster_id(moment.chain), moment.revision, moment.not_after)


def find_majority_revisions(seen: ClusterState, quorum: int) -> dict[str, int]:
    """Return by cluster id the revision of a read through the quorum, or else one that a majority of disks ends at.

    The revision that a running member reports proves nothing, because it may not have applied its log yet.
    """
    on_disk: dict[str, list[int]] = {}
    for each in read_disk_data(seen).values():
        if each.revision and each.member not in seen.outage.blank_members and not seen.outage.is_kept:
            on_disk.setdefault(each.cluster_id, []).append(each.revision)
    found = {id_: sorted(each)[quorum - 1] for id_, each in on_disk.items() if len(each) >= quorum}
    reads = sorted((revision, name) for name, revision in seen.reads.items() if name in seen.answering)
    return found | {seen.answering[name].cluster_id: revision for revision, name in reads}


def find_cluster_setback(seen: ClusterState) -> Setback | None:
    """Return the recorded state behind which the cluster has gone back, now or since its last usable backup."""
    history = build_cluster_history(seen)
    if not history.majority_revisions:
        return history.open_setback
    return next(filter(None, map(history.find_present_setback, sorted(history.majority_revisions))), None)


def find_suspect_members(seen: ClusterState) -> dict[str, str]:
    """Return the members whose data is that of a cluster that has gone back, each with the evidence."""
    foreign, there = find_foreign_members(seen), collect_member_data(seen)
    history = build_cluster_history(seen)
    served = {*history.majority_revisions, *(each.cluster_id for each in history.suspects)}
    suspect_ids = {each for each in served if history.find_present_setback(each)}
    return {name: why for name, why in foreign.items() if there[name].cluster_id in suspect_ids}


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
        name: MemberData(name, disk.cluster_id, disk.revision, disk.term, disk.index, is_on_disk=True)
        for name, disk in seen.log_positions.items()
        if isinstance(disk, LogPosition) and disk.cluster_id
    }


def find_cluster_id(seen: ClusterState) -> str:
    """Return the cluster id of the answering members, or else that of the data on disk; "" if they differ."""
    ids = set(seen.cluster_ids) or {each.cluster_id for each in read_disk_data(seen).values()}
    return ids.pop() if len(ids) == 1 else ""


def find_newcomers(seen: ClusterState, data: Mapping[str, MemberData] | None = None) -> dict[str, str]:
    """Return by member the evidence that it is younger than the cluster."""
    return build_cluster_history(seen).find_newcomers(collect_member_data(seen) if data is None else data)


def find_replaced_members(seen: ClusterState) -> dict[str, str]:
    """Return by member the evidence that a restore has replaced its cluster."""
    return build_cluster_history(seen).find_foreign_members(collect_member_data(seen))[1]


def find_foreign_members(seen: ClusterState, data: Mapping[str, MemberData] | None = None) -> dict[str, str]:
    """Return by member why its data does not belong to the cluster."""
    there = collect_member_data(seen) if data is None else data
    young, replaced = build_cluster_history(seen).find_foreign_members(there)
    return young | replaced


def find_furthest_data(seen: ClusterState, data: Iterable[MemberData]) -> MemberData | None:
    """Return the data with the furthest log.

    Logs of two clusters cannot be compared, so data of the cluster's last known id comes first.
    """
    history, by_id = build_cluster_history(seen), dict[str, list[MemberData]]()
    for each in data:
        by_id.setdefault(each.cluster_id, []).append(each)
    if not by_id:
        return None
    group = max(by_id, key=lambda each: (each == history.current, max(one.revision for one in by_id[each])))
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
