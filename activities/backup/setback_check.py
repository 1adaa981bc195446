"""Compare the cluster of a backup with all that Quorate has recorded of it."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from activities.continuous.change_log import open_change_log
from activities.continuous.moment_snapshot import index_backup
from activities.engine.deadlines import start_deadline
from activities.engine.services import Services
from activities.streams.codecs import decompress_zstd, decrypt_stream
from activities.streams.snapshot_reader import read_snapshot
from quorate.backup.catalogue import BackupIndex, Manifest, Setback, prefer_own_backups
from quorate.backup.request import BackupRequest
from quorate.backup.signatures import find_untrusted_backups
from quorate.backup.signers import TrustedSigners
from quorate.backup_runbooks.backup import BackupSource
from quorate.cluster.records import ClusterRecords, get_clock_start
from quorate.cluster.state import Lineage, NotedSetback
from quorate.common.converge import Clock, Heartbeat
from quorate.common.errors import Corrupt, Missing, QuorateError
from quorate.continuous.fold import LiveRecords, collect_live_records, is_continuation
from quorate.continuous.fold_index import KeyIndex
from quorate.continuous.follower_state import FollowerState
from quorate.etcd.revision_clock import RevisionSample, is_watched
from quorate.inventory.stores import Store
from quorate.remote.command import Ticket

FOLLOWER_WAIT_S, FOLLOWER_POLL_S = 10.0, 0.1
COMPARED_BACKUPS = 10
UNSEEN_CAUSES = frozenset({"compacted", "missing-revision"})  # of a gap in which any history may have taken place


@dataclass(frozen=True)
class EarlierBackups:
    """The backups and restores of a cluster in the stores that answer, and the setback that its revision shows."""

    indexes: Mapping[str, BackupIndex]  # by store
    index: BackupIndex  # all of them in one
    lineages: tuple[Lineage, ...]
    records: ClusterRecords
    setback: Setback | None


@dataclass(frozen=True)
class SetbackCheck:
    """Reads what this machine has recorded. `read_follower` gives None for a cluster without a follower."""

    read_follower: Callable[[str], FollowerState | None] = lambda _cluster: None
    read_clock: Callable[[str, float], Mapping[str, int]] = lambda _cluster, _since: {}
    is_own_restore: Callable[[Lineage], bool] = lambda _link: True
    read_note: Callable[[str], NotedSetback | None] = lambda _cluster: None
    keep_note: Callable[[str, NotedSetback], None] = lambda _cluster, _note: None
    read_samples: Callable[[str, float], tuple[RevisionSample, ...]] | None = None  # of the revision clock

    def wait_for_follower(self, cluster: str, clock: Clock, tick: Heartbeat) -> None:
        """Wait until a follower that has just connected has compared the cluster with its log.

        Only it notices other data under a revision that the cluster has reached again.
        """
        deadline = start_deadline(clock, FOLLOWER_WAIT_S, tick)
        while not deadline.is_over and (follower := self.read_follower(cluster)):
            if follower.member or follower.is_stale(clock.time()):
                return
            deadline.pause("waiting for the change log", FOLLOWER_POLL_S)

    def find_unwatched_chain(self, cluster: str, reference: Manifest, now: float) -> str | None:
        """Return None if Quorate has watched the cluster since the reference. Else return the chain that ends there.

        The chain is "" for a cluster without a change log.
        """
        if follower := self.read_follower(cluster):
            ends = (each for each in follower.gaps if each.cause in UNSEEN_CAUSES and not each.closed_at)
            return next((each.chain for each in ends), None)
        if self.read_samples is None:
            return None
        with suppress(QuorateError):
            since = reference.created_at.timestamp()
            if is_watched(self.read_samples(cluster, since), reference.cluster_id, since, now):
                return None
        return ""

    def read_records(
        self, cluster: str, index: BackupIndex, lineages: tuple[Lineage, ...], signers: TrustedSigners, now: float
    ) -> ClusterRecords:
        trusted = select_newest_trusted(index, signers)
        counting = prefer_own_backups([each for each in trusted if each.counts and each.id not in index.quarantined])
        follower, heights = self.read_follower(cluster) or FollowerState(cluster), dict[str, int]()
        with suppress(QuorateError):  # a damaged clock prevents no backup
            heights.update(self.read_clock(cluster, get_clock_start(counting, now)))
        links = tuple(replace(each, is_own=self.is_own_restore(each)) for each in lineages)
        manifests = trusted if counting else index.manifests
        note = self.read_note(cluster)
        return ClusterRecords(manifests, counting, links, heights, follower.wipes, follower.head, note)


def select_newest_trusted(index: BackupIndex, signers: TrustedSigners) -> tuple[Manifest, ...]:
    """Select the trusted backups since the last few that count. A store may have thousands of signatures to check."""
    found, missing, quarantined = list[Manifest](), COMPARED_BACKUPS, index.quarantined
    for each in reversed(index.manifests):
        if not missing:
            break
        if not find_untrusted_backups((each,), signers):
            found.append(each)
            missing -= each.counts and not (each.is_imported or each.is_taken_alone or each.id in quarantined)
    return tuple(reversed(found))


def prove_setback(records: ClusterRecords, choice: BackupSource, read_revision: Callable[[], int]) -> Setback | None:
    """Find the setback of the chosen member's cluster. `read_revision` reads through the quorum.

    The records may have grown since the member was chosen. So a lower revision counts only if it is read again.
    """
    if recorded := records.find_setback(choice.cluster_id):
        return recorded
    if choice.alone or not records.find_setback(choice.cluster_id, choice.revision):
        return None
    return records.find_setback(choice.cluster_id, read_revision())


# Compare a new snapshot with the last recorded state, if Quorate has not watched the cluster in between.
# Machines that were rolled back meanwhile may have passed the old revision again, and etcd may have compacted the
# history that would show it. Only the records that are left then tell the two histories apart.

CONTINUITY_CHECK = "continuity"  # in `unchecked` of a manifest, if the two could not be compared


@dataclass(frozen=True)
class ContinuityCheck:
    services: Services
    request: BackupRequest
    ticket: Ticket

    def find_setback(self, key: str, reference: Manifest, store: Store, chain: str) -> Setback | None:
        """Return the recorded state if the snapshot at `key` cannot have come from it.

        That state is the reference, which lies in `store`, together with what a `chain` of the log has after it.
        """
        recorded = self._read_recorded_state(reference, store, chain)
        request, services = self.request, self.services
        stored = services.stores.at(request.store, self.ticket).get(key)
        clear = decrypt_stream(services.cipher, stored, request.recipients, request.identities, key)
        present = collect_live_records(self._index(decompress_zstd(clear, key)))
        return None if is_continuation(recorded, present) else Setback(reference.cluster_id, recorded.revision)

    def _read_recorded_state(self, reference: Manifest, store: Store, chain: str) -> LiveRecords:
        identities = self.request.identities
        log = open_change_log(self.services, store, self.request.cluster, identities, self.ticket)
        read_reference = partial(read_snapshot, log.store, self.services.cipher, reference, identities)
        segments = next((each.cover for each in log.read_index().chains if each.id == chain), ()) if chain else ()
        if segments and (last := segments[-1].last) > reference.revision:
            index = self._index(read_reference())
            with suppress(Corrupt, Missing):  # then the backup alone is compared
                index.apply_log(lambda: log.read_transactions(chain, after=reference.revision, until=last), last)
                return collect_live_records(index)
        return collect_live_records(self._index(read_reference()))

    def _index(self, snapshot: Iterator[bytes]) -> KeyIndex:
        return index_backup(snapshot, self.services.fold_directory, self.services.tick)
