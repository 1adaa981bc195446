"""The observed state of a cluster, with all its nodes and members at one moment."""

from dataclasses import dataclass, field
from datetime import datetime

from quorate.backup.catalogue import Manifest, prefer_own_backups
from quorate.backup.untrusted_backups import UntrustedBackup, list_untrusted_backups
from quorate.continuous.changes import Moment
from quorate.continuous.follower_state import FollowerState
from quorate.continuous.moment_survey import MomentSurvey
from quorate.database.wal import LogPosition
from quorate.distributions.start_checks import StartFindings
from quorate.errors import NoAnswer
from quorate.etcd.latencies import ClusterVitals
from quorate.etcd.members import EtcdStatus, ListedMember, compute_quorum
from quorate.etcd.membership import get_member_list
from quorate.etcd.revision_clock import RevisionSample
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.probe import NodeState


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


@dataclass(frozen=True, slots=True)
class ClusterState:
    """Everything that one survey observed; nodes and members are by name.

    `reads` holds linearizable reads, which succeed only with a quorum.
    """

    nodes: dict[str, NodeState | NoAnswer]
    etcd: dict[str, EtcdStatus | NoAnswer]
    reads: dict[str, int] = field(default_factory=dict)
    unread: dict[str, str] = field(default_factory=dict)  # why a linearizable read failed
    manifests: tuple[Manifest, ...] = ()
    lineages: tuple[Lineage, ...] = ()
    store: str = ""  # why the store cannot be read, or ""
    disks: dict[str, LogPosition | NoAnswer] = field(default_factory=dict)  # read only without a quorum
    certificates: dict[str, dict[str, tuple[Certificate, ...]]] = field(default_factory=dict)  # by node and file
    dials: dict[str, dict[str, str]] = field(default_factory=dict)  # by node and `host:port`; without a quorum only
    us: frozenset[str] = frozenset()  # this machine's addresses towards the members, if no node can report them
    off: dict[str, str] = field(default_factory=dict)  # nodes that a person says are off, with their evidence
    doubted: dict[str, str] = field(default_factory=dict)  # snapshots without a trusted signature, and why
    quarantined: dict[str, str] = field(default_factory=dict)  # snapshots that were found damaged, and when
    proved: datetime | None = None  # when a backup was last proved in the sandbox
    sealed: dict[str, str] = field(default_factory=dict)  # why the requested snapshot cannot be decrypted
    kubeconfig: str = ""  # why the inventory's cannot be used; checked only for a restore
    clocked: int = 0  # the highest revision on the revision clock, of any cluster id
    clock: dict[str, int] = field(default_factory=dict)  # the same by cluster id
    asked_at: float = 0.0  # when the members were asked, by this machine's clock; 0 if unknown
    compared: float = 0.0  # when the cached catalogue was last compared with the store; 0: just now
    older: int = 0  # backups in the store that are not among `manifests`
    unforwarded: dict[str, str] = field(default_factory=dict)  # nodes whose sshd forwards no port to etcd
    unreached: dict[str, str] = field(default_factory=dict)  # those whose etcd cannot be reached directly either
    vitals: ClusterVitals = field(default_factory=ClusterVitals)  # read only for a person's survey
    left_out: tuple[str, ...] = ()  # members that the plan leaves out, because they are gone for good
    left_out_by: dict[str, str] = field(default_factory=dict)  # by name, the restore that left a member out
    late_reads: frozenset[str] = frozenset()  # members whose linearizable read timed out
    installed: dict[str, str] = field(default_factory=dict)  # etcd's version by node, if no member answers for it
    timeout_s: float = 0.0  # how long the survey waited for each answer; 0 for the usual short limits
    latest_moment: Moment | None = None  # of the change log; read only if a restore may be needed
    suspect_moment: MomentSurvey | None = None  # that moment, if too many of its keys are gone
    is_log_asked: bool = False  # for `latest_moment`, also if the store was too slow to tell it
    moment_survey: MomentSurvey | None = None  # of the moment that a restore asks for
    samples: tuple[RevisionSample, ...] = ()  # since the newest backup; read only if a restore may be needed
    follower: FollowerState | None = None  # the same
    fold_problem: str = ""  # why this machine has no room to fold that moment
    bootstrap: StartFindings | None = None  # of the servers of K3s and RKE2; examined only for a restore

    @property
    def answering(self) -> dict[str, EtcdStatus]:
        return {name: seen for name, seen in self.etcd.items() if isinstance(seen, EtcdStatus)}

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
    def is_write_stop_seen(self) -> bool:
        """Whether too many members are off, have no leader, or have a closed port on a node that answers."""
        stopped = [
            name
            for name, etcd in self.etcd.items()
            if name in self.off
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
        """The voters of etcd's own list; none if no member answers, or one of another cluster does."""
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
        return frozenset((*self.doubted, *self.quarantined))

    def list_passed_over(self, chosen: Manifest | None) -> tuple[UntrustedBackup, ...]:
        """List the untrusted backups that are newer than the chosen one, and than all of this cluster that count."""
        ids = self.related()
        counting = (each for each in self.counting if each.cluster_id in ids)
        return list_untrusted_backups(self.manifests, self.doubted, (*counting, *filter(None, (chosen,))))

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
        return max(
            [
                *(seen.revision for seen in self.answering.values()),
                *(each.revision for each in self.manifests),
                *(link.served_revision for link in self.lineages),
                self.clocked,
                self.latest_moment.revision if self.latest_moment else 0,
            ],
            default=0,
        )
