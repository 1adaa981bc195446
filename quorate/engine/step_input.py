"""The input of one step: at a node, or about the whole cluster."""

from dataclasses import dataclass, field, replace

from quorate.cluster.data_source import BARE, STAGED, MemberSource
from quorate.engine.approved_plan import (
    BundleRef,
    LastAnswer,
    MemberReplacement,
    MomentSource,
    NodePlan,
    SnapshotRef,
    StepDetail,
)
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.members import EtcdTarget
from quorate.inventory.models import Cluster
from quorate.inventory.stores import Store
from quorate.node.data.data_directory import DataDir, NodeClaim, OperationFiles
from quorate.node.data.directory_swap import DirectoryOwnership
from quorate.node.firewall.block_removed import BlockedAddresses, BlockRule
from quorate.node.flags.etcd_servers_flag import EtcdServersEdit
from quorate.node.join.member_join import MemberJoin
from quorate.node.leftovers import LeftoverRemoval, list_live_paths
from quorate.node.missing_files import MissingFiles
from quorate.node.programs.restore_tool import IMAGE_ETCD, ImagePrograms, UploadedTool
from quorate.node.programs.temporary_etcd import DataReplay
from quorate.node.supervision.process_restart import KubeletRestart
from quorate.node.supervision.supervised_processes import FreezeNote, NodeServices
from quorate.node.tls.leaf_renewal import NodeRenewals


@dataclass(frozen=True, slots=True)
class NodeStepInput:
    """The input of one step at one node."""

    operation: str
    turn: int
    step: str
    actor: str
    share: NodePlan
    control: bool  # the step is about the control plane's units, not etcd's
    snapshot: SnapshotRef
    store: Store
    initial_cluster: str
    token: str
    bump: int
    patience_s: float
    source: MemberSource | None = None
    absent: BlockedAddresses | None = None
    verb: str = ""  # written into the claim, if it is not the activity's own
    leaves: tuple[tuple[str, str], ...] = ()  # files in the operation's directory on the node, for a takeover
    replaced: MemberReplacement | None = None
    size_bytes: int = 0  # of the database that a joining member receives from the others
    bundle: BundleRef | None = None
    folded_chain: str = ""  # of the change log, if `snapshot` is a moment
    had_quorum: bool = True  # at the survey
    undoes_restore: bool = False  # then a member that has exited by itself is started too
    frees_staged_data: bool = False  # before etcd starts; never if etcd may have run on that data
    swaps_data: bool = False  # the plan gives this member another data directory
    silent_ports: tuple[str, ...] = ()  # no restored etcd starts if one of them accepts a connection
    keeps_source: bool = False  # the node has the only copy of the data that is restored
    is_waiting: bool = False  # the node gets its data by a join, after another member has started
    voters: tuple[EtcdTarget, ...] = ()  # whose quorum such a join needs
    last_answer: LastAnswer | None = None
    has_started_etcd: bool = False  # an earlier step has; the release then sees to it that it still runs

    @property
    def operation_files(self) -> OperationFiles:
        return OperationFiles(self.claim.home, self.leaves)

    @property
    def kubelet_restart(self) -> KubeletRestart:
        return KubeletRestart(self.claim.home)

    @property
    def data_replay(self) -> DataReplay:
        assert self.source, "this step exists only in a plan with a source or a rehearsal"
        scratch = self.source.scratch
        assert scratch
        if self.source.how == STAGED:
            scratch = replace(scratch, member=self.data_dir.member, wal_dir=self.data_dir.log)
        if scratch.release:
            scratch = replace(scratch, binary=f"{self.claim.home}/{IMAGE_ETCD}")
        elif scratch.binary == IMAGE_ETCD:
            scratch = replace(scratch, binary=self.temporary_etcd_path)
        return DataReplay(scratch, self.operation, self.restore_tool_path if self.source.how == BARE else "")

    @property
    def member_join(self) -> MemberJoin:
        assert self.replaced, "this step exists only in a plan in which a member joins"
        joiner, node_plan = self.replaced.joiner, self.share
        if joiner.binary == IMAGE_ETCD:
            joiner = replace(joiner, binary=self.temporary_etcd_path)
        wal = DirectoryOwnership(node_plan.wal_owner, node_plan.wal_mode) if self.data_dir.wal else None
        return MemberJoin(
            joiner,
            self.operation,
            self.data_dir,
            DirectoryOwnership(node_plan.owner, node_plan.mode),
            wal,
            self.size_bytes,
        )

    @property
    def claim(self) -> NodeClaim:
        return NodeClaim(self.share.node.lock_dir, self.share.node.cluster, self.operation)

    @property
    def inherited_claim(self) -> NodeClaim:
        return NodeClaim(self.share.node.lock_dir, self.share.node.cluster, self.share.inherits)

    @property
    def data_dir(self) -> DataDir:
        return self.share.get_data_dir(self.operation)

    @property
    def image_programs(self) -> ImagePrograms:
        return ImagePrograms(self.share.image, self.share.programs, self.claim.home)

    @property
    def block_rule(self) -> BlockRule:
        assert self.absent, "this step exists only in a plan that blocks members or unblocks them"
        return BlockRule(self.absent, self.claim.home)

    @property
    def etcd_servers_edit(self) -> EtcdServersEdit:
        return EtcdServersEdit(self.share.unlists, self.claim.home)

    @property
    def temporary_etcd_path(self) -> str:
        pushed = self.share.pushed_etcd
        return UploadedTool(pushed, self.claim.home).path if pushed else self.image_programs.path(IMAGE_ETCD)

    @property
    def uploaded_tools(self) -> tuple[UploadedTool, ...]:
        return tuple(UploadedTool(each, self.claim.home) for each in self.share.uploads)

    @property
    def temporary_programs(self) -> tuple[ImagePrograms | UploadedTool, ...]:
        """The programs that a node has only during the operation."""
        return *((self.image_programs,) if self.share.image else ()), *self.uploaded_tools

    @property
    def restore_tool_path(self) -> str:
        return self.share.get_restore_tool_path(self.operation)

    @property
    def missing_files(self) -> MissingFiles:
        return MissingFiles(self.share.lays, self.share.makes, self.operation)

    @property
    def freeze_note(self) -> FreezeNote:
        return FreezeNote(self.share.node.lock_dir, self.share.node.cluster, self.share.note)

    @property
    def leftover_removal(self) -> LeftoverRemoval:
        logs = (self.share.wal_dir,) if self.share.wal_dir else ()
        return LeftoverRemoval((*list_live_paths(self.share.data_dir), *logs), self.share.removes)

    @property
    def renewals(self) -> NodeRenewals:
        return NodeRenewals(self.share.renews, self.operation)

    def with_open_ports(self) -> NodeStepInput:
        """Return the input for a start that is repeated after clients were admitted."""
        share = replace(self.share, peers=None, clients=replace(self.share.clients, firewall=False))
        return replace(self, share=share, bump=0, silent_ports=())

    @property
    def step_services(self) -> NodeServices:
        return NodeServices(self.share.control if self.control else (self.share.etcd,))

    @property
    def all_services(self) -> NodeServices:
        return NodeServices((self.share.etcd, *self.share.control))


@dataclass(frozen=True, slots=True)
class ClusterStepInput:
    """The input of one step about the whole cluster."""

    operation: str
    turn: int
    step: str
    actor: str
    cluster: str
    shares: tuple[NodePlan, ...]
    snapshot: SnapshotRef
    token: str
    bump: int
    patience_s: float
    kubeconfig: str = ""
    api_urls: tuple[str, ...] = ()
    mark: int = 0
    store: Store | None = None
    source: MemberSource | None = None
    verb: str = ""
    rehearsal: MemberSource | None = None
    replaced: MemberReplacement | None = None
    member: str = ""  # the only one that the step is about
    members: tuple[str, ...] = ()  # those that serve during the step, in the order of their turns
    detail: StepDetail = field(default_factory=StepDetail)
    settings: Cluster | None = None  # only for a step in the sandbox
    added_members: tuple[str, ...] = ()  # that the snapshot does not know
    former_hosts: tuple[str, ...] = ()  # names and addresses of the snapshot's members that are none any more
    moment: MomentSource | None = None
    bundle: BundleRef | None = None
    listed_revision: int = 0  # at which the step `list` has saved the key names; 0 if unknown
    voters: tuple[EtcdTarget, ...] = ()  # of a cluster that a restore has started with one member
    last_answer: LastAnswer | None = None
    log_positions: dict[str, LogPosition] = field(default_factory=dict)  # as the plan has seen them
    saves_keys: bool = True  # otherwise `list` does nothing, and `differ` reads the former keys from the kept data
    starts: tuple[NodeStepInput, ...] = ()  # they start a member again that has stopped during the verification
    boots: dict[str, str] = field(default_factory=dict)  # by node, the id of its boot at the survey

    def get_node_plan(self, name: str = "") -> NodePlan:
        """Return the plan of a node; by default of the one that the step is about."""
        return next(node_plan for node_plan in self.shares if node_plan.member == (name or self.member))

    def with_former_address(self) -> ClusterStepInput:
        """Return the input with the client URL that a member has before it gets another address."""
        moved = self.detail.moved
        if moved is None or not moved.client_url:
            return self
        node_plans = tuple(
            replace(each, target=replace(each.target, url=moved.client_url)) if each.member == moved.member else each
            for each in self.shares
        )
        return replace(self, shares=node_plans)

    def get_claim(self, node_plan: NodePlan) -> NodeClaim:
        return NodeClaim(node_plan.node.lock_dir, node_plan.node.cluster, self.operation)

    @property
    def lowest_revision(self) -> int:
        """The lowest revision that the first write may get."""
        return max(self.snapshot.revision + self.bump, self.mark + 1)
