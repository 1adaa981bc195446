"""The part of a plan that is approved by its digest: steps, snapshot and the plan of each node.

The digest covers the approvers' keys, so an edit of the inventory cannot make somebody an approver of an open plan.
"""

import hashlib
from dataclasses import dataclass, field, replace
from typing import Annotated, Any, Literal
from urllib.parse import urlsplit

from quorate.backup.snapshot_file import SnapshotFile
from quorate.cluster.data_source import MemberSource
from quorate.common.audit import canonical_json
from quorate.common.digest_fields import Added, Coverage, InnerFields, NotApproved, dump_covered_fields
from quorate.common.released_strings import encode_step_title
from quorate.common.ssh_signatures import Signer
from quorate.continuous.changes import Moment
from quorate.engine.undeletion import Reversion, Undeletion
from quorate.etcd.members import EtcdTarget
from quorate.inventory.same_cluster import is_loopback
from quorate.inventory.stores import Store
from quorate.node.controllers import LeaderElection
from quorate.node.data.data_directory import DataDir, NodeClaim
from quorate.node.facts.file_listing import TextSearch
from quorate.node.facts.needed_programs import StoredTool
from quorate.node.firewall.api_drain import ApiDrain
from quorate.node.firewall.block_removed import BlockedAddresses
from quorate.node.firewall.client_firewall import ClientFirewall, PeerFirewall
from quorate.node.flags.flag_edit import SettingsEdit
from quorate.node.join.kubeadm_join import JoinSettings
from quorate.node.join.member_join import JoinFile, JoiningEtcd
from quorate.node.programs.etcd_release import EtcdRelease
from quorate.node.programs.restore_tool import ImagePrograms, UploadedTool
from quorate.node.supervision.supervised_processes import SupervisedProcess
from quorate.node.tls.leaf_files import OtherEtcd
from quorate.node.tls.leaf_renewal import AuthorityKey, AuthorityPlaces, LeafRenewal
from quorate.remote.command import Node
from quorate.runbooks.row import Abilities
from quorate.runbooks.table import get_abilities

# What a step of rolling work does, beyond its verb and its member. It is approved with the plan.


@dataclass(frozen=True, slots=True)
class FormerAddress:
    """Where a member is before it gets the addresses of the inventory."""

    member: str
    peer_urls: tuple[str, ...] = ()
    client_url: str = ""  # "" if it already answers at the new one


@dataclass(frozen=True, slots=True)
class StepDetail:
    """Each step has only the fields that it needs."""

    serving: tuple[str, ...] = ()  # the voters that have to serve before the step
    member_id: str = ""  # that is removed or updated
    joiner: JoiningEtcd | None = None
    restarts: tuple[str, ...] = ()  # roles of the processes on the member's node, in this order
    edit: SettingsEdit | None = None  # of the first of them
    moved: FormerAddress | None = None
    release: EtcdRelease | None = None
    authority: AuthorityPlaces | None = None
    urls: tuple[str, ...] = ()  # of members: to dial, or to record for kubeadm
    drains: Added[tuple[ApiDrain, ...]] = ()  # API servers that use other members during the step
    join: Added[JoinSettings | None] = None  # of a node that kubeadm joins
    # Differences between a new node and the present ones that a person has accepted.
    accepted: Added[tuple[str, ...]] = ()
    other_etcds: Added[tuple[OtherEtcd, ...]] = ()  # on all nodes; each restarts after the member beside it


# The part of a plan that starts one member first, and lets the others join it.


@dataclass(frozen=True, slots=True)
class WaitingNode:
    """A node that stays fenced and without data until its member joins."""

    member: str
    joiner: JoiningEtcd  # it names all members; a step drops those that the cluster does not have then
    blocked: BlockedAddresses  # on the other nodes, if a person skips its join
    client_urls: tuple[str, ...]  # they then leave --etcd-servers


@dataclass(frozen=True, slots=True)
class FirstMember:
    """The member that serves first, and the others in the order of their joins."""

    member: str
    waiting: tuple[WaitingNode, ...]
    api_nodes: tuple[str, ...] = ()  # whose API server names the first member by an address that others reach too

    @property
    def early_nodes(self) -> tuple[str, ...]:
        """The nodes whose control plane starts before any join."""
        return tuple(dict.fromkeys((self.member, *self.api_nodes)))

    def get_waiting(self, member: str) -> WaitingNode:
        return next(each for each in self.waiting if each.member == member)


@dataclass(frozen=True, slots=True)
class LastAnswer:
    """The last answer of the member whose data is restored."""

    revision: int
    applied_index: int
    keys: int | None = None  # their number at that revision; None if they were not counted


def format_skip_file(member: str) -> str:
    """Name the file that tells an adoption of a skipped join. It holds the member's name."""
    return f"skipped-{member}"


# The part of a node's plan that only a restore onto new machines has.


@dataclass(frozen=True, slots=True)
class SiteMachine:
    """A member of the lost cluster or of the new one, with its names and addresses."""

    name: str
    host: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    node_name: str = ""  # of a new machine: the name under which its kubelet registers
    template: str = ""  # of a new machine: the old member whose files it gets

    @property
    def hosts(self) -> tuple[str, ...]:
        """The names and addresses at which others reach it; those of its clients come first."""
        hosts = (*(urlsplit(url).hostname or "" for url in self.client_urls + self.peer_urls), self.host)
        return tuple(dict.fromkeys(each for each in hosts if not is_loopback(each)))

    @property
    def names(self) -> tuple[str, ...]:
        """Everything that a certificate or a Node may call it."""
        return tuple(dict.fromkeys(filter(None, (self.name, self.node_name, *self.hosts))))


@dataclass(frozen=True, slots=True)
class SiteMove:
    """The machines before and after, and what one node gets beside its files."""

    old: tuple[SiteMachine, ...]
    new: tuple[SiteMachine, ...]
    authority: tuple[str, ...] = ()  # references to the certificate and the key in `etcd.authority`
    # They stay stopped until a thaw.
    controllers: Annotated[tuple[SupervisedProcess, ...], InnerFields(Coverage.ALWAYS, "moved_root")] = ()
    enables: tuple[str, ...] = ()  # units that start at boot on the old machine, and not yet on this one
    has_kubelet: bool = False
    # The fields below are only for a distribution, whose one process runs etcd and the controllers.
    held: Added[tuple[str, ...]] = ()  # the controllers that its settings switch off until a thaw
    # Missing credentials of Quorate: the reference, and the server's file.
    fetches: Added[tuple[tuple[str, str], ...]] = ()
    # Paths that do not exist yet, that the server writes, and that an undo removes.
    leftovers: Added[tuple[str, ...]] = ()
    # The fields below are only for a cluster with a load balancer or a virtual IP.
    endpoint: Added[tuple[str, ...]] = ()  # its old host and its new one, if it changes
    endpoint_pods: Added[tuple[str, ...]] = ()  # the manifests that serve it, which the restore starts
    endpoint_url: Added[str] = ""  # at which they answer then

    @property
    def stopped_controllers(self) -> tuple[str, ...]:
        return (*(each.unit for each in self.controllers), *self.held)

    def get_new_machine(self, name: str) -> SiteMachine:
        return next(each for each in self.new if each.name == name)

    def find_successor(self, old: SiteMachine, own: SiteMachine) -> SiteMachine:
        """Return the machine that takes the place of an old one in the files of `own`; `own` if none does.

        If the backup lacks the files of some old machines, several new ones have the same template. The further ones
        take the places of those old machines.
        """
        successors = {each.template: each for each in reversed((own, *self.new))}
        further = [each for each in self.new if each not in successors.values()]
        vacant = [each.name for each in self.old if each.name not in successors]
        return (successors | dict(zip(vacant, further, strict=False))).get(old.name, own)

    def list_added_machines(self) -> tuple[SiteMachine, ...]:
        """List the new machines that take the place of no old one in the files of the others."""
        successors = [self.find_successor(old, self.new[0]) for old in self.old]
        return tuple(each for each in self.new if each not in successors)

    def list_former_names(self) -> tuple[str, ...]:
        """List the names and addresses that only the old machines have."""
        present = {name for each in self.new for name in each.names}
        return tuple(sorted({name for each in self.old for name in each.names} - present))


# `ApprovedPlan`, and the parts that most runbooks use.

# `source`: the member whose data is restored; `rehearsal`: the member on whose node staged data is tried; `member`:
# the member that is replaced; `first`: the member that serves first, or the control planes that reach it.
StepPlace = Literal["node", "cluster", "source", "rehearsal", "member", "first"]


@dataclass(frozen=True, slots=True)
class Step:
    """One row of a plan. Rolling work has a step for each member, so that each can be retried, skipped and undone."""

    key: str  # unique in the plan; progress, holds and the claims on the nodes name the step by it
    title: str  # given as a person reads it, and held as it is stored; `reword_step_title` gives it back
    verb: str  # the name of the activity that carries it out
    place: StepPlace = "node"  # by default the activity runs for every node, side by side
    roles: str = "etcd"  # its processes; with "control-plane" it leaves out the nodes that have none
    undo: str = ""  # the name of the activity that reverses it; "" if an undo passes it by
    patience_s: float = 60.0  # the time limit of one attempt; all attempts together have about twice as long
    expected_s: float = 1.0  # a guess of its duration; `Plan.estimate` has one from measurements
    commits: bool = False  # the first such step is the point of no return: from it on a failure holds
    admits: Added[bool] = False  # clients may write from this step on, so restored data is no longer rolled back
    # Its undo is left out once a step that commits has begun: etcd may have run on its data.
    keeps: Added[bool] = False
    may_skip: Added[bool] = False  # a person may choose `skip` if it is held
    member: Added[str] = ""  # the only member that the step is about; "" leaves that to `place`
    detail: Added[StepDetail | None] = None  # further input of a step of rolling work
    # It runs at the same time as the step before it. It has no undo, and claims none of that step's nodes.
    is_beside: Added[bool] = False

    def __post_init__(self) -> None:
        object.__setattr__(self, "title", encode_step_title(self.title, verb=self.verb, place=self.place))


@dataclass(frozen=True, slots=True)
class SnapshotRef:
    """The chosen snapshot, and the sizes and hashes that identify it."""

    id: str
    key: str
    revision: int
    cluster_id: str
    created_at: str
    size_bytes: int
    sha256: str
    db_sha256: str
    stored_bytes: int
    stored_sha256: str
    etcd_version: str
    keys: dict[str, int] = field(default_factory=dict)
    compressed: bool = True
    recipients: Added[tuple[str, ...]] = ()  # age recipients it is encrypted for
    identities: Added[tuple[str, ...]] = ()  # references to the age identities that decrypt it
    is_time_guessed: NotApproved[bool] = False  # `created_at` is empty, or only the modification time of a file
    is_examined: NotApproved[bool] = False  # Quorate has checked every page, and understood every record

    def __bool__(self) -> bool:
        return bool(self.id)


# Payloads, stored plans and the digest write "no snapshot" as one with empty fields. It is false.
NO_SNAPSHOT = SnapshotRef("", "", 0, "", "", 0, "", "", 0, "", "")


@dataclass(frozen=True, slots=True)
class MomentSource:
    """The moment that is restored, and the manifest of the backup that it is folded from."""

    # The times are measured: two daemons that store one revision note different ones.
    moment: Annotated[Moment, InnerFields(Coverage.NEVER, "not_before", "not_after")]
    manifest_key: str
    manifest_sha256: str


@dataclass(frozen=True, slots=True)
class BundleRef:
    """The bundle of node files beside a snapshot. It is encrypted for the same recipients."""

    key: str
    sha256: str
    stored_sha256: str


@dataclass(frozen=True, slots=True)
class NodePlan:
    """The plan of one node: its addresses, its processes, and the state it is to reach."""

    node: Node
    machine: str
    member: str
    peer_urls: tuple[str, ...]
    target: EtcdTarget
    # `before` is measured: a unit that crashes in a loop is in another state each time.
    etcd: Annotated[SupervisedProcess, InnerFields(Coverage.NEVER, "before")]
    # Released digests leave out an empty `moved_root` only for `etcd`.
    control: Annotated[
        tuple[SupervisedProcess, ...],
        InnerFields(Coverage.NEVER, "before"),
        InnerFields(Coverage.ALWAYS, "moved_root"),
    ]
    clients: ClientFirewall
    data_dir: str
    owner: str
    mode: str
    tool: str
    data_inode: NotApproved[str] = ""  # of the directory that is swapped, if it has a database; measured
    mounted: Added[bool] = False  # the data directory is a mount point: only the `member` directory in it is swapped
    wal_dir: Added[str] = ""
    wal_owner: Added[str] = ""
    wal_mode: Added[str] = ""
    removes: Added[tuple[str, ...]] = ()  # data kept by earlier operations that a tidy removes
    image: Added[str] = ""  # the image that `programs` are copied from, since they are not on the node
    programs: Added[tuple[str, ...]] = ()
    unlists: Added[tuple[TextSearch, ...]] = ()  # API server files that name members which are gone
    inherits: Added[str] = ""  # the aborted operation that still claims the node and gives way
    pushed: Added[StoredTool | None] = None  # a restore tool from the store
    pushed_etcd: Added[StoredTool | None] = None  # from there too, to read a copy of the data or to join
    lays: Added[tuple[tuple[str, str], ...]] = ()  # missing files: the path, and the entry of the bundle
    makes: Added[tuple[str, ...]] = ()  # missing folders of these files
    elections: Added[tuple[LeaderElection, ...]] = ()  # of controllers with their own leader election settings
    renews: Added[tuple[LeafRenewal, ...]] = ()  # certificates that are replaced, with their keys
    authorities: Added[tuple[AuthorityKey, ...]] = ()  # whose keys are on the node and may sign certificates
    note: NotApproved[str] = ""  # what runs, recorded for the time of a freeze; measured
    peers: NotApproved[PeerFirewall | None] = None  # closed while etcd starts; from measured flags
    site: Added[SiteMove | None] = None  # only in a restore onto new machines
    is_sudo_logged: NotApproved[bool] = False  # as in the node's state; measured

    @property
    def uploads(self) -> tuple[StoredTool, ...]:
        return tuple(each for each in (self.pushed, self.pushed_etcd) if each)

    @property
    def needs_programs(self) -> bool:
        """Tell whether the node gets programs for the time of the operation."""
        return bool(self.image or self.uploads)

    @property
    def database(self) -> str:
        return f"{self.data_dir}/member/snap/db"

    @property
    def log_directory(self) -> str:
        return self.wal_dir or f"{self.data_dir}/member/wal"

    def get_data_dir(self, operation: str) -> DataDir:
        """Return the paths of the data that an operation stages and keeps on this node."""
        home = NodeClaim(self.node.lock_dir, self.node.cluster, operation).home
        live = f"{self.data_dir}/member" if self.mounted else self.data_dir
        return DataDir(live, operation, home, mounted=self.mounted, wal_dir=self.wal_dir)

    def get_restore_tool_path(self, operation: str) -> str:
        home = self.get_data_dir(operation).home
        if self.pushed:
            return UploadedTool(self.pushed, home).path
        return ImagePrograms(self.image, self.programs, home).tool or self.tool


@dataclass(frozen=True, slots=True)
class MemberReplacement:
    """The member that is removed from the cluster and joins again with an empty directory."""

    member: str
    former: str  # its previous id; "" if the cluster no longer lists it
    joiner: JoiningEtcd
    join_file: Added[JoinFile | None] = None  # only for a server of a distribution, which joins by itself


@dataclass(frozen=True, slots=True)
class ApprovedPlan:
    """The approved part of a plan. It holds no measured values and no operation id.

    A new field, here or in any value inside, is `Added[...]` or `NotApproved[...]`, and has a default.
    """

    runbook: str  # its name
    cluster: str  # its name in the inventory
    cluster_id: str  # observed; "" if no member answers
    # The backup that is restored, or whose bundle is laid. Other runbooks have none.
    snapshot: SnapshotRef = field(default_factory=lambda: NO_SNAPSHOT, kw_only=True)
    store: Store  # that has the snapshot and gets the record; the digest covers only its URL
    shares: tuple[NodePlan, ...]  # the plan of each node that takes part
    steps: tuple[Step, ...]  # in the order in which they run
    bump: int = 0  # by how much the restore tool raises the revision; for 0 see `Plan.mark`
    overrides: tuple[str, ...] = ()  # ids of the gates that the request overrides, sorted
    people: int = 1  # how many have to approve, the requester included
    approvers: tuple[str, ...] = ()  # the names of those who may approve; empty if anyone may
    kubeconfig: str = ""  # a reference to the kubeconfig for `api_urls`; "" if no step asks Kubernetes
    api_urls: tuple[str, ...] = ()  # the API servers that steps ask
    source: Added[MemberSource | None] = None  # the member whose data is restored; `snapshot` then only describes it
    powered_off: Added[tuple[str, ...]] = ()  # NODE=EVIDENCE, each vouched for by a person
    without: Added[tuple[str, ...]] = ()  # members that are gone for good; they have no plan in `shares`
    # What the nodes block afterwards; None leaves their rules as they are.
    absent: Added[BlockedAddresses | None] = None
    # The keys of the approvers; if there are any, only signed approvals count.
    signers: Added[tuple[Signer, ...]] = ()
    # On whose node etcd runs on a copy of staged data, to test the login.
    # Released digests cover three of its added fields even when they are empty.
    rehearsal: Annotated[
        Added[MemberSource | None], InnerFields(Coverage.ALWAYS, "operation", "beside", "member")
    ] = None
    replaced: Added[MemberReplacement | None] = None  # only in `replace-member`; such a plan is never rolled back
    bundle: Added[BundleRef | None] = None  # the bundle of `snapshot`, if its files are laid
    undeletion: Added[Undeletion | None] = None  # only in `undelete`
    reversion: Added[Reversion | None] = None  # only in `revert`
    moment: Added[MomentSource | None] = None  # the step `fold` makes its snapshot; `snapshot` then only describes it
    file: Added[SnapshotFile | None] = None  # the command imports it; `snapshot` then only describes it
    first_member: Added[FirstMember | None] = None  # of a restore; without one, all members start together

    @property
    def abilities(self) -> Abilities:
        return get_abilities(self.runbook)

    def digest(self) -> str:
        return hashlib.sha256(canonical_json(self.dump_approved_fields()).encode()).hexdigest()

    def dump_approved_fields(self) -> dict[str, Any]:
        """Return everything that is approved as plain data."""
        return {**dump_covered_fields(self), "store": self.store.url}


def assign_step(step: Step, name: str, detail: StepDetail | None = None) -> Step:
    """Make the step of one member."""
    return replace(step, key=f"{step.key}:{name}", title=f"{step.title}: {name}", member=name, detail=detail)
