"""The part of a plan that is approved by its digest: steps, snapshot and the plan of each node."""

import hashlib
from dataclasses import asdict, dataclass, field
from typing import Any, Literal

from quorate.audit import canonical_json
from quorate.cluster.data_source import MemberSource
from quorate.continuous.changes import Moment
from quorate.engine.reversion import Reversion
from quorate.engine.site_move import SiteMove
from quorate.engine.step_detail import StepDetail
from quorate.engine.undeletion import Undeletion
from quorate.etcd.members import EtcdTarget
from quorate.inventory.stores import Store
from quorate.node.controllers.controller_leases import LeaderElection
from quorate.node.data.data_directory import DataDir, NodeClaim
from quorate.node.facts.stored_tool import StoredTool
from quorate.node.facts.text_search import TextSearch
from quorate.node.firewall.block_removed import BlockedAddresses
from quorate.node.firewall.client_firewall import ClientFirewall
from quorate.node.firewall.peer_firewall import PeerFirewall
from quorate.node.join.member_join import JoiningEtcd
from quorate.node.join.member_rejoin import JoinFile
from quorate.node.supervision.supervised_processes import SupervisedProcess
from quorate.node.tls.leaf_renewal import AuthorityKey, LeafRenewal
from quorate.remote.command import Node
from quorate.ssh_signatures import Signer

# `source`: the member whose data is restored; `rehearsal`: the member on whose node staged data is tried; `member`:
# the member that is replaced.
StepPlace = Literal["node", "cluster", "source", "rehearsal", "member"]
# Fields added after the first release. The digest leaves them out when empty, since plans were approved without them.
ADDED_TO_TARGET = ("user", "password")
ADDED_TO_SSH = ("certificate", "forward", "jump")
ADDED_TO_STEP = ("admits", "keeps", "may_skip", "member", "detail")
ADDED_TO_DETAIL = ("drains", "join", "accepted", "other_etcds")
ADDED_TO_CHOSEN = (
    "moment",
    "signers",
    "source",
    "powered_off",
    "without",
    "absent",
    "rehearsal",
    "replaced",
    "bundle",
    "undeletion",
    "reversion",
)
ADDED_TO_UNDELETION = ("is_exact", "through_api", "later_revisions", "prefix", "keys")
ADDED_TO_CLIENTS = ("outgoing",)
ADDED_TO_SNAPSHOT = ("recipients", "identities")
ADDED_TO_REHEARSAL = ("release", "minor_version")
ADDED_TO_SOURCE, ADDED_TO_SCRATCH = ("operation",), ("beside", "member", *ADDED_TO_REHEARSAL)
ADDED_TO_REPLACEMENT = ("join_file",)
ADDED_TO_SITE = ("held", "fetches", "leftovers", "endpoint", "endpoint_pods", "endpoint_url")
ADDED_TO_SHARE = (
    "mounted",
    "wal_dir",
    "wal_owner",
    "wal_mode",
    "removes",
    "image",
    "programs",
    "unlists",
    "inherits",
    "pushed",
    "lays",
    "makes",
    "elections",
    "renews",
    "authorities",
    "site",
)


@dataclass(frozen=True, slots=True)
class Step:
    """One row of a plan. Rolling work has a step for each member, so that each can be retried, skipped and undone."""

    key: str  # unique in the plan; progress, holds and the claims on the nodes name the step by it
    title: str  # what a person reads
    verb: str  # the name of the activity that carries it out
    place: StepPlace = "node"  # by default the activity runs for every node, side by side
    roles: str = "etcd"  # its processes; with "control-plane" it leaves out the nodes that have none
    undo: str = ""  # the name of the activity that reverses it; "" if an undo passes it by
    patience_s: float = 60.0  # the time limit of one attempt; all attempts together have about twice as long
    expected_s: float = 1.0  # its usual duration, for the estimate in the plan
    commits: bool = False  # the first such step is the point of no return: from it on a failure holds
    admits: bool = False  # clients may write from this step on, so restored data is no longer rolled back
    keeps: bool = False  # its undo is left out once a step that commits has begun: etcd may have run on its data
    may_skip: bool = False  # a person may choose `skip` if it is held
    member: str = ""  # the only member that the step is about; "" leaves that to `place`
    detail: StepDetail | None = None  # further input of a step of rolling work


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
    recipients: tuple[str, ...] = ()  # age recipients it is encrypted for
    identities: tuple[str, ...] = ()  # references to the age identities that decrypt it

    def __bool__(self) -> bool:
        return bool(self.id)


# Payloads, stored plans and the digest write "no snapshot" as one with empty fields. It is false.
NO_SNAPSHOT = SnapshotRef("", "", 0, "", "", 0, "", "", 0, "", "")


@dataclass(frozen=True, slots=True)
class MomentSource:
    """The moment that is restored, and the manifest of the backup that it is folded from."""

    moment: Moment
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
    etcd: SupervisedProcess
    control: tuple[SupervisedProcess, ...]
    clients: ClientFirewall
    data_dir: str
    owner: str
    mode: str
    tool: str
    mounted: bool = False  # the data directory is a mount point: only the `member` directory in it is swapped
    wal_dir: str = ""
    wal_owner: str = ""
    wal_mode: str = ""
    removes: tuple[str, ...] = ()  # data kept by earlier operations that a tidy removes
    image: str = ""  # the image that `programs` are copied from, since they are not on the node
    programs: tuple[str, ...] = ()
    unlists: tuple[TextSearch, ...] = ()  # API server files that name members which are gone
    inherits: str = ""  # the aborted operation that still claims the node and gives way
    pushed: StoredTool | None = None  # a restore tool from the store
    lays: tuple[tuple[str, str], ...] = ()  # missing files: the path, and the entry of the bundle
    makes: tuple[str, ...] = ()  # missing folders of these files
    elections: tuple[LeaderElection, ...] = ()  # of controllers with their own leader election settings
    renews: tuple[LeafRenewal, ...] = ()  # certificates that are replaced, with their keys
    authorities: tuple[AuthorityKey, ...] = ()  # whose keys are on the node and may sign certificates
    note: str = ""  # what runs, recorded for the time of a freeze; measured, so the digest leaves it out
    peers: PeerFirewall | None = None  # closed while etcd starts; from measured flags, so the digest leaves it out
    site: SiteMove | None = None  # only in a restore onto new machines

    def get_data_dir(self, operation: str) -> DataDir:
        """Return the paths of the data that an operation stages and keeps on this node."""
        home = NodeClaim(self.node.lock_dir, self.node.cluster, operation).home
        live = f"{self.data_dir}/member" if self.mounted else self.data_dir
        return DataDir(live, operation, home, mounted=self.mounted, wal_dir=self.wal_dir)


@dataclass(frozen=True, slots=True)
class MemberReplacement:
    """The member that is removed from the cluster and joins again with an empty directory."""

    member: str
    former: str  # its previous id; "" if the cluster no longer lists it
    joiner: JoiningEtcd
    join_file: JoinFile | None = None  # only for a server of a distribution, which joins by itself


@dataclass(frozen=True, slots=True)
class ApprovedPlan:
    """The approved part of a plan. It holds no measured values and no operation id."""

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
    source: MemberSource | None = None  # the member whose data is restored; `snapshot` then only describes it
    powered_off: tuple[str, ...] = ()  # NODE=EVIDENCE, each vouched for by a person
    without: tuple[str, ...] = ()  # members that are gone for good; they have no plan in `shares`
    absent: BlockedAddresses | None = None  # what the nodes block afterwards; None leaves their rules as they are
    signers: tuple[Signer, ...] = ()  # the keys of the approvers; if there are any, only signed approvals count
    rehearsal: MemberSource | None = None  # on whose node etcd runs on a copy of staged data, to test the login
    replaced: MemberReplacement | None = None  # only in `replace-member`; such a plan is never rolled back
    bundle: BundleRef | None = None  # the bundle of `snapshot`, if its files are laid
    undeletion: Undeletion | None = None  # only in `undelete`
    reversion: Reversion | None = None  # only in `revert`
    moment: MomentSource | None = None  # the step `fold` makes its snapshot; `snapshot` then only describes it

    def digest(self) -> str:
        return hashlib.sha256(canonical_json(self.dump_approved_fields()).encode()).hexdigest()

    def dump_approved_fields(self) -> dict[str, Any]:
        """Return everything that is approved as plain data."""
        data = drop_empty_fields(asdict(self), ADDED_TO_CHOSEN)
        data["store"] = self.store.url
        data["snapshot"] = drop_empty_fields(data["snapshot"], ADDED_TO_SNAPSHOT)
        if self.source:
            data["source"] = drop_empty_fields(data["source"], ADDED_TO_SOURCE)
            data["source"]["scratch"] = drop_empty_fields(data["source"]["scratch"] or {}, ADDED_TO_SCRATCH) or None
        if self.rehearsal and self.rehearsal.scratch:
            data["rehearsal"]["scratch"] = drop_empty_fields(data["rehearsal"]["scratch"], ADDED_TO_REHEARSAL)
        if self.replaced:
            data["replaced"] = drop_empty_fields(data["replaced"], ADDED_TO_REPLACEMENT)
        if self.undeletion:
            data["undeletion"] = drop_empty_fields(data["undeletion"], ADDED_TO_UNDELETION)
        if self.moment:  # times are measured: two daemons that store one revision note different ones
            del data["moment"]["moment"]["not_before"], data["moment"]["moment"]["not_after"]
        data["shares"] = [self._select_approved_fields(share) for share in data["shares"]]
        for step in data["steps"]:
            step["detail"] = drop_empty_fields(step["detail"] or {}, ADDED_TO_DETAIL)
        data["steps"] = [drop_empty_fields(step, ADDED_TO_STEP) for step in data["steps"]]
        normalized: dict[str, Any] = normalize_numbers(data)
        return normalized

    @staticmethod
    def _select_approved_fields(share: dict[str, Any]) -> dict[str, Any]:
        """Drop measured values, and empty fields that were added after the first release."""
        share["node"]["ssh"] = drop_empty_fields(share["node"]["ssh"].model_dump(mode="json"), ADDED_TO_SSH)
        del share["target"]["through"]  # derived from the node
        del share["target"]["member_names"], share["target"]["metrics"]  # derived from the members
        share["target"] = drop_empty_fields(share["target"], ADDED_TO_TARGET)
        del share["note"], share["peers"]
        if share["pushed"]:
            del share["pushed"]["unsigned"]  # depends on the keys of who looks; the hash and the override are covered
        for unit in (share["etcd"], *share["control"]):
            del unit["before"]  # measured: a unit that crashes in a loop is in another state each time
        share["etcd"] = drop_empty_fields(share["etcd"], ("moved_root",))
        del share["clients"]["lets_in"]  # measured: the plan may be verified on another machine than it was made on
        share["clients"] = drop_empty_fields(share["clients"], ADDED_TO_CLIENTS)
        if share["clients"]["loaded_by_unit"]:
            del share["clients"]["loaded_by_unit"]
        share["site"] = drop_empty_fields(share["site"] or {}, ADDED_TO_SITE)
        return drop_empty_fields(share, ADDED_TO_SHARE)


def drop_empty_fields(data: dict[str, Any], added_fields: tuple[str, ...]) -> dict[str, Any]:
    """Drop empty fields that were added after the first release, so that older plans keep their digest."""
    return {key: value for key, value in data.items() if value or key not in added_fields}


def normalize_numbers(value: Any) -> Any:
    """Write 30.0 as 30, so that a plan keeps its digest after it has travelled as a payload."""
    if isinstance(value, dict):
        return {key: normalize_numbers(each) for key, each in value.items()}
    if isinstance(value, list | tuple):
        return [normalize_numbers(each) for each in value]
    return int(value) if isinstance(value, float) and value.is_integer() else value
