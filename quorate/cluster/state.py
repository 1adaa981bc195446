"""The observed state of a cluster, with all its nodes and members at one moment."""

from dataclasses import dataclass, field, replace
from datetime import datetime
from enum import Enum
from typing import Final, Literal

from quorate.backup.catalogue import Manifest, Setback, prefer_own_backups
from quorate.backup.signatures import UntrustedBackup, list_untrusted_backups
from quorate.backup.snapshot_file import FoundSnapshot
from quorate.backup.store_listing import StoreGap
from quorate.cluster.outside_members import OutsideSurvey
from quorate.common.errors import NoAnswer
from quorate.continuous.changes import Moment
from quorate.continuous.follower_state import FollowerState, LogHead
from quorate.continuous.moment_survey import MomentSurvey
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.latencies import NODE_RECORDS, ClusterVitals, DatabaseFigures
from quorate.etcd.members import EtcdStatus, HashKV, ListedMember, compute_quorum
from quorate.etcd.membership import get_member_list
from quorate.etcd.revision_clock import RevisionSample
from quorate.node.distributions.start_checks import StartFindings
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.probe import NodeState

# The three results of a question in a survey: an answer, `NoAnswer` with the reason, or `NOT_ASKED`.


class NotAsked(Enum):
    """The survey had no reason to ask. That says nothing about the cluster."""

    NOT_ASKED = "not asked"

    def __bool__(self) -> Literal[False]:
        return False


class Passed(Enum):
    """The answer of a check that found no problem."""

    PASSED = "passed"


NOT_ASKED: Final = NotAsked.NOT_ASKED
PASSED: Final = Passed.PASSED
type Answer[T] = T | NoAnswer | NotAsked


def get_answer[T, D](answer: Answer[T], default: D) -> T | D:
    """Return the answer, or the default if the question failed or was not asked."""
    return default if isinstance(answer, NoAnswer | NotAsked) else answer


def get_failure(answer: Answer[object]) -> str:
    """Return why the question failed; "" if it was answered or not asked."""
    return answer.reason if isinstance(answer, NoAnswer) else ""


def build_check_result(problem: str) -> Passed | NoAnswer:
    return NoAnswer(problem) if problem else PASSED


# `ClusterState`, and the values that it consists of.


@dataclass(frozen=True, slots=True)
class Lineage:
    """One restore, as a link from the old cluster id to the new one.

    `served_revision` is the first revision that it served; 0 if it is unknown.
    """

    operation: str
    before: str
    after: str
    served_revision: int
    restored_revision: int = 0  # of the data that was restored
    is_admitted: bool = True  # clients were let into the new cluster, so the old id is replaced
    ended_at: float = 0.0  # 0 if it is unknown
    is_own: bool = True  # this machine has the record too; the one in the store is not signed


@dataclass(frozen=True, slots=True)
class BackupListing:
    """The backups of a cluster in all its stores that have answered."""

    manifests: tuple[Manifest, ...] = ()
    untrusted: dict[str, str] = field(default_factory=dict)  # by id, why a backup has no trusted signature
    quarantined: dict[str, str] = field(default_factory=dict)  # by id, when a backup was found damaged
    proved_at: datetime | None = None  # the last proof in the sandbox
    compared_at: float = 0.0  # when a cached listing was last compared with the store; 0: just now
    older_count: int = 0  # backups in the store that are not among `manifests`
    listed_at: float = field(default=0.0, compare=False)  # 0 if unknown
    unread_stores: dict[str, str] = field(default_factory=dict)  # by name, why it gave no answer
    gaps: tuple[StoreGap, ...] = ()  # as this machine has recorded them
    trusted_keys: tuple[str, ...] = ()  # those of `trust`, or else the key of this machine
    damaged_bundles: frozenset[str] = frozenset()  # the ids of their backups

    @property
    def counting(self) -> tuple[Manifest, ...]:
        """The snapshots that `latest` may choose."""
        return prefer_own_backups(self.foldable)

    @property
    def foldable(self) -> tuple[Manifest, ...]:
        """The snapshots that a moment may be folded from. An import is one of them once it was restored."""
        out = self.discounted
        return tuple(each for each in self.manifests if each.counts and each.id not in out)

    @property
    def discounted(self) -> frozenset[str]:
        """The ids of snapshots that are only used when requested by id."""
        return frozenset((*self.untrusted, *self.quarantined))


@dataclass(frozen=True, slots=True)
class OutageDetails:
    """The extra answers of the nodes. A survey asks for them if a member is silent or the quorum is lost."""

    disks: dict[str, LogPosition | NoAnswer] | NotAsked = NOT_ASKED  # where the log of each member ends
    dials: dict[str, dict[str, str] | NoAnswer] | NotAsked = NOT_ASKED  # by node and `host:port`
    snapshot_files: dict[str, tuple[FoundSnapshot, ...] | NoAnswer] | NotAsked = NOT_ASKED  # without a quorum
    blank_members: tuple[str, ...] = ()  # without a quorum: those whose only data is what a failed start has created
    bare_revisions: dict[str, int] = field(default_factory=dict)  # of the databases whose log cannot be read
    hashes: dict[str, HashKV | NoAnswer] = field(default_factory=dict)  # only under the alarm CORRUPT
    is_kept: bool = False  # `disks` describes the data that an operation has kept, and not the present data


@dataclass(frozen=True, slots=True)
class WriteStop:
    """A cluster takes no writes. The times are those of this machine."""

    stopped_at: float  # it has taken none after this time
    seen_at: float  # of the last look
    log_ends: dict[str, tuple[str, int]]  # by member, the cluster id and the last index of its log at that look


@dataclass(frozen=True, slots=True)
class NotedSetback:
    """A setback that this machine has proved. The note is needed if a store lacks the backup that records it."""

    setback: Setback
    serving_id: str  # of the cluster that has gone back
    reference_age: tuple[float, ...]  # of the newest backup that counted; a later one ends the setback


@dataclass(frozen=True, slots=True)
class LastWrites:
    """The last writes, which show what each source would lose. A survey asks if a restore may be needed."""

    latest_moment: Answer[Moment | None] = NOT_ASKED  # None: the change log has no moment
    suspect_moment: Answer[MomentSurvey | None] = NOT_ASKED  # that moment; None unless too many of its keys are gone
    samples: Answer[tuple[RevisionSample, ...]] = NOT_ASKED  # of the revision clock, since the newest backup
    follower: FollowerState | NotAsked | None = NOT_ASKED  # None: this machine knows no follower
    earlier_stop: WriteStop | None = None  # as an earlier look from this machine has seen it
    log_head: LogHead | None = None  # as the follower had published it before the members were asked
    noted_setback: NotedSetback | None = None
    has_untrusted_log: bool = False  # the store has a chain whose signer is not trusted


@dataclass(frozen=True, slots=True)
class RestoreChecks:
    """The checks that the plan of a restore asks for. `quorate doctor` asks for the first two as well."""

    refused_forwarding: dict[str, str] | NotAsked = NOT_ASKED  # by node, why its sshd forwards no port to etcd
    unreachable_members: dict[str, str] | NotAsked = NOT_ASKED  # those that cannot be reached directly either
    unreadable_backups: dict[str, str] | NotAsked = NOT_ASKED  # by id, why the requested backup cannot be opened
    installed_versions: dict[str, str | NoAnswer] | NotAsked = NOT_ASKED  # by node, if no member tells etcd's version
    kubeconfig: Answer[Passed] = NOT_ASKED  # whether the inventory's kubeconfig can verify the API servers
    moment_survey: MomentSurvey | NotAsked = NOT_ASKED  # of the requested moment
    fold_room: Answer[Passed] = NOT_ASKED  # whether this machine has the room to fold that moment
    bootstrap: StartFindings | NotAsked = NOT_ASKED  # whether the servers of K3s or RKE2 would start on the data
    etcd_program: Answer[Passed] = NOT_ASKED  # whether Quorate has an etcd that can replay a server's data
    outside: OutsideSurvey | NotAsked = NOT_ASKED  # the members that some list names and the inventory lacks


@dataclass(frozen=True, slots=True)
class Absences:
    """The nodes that the plan of a restore takes as gone, by the word of a person or of an earlier restore."""

    powered_off: dict[str, str] = field(default_factory=dict)  # by node, the evidence
    left_out: tuple[str, ...] = ()  # members that are gone for good


NO_BACKUPS = BackupListing()


@dataclass(frozen=True, slots=True)
class ClusterState:
    """Everything that one survey observed; nodes and members are by name.

    A field tells an answer from `NoAnswer` and from `NOT_ASKED`. A property gives only what is known.
    """

    # Every survey asks the nodes and the members.
    nodes: dict[str, NodeState | NoAnswer]
    etcd: dict[str, EtcdStatus | NoAnswer]
    reads: dict[str, int] = field(default_factory=dict)  # revisions of linearizable reads, which need a quorum
    read_errors: dict[str, str] = field(default_factory=dict)
    late_reads: frozenset[str] = frozenset()  # members whose read timed out
    certificates: dict[str, dict[str, tuple[Certificate, ...]]] = field(default_factory=dict)  # by node and file
    asked_at: float = 0.0  # by this machine's clock; 0 if unknown
    timeout_s: float = 0.0  # how long the survey waited for each answer; 0 for the usual short limits
    # Every survey asks the store and this machine.
    listing: Answer[BackupListing] = NOT_ASKED
    lineages: tuple[Lineage, ...] = ()  # read with `listing`, which tells whether that has failed
    clock: Answer[dict[str, int]] = NOT_ASKED  # by cluster id, the highest revision on the revision clock
    recent_clock: Answer[dict[str, int]] = NOT_ASKED  # the same, since the newest backup that counts
    left_out_by: dict[str, str] = field(default_factory=dict)  # by member, the restore that left it out
    # Only some surveys ask.
    own_addresses: frozenset[str] | NotAsked = NOT_ASKED  # of this machine; asked if nodes see only a jump host
    vitals: ClusterVitals | NotAsked = NOT_ASKED  # asked for a person who reads the diagnosis
    outage: OutageDetails = OutageDetails()
    writes: LastWrites = LastWrites()
    restore: RestoreChecks = RestoreChecks()
    absences: Absences = field(default_factory=Absences)

    def get_database_figures(self, name: str) -> DatabaseFigures:
        metrics = self.vitals.members.get(name) if self.vitals else None
        return metrics.database if metrics else DatabaseFigures()

    @property
    def store_error(self) -> str:
        return get_failure(self.listing)

    @property
    def backups(self) -> BackupListing:
        return get_answer(self.listing, NO_BACKUPS)

    @property
    def manifests(self) -> tuple[Manifest, ...]:
        return self.backups.manifests

    @property
    def counting(self) -> tuple[Manifest, ...]:
        return self.backups.counting

    @property
    def clock_revisions(self) -> dict[str, int]:
        """A damaged revision clock counts as empty, so that it prevents no restore."""
        return get_answer(self.clock, {})

    @property
    def log_positions(self) -> dict[str, LogPosition | NoAnswer]:
        return self.outage.disks or {}

    @property
    def refused_forwarding(self) -> dict[str, str]:
        return self.restore.refused_forwarding or {}

    @property
    def known_vitals(self) -> ClusterVitals:
        """The details. If no member has counted the Nodes, their number is that of the newest backup."""
        if not self.vitals or self.vitals.nodes is not None:
            return self.vitals or ClusterVitals()
        own = [each for each in self.manifests if each.counts and each.cluster_id in self.related()]
        newest = max(own, key=lambda each: each.created_at, default=None)
        counted = newest.live.get(NODE_RECORDS) if newest else None
        return replace(self.vitals, nodes=counted.keys) if counted else self.vitals

    @property
    def answering(self) -> dict[str, EtcdStatus]:
        return {name: seen for name, seen in self.etcd.items() if isinstance(seen, EtcdStatus)}

    @property
    def silent_members(self) -> tuple[str, ...]:
        """The members that do not answer, except those that a restore has left out."""
        return tuple(sorted(self.etcd.keys() - self.answering.keys() - self.left_out_by.keys()))

    @property
    def reachable(self) -> dict[str, NodeState]:
        return {name: seen for name, seen in self.nodes.items() if isinstance(seen, NodeState)}

    @property
    def unreachable(self) -> dict[str, NoAnswer]:
        return {name: seen for name, seen in self.nodes.items() if isinstance(seen, NoAnswer)}

    @property
    def has_quorum(self) -> bool:
        return bool(self.reads)

    @property
    def corrupt_ids(self) -> frozenset[str]:
        """The member ids for which the alarm CORRUPT is raised."""
        return frozenset(id_ for each in self.answering.values() for id_, kind in each.alarms if kind == "CORRUPT")

    @property
    def has_majority(self) -> bool:
        """Tell whether a majority follows one leader. Under CORRUPT no read succeeds that could show it."""
        leaders = [each.leader for each in self.answering.values() if each.leader and self.corrupt_ids]
        return self.has_quorum or any(leaders.count(each) >= self.quorum for each in leaders)

    @property
    def is_write_stop_seen(self) -> bool:
        """Tell whether too many members are off, have no leader, or have a closed port on a node that answers."""
        stopped = [
            name
            for name, etcd in self.etcd.items()
            if name in self.absences.powered_off
            or (not etcd.leader if isinstance(etcd, EtcdStatus) else etcd.is_refused and name in self.reachable)
        ]
        return self.voters - len(stopped) < self.quorum

    @property
    def now(self) -> float:
        """The latest time on the nodes' own clocks; 0 if no node answers."""
        return max((node.now for node in self.reachable.values()), default=0.0)

    @property
    def cluster_ids(self) -> tuple[str, ...]:
        return tuple(sorted({seen.cluster_id for seen in self.answering.values()}))

    @property
    def cluster_id(self) -> str:
        """The cluster id of all answering members; "" if none answers or they disagree."""
        return self.cluster_ids[0] if len(self.cluster_ids) == 1 else ""

    @property
    def listed_voters(self) -> tuple[ListedMember, ...]:
        """The voters of etcd's own list; none if no member answers, or one of another cluster does.

        There are none behind one address either, because no survey can ask them.
        """
        if any(each.shares_address for each in self.answering.values()):
            return ()
        if not self.cluster_id or any(each.cluster_id not in self.related() for each in self.counting[-1:]):
            return ()
        return tuple(row for row in get_member_list(self.answering) if not row.learner)

    @property
    def voters(self) -> int:
        """The number of voters by etcd's own list, else by the inventory."""
        return len(self.listed_voters) or len(self.etcd)

    @property
    def quorum(self) -> int:
        return compute_quorum(self.voters)

    @property
    def hides_majority(self) -> bool:
        """Return whether uninspected nodes are a majority, of the inventory or of etcd's own list."""
        listed = sum(row.name in self.unreachable for row in self.listed_voters)
        return len(self.unreachable) >= compute_quorum(len(self.etcd)) or listed >= self.quorum

    def list_passed_over(self, chosen: Manifest | None) -> tuple[UntrustedBackup, ...]:
        """List the untrusted backups that are newer than the chosen one, and than all of this cluster that count."""
        ids = self.related()
        counting = (each for each in self.counting if each.cluster_id in ids)
        return list_untrusted_backups(self.manifests, self.backups.untrusted, (*counting, *filter(None, (chosen,))))

    def related(self) -> frozenset[str]:
        """Return every cluster id that restores on record link with the observed one, or with the newest backup."""
        last = {each.cluster_id for each in self.counting[-1:]}
        ids = set(self.cluster_ids) or last
        if any(node.holder for node in self.reachable.values()):
            ids |= last  # an unfinished restore has not recorded its new id yet
        links = [(link.before, link.after) for link in self.lineages]
        while more := {one for pair in links if ids & set(pair) for one in pair if one} - ids:
            ids |= more
        return frozenset(ids)

    def high_water(self) -> int:
        """Return the highest revision known to have been served.

        One of a foreign cluster only makes the bump larger.
        """
        latest = get_answer(self.writes.latest_moment, None)
        return max(
            [
                *(seen.revision for seen in self.answering.values()),
                *(each.revision for each in self.manifests),
                *(link.served_revision for link in self.lineages),
                *self.clock_revisions.values(),
                latest.revision if latest else 0,
            ],
            default=0,
        )
