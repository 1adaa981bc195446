"""The input of a backup, with the pods that supply its programs. Commands that start one import only this module."""

from dataclasses import dataclass, field, replace

from quorate.etcd.consistency_checks import get_scan_limit_bytes
from quorate.etcd.members import EtcdTarget, build_etcd_target
from quorate.inventory.backup_policy import UNENCRYPTED_CONSENT, Lock
from quorate.inventory.distributions import locate_files
from quorate.inventory.machines import ApiServer, Member
from quorate.inventory.models import Cluster, Inventory
from quorate.inventory.stores import Store
from quorate.inventory.writer import dump_inventory
from quorate.node.facts.etcd_settings import build_config_probe
from quorate.node.facts.probe import Probe
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM, KUBELET_UNIT
from quorate.node.supervision.supervised_processes import build_process_probe
from quorate.remote.command import Node, build_node, list_member_nodes

# The static pods whose images supply the programs of `programs.py`.
# The request of a backup names them. They stand here, so that a command sends it without the catalogue.


@dataclass(frozen=True, slots=True)
class PodSource:
    """A static pod on a node. `role` is ETCD_PROGRAM or API_SERVER_PROGRAM."""

    node: Node
    manifest: str
    role: str

    @property
    def probe(self) -> Probe:
        """The probe for the pod's image. A node reports images and architecture only together with free space."""
        return Probe(pods=(self.manifest,), spaces=("/",))

    def supplies(self, kind: str) -> bool:
        return (self.role == API_SERVER_PROGRAM) == (kind == API_SERVER_PROGRAM)


def list_pod_sources(name: str, cluster: Cluster) -> tuple[PodSource, ...]:
    """List the static pods of etcd and of API servers, on all machines of the cluster."""
    roles = [(cluster.etcd.manifest, ETCD_PROGRAM), *((each.manifest, each.role) for each in cluster.control_plane)]
    pods: list[tuple[Member | ApiServer, str | None, str]] = [
        *((member, manifest, role) for member in cluster.members for manifest, role in roles),
        *((each, each.manifest, each.role) for each in cluster.api_servers),
    ]
    return tuple(
        PodSource(build_node(name, cluster, machine), manifest, role)
        for machine, manifest, role in pods
        if manifest and role in {ETCD_PROGRAM, API_SERVER_PROGRAM}
    )


# The request, and how it is built from the inventory.

FIRST_STORE = "the first store"  # in a request of a version that did not name it
NO_RECIPIENTS = (
    "the backup has no bundle: backup.recipients is empty, and private keys are not stored unencrypted (to "
    f"change this, set backup.bundle: off, or backup.bundle.unencrypted: {UNENCRYPTED_CONSENT!r})"
)
ENCRYPTION_REQUIRED = (
    "the backup has no bundle: backup.recipients is empty, and the server token is never stored unencrypted. If "
    "all servers are lost, the snapshot cannot be restored without that token"
)


@dataclass(frozen=True, slots=True)
class ApiMachine:
    """A machine without a member, and the unit or manifest of its API server."""

    node: Node
    process: str


@dataclass(frozen=True, slots=True)
class BundleRequest:
    """What to collect from every node; `why_not` is the reason if there is no bundle.

    It has references, no secrets.
    """

    why_not: str = ""
    look: Probe = field(default_factory=Probe)
    units: tuple[str, ...] = ()
    manifests: tuple[str, ...] = ()
    directories: tuple[str, ...] = ()  # of etcd's data: only their owner and mode are recorded, not their content
    paths: tuple[str, ...] = ()
    ca_keys: bool = False
    inventory: str = ""
    token: str = ""  # path of a token that decrypts the certificates and keys in the snapshot
    has_default_ca_keys: bool = False  # the inventory makes no choice, so the earlier bundles decide `ca_keys`
    api_machines: tuple[ApiMachine, ...] = ()
    has_unlisted_api_servers: bool = False

    def narrow_to_api_server(self, process: str) -> BundleRequest:
        """Return the request for a machine that has an API server and no etcd."""
        is_unit = process.endswith(".service")
        return replace(
            self,
            look=Probe(spaces=self.look.spaces, running=True),
            units=(process, KUBELET_UNIT) if is_unit else (KUBELET_UNIT,),
            manifests=() if is_unit else (process,),
            directories=(),
        )

    @property
    def etcd(self) -> str:
        """The unit or manifest that runs etcd."""
        return next(iter((*self.look.units, *self.look.pods)), "")


@dataclass(frozen=True, slots=True)
class BackupRequest:
    """All inventory values that a backup reads. It has references, no secrets."""

    operation: str
    cluster: str
    targets: tuple[EtcdTarget, ...]
    store: Store
    actor: str = ""
    nodes: tuple[Node, ...] = ()
    look: Probe = field(default_factory=Probe)
    tool: str = ""  # path of the restore tool on the nodes; "" stores none
    recipients: tuple[str, ...] = ()  # only they can open the backup; empty: not encrypted
    identities: tuple[str, ...] = ()  # references to the keys that open it for the check after it is stored
    shrink_percent: int = 100
    accepted: str = ""  # reason why it counts although the cluster has shrunk
    member: str = ""  # the member to use; "" chooses one
    compare_bytes: int = 0  # up to this size of the database, the members hash their data to be compared
    lock: Lock | None = None
    copies: dict[str, Store] = field(default_factory=dict)  # by name
    when_sick: str = "refuse"  # or "degraded": take a backup even if no member is healthy
    rate_bytes_s: int = 0  # limit for the member's stream; 0 = none
    bundle: BundleRequest | None = None
    images: tuple[PodSource, ...] = ()  # pods whose programs the store keeps for the sandbox
    programs: str = ""  # a release of etcd on this machine; its restore tool is stored if no node has one
    is_required: bool = False  # an operation waits for it: it runs at full speed, and is not ended for the quota
    compares_remembered: bool = False  # above `compare_bytes`, hashes that the members remember are compared
    store_name: str = ""  # of `store` in the inventory
    is_encryption_undecided: bool = False  # no recipients, and no sentence of the inventory permits that

    def list_alternatives(self) -> tuple[BackupRequest, ...]:
        """List this request, and for each copy one that writes to it first and copies to all other stores."""
        stores = {self.store_name or FIRST_STORE: self.store, **self.copies}
        return tuple(
            replace(self, store=store, store_name=name, copies={k: v for k, v in stores.items() if k != name})
            for name, store in stores.items()
        )

    @property
    def data_dir(self) -> str:
        """The data directory of etcd, whose free space the probe reads."""
        return next(iter(self.look.spaces), "")


def build_backup_request(
    inventory: Inventory, cluster: str, operation: str, actor: str, *, accepted: str = "", member: str = ""
) -> BackupRequest:
    settings = inventory.cluster(cluster)
    if member:
        settings.member(member, cluster)
    nodes = list_member_nodes(cluster, settings)
    store = inventory.stores[settings.backup.store]
    look, tool, policy = build_backup_probe(settings), settings.etcd.restore_tool, settings.backup
    return BackupRequest(
        operation=operation,
        cluster=cluster,
        targets=list_etcd_targets(settings),
        store=store,
        store_name=policy.store,
        actor=actor,
        nodes=nodes,
        look=look,
        tool=tool if nodes else "",
        recipients=policy.recipients,
        identities=policy.identities,
        is_encryption_undecided=policy.is_encryption_undecided,
        shrink_percent=policy.shrink_percent,
        accepted=accepted,
        member=member,
        compare_bytes=get_scan_limit_bytes(policy.compare_mib),
        compares_remembered=policy.compare_mib is None,
        lock=policy.lock,
        when_sick=policy.when_sick,
        copies={name: inventory.stores[name] for name in policy.copies},
        rate_bytes_s=(policy.rate_mib_s or 0) << 20,
        bundle=build_bundle_request(inventory, cluster),
        images=list_pod_sources(cluster, settings) if settings.sandbox else (),
        programs=settings.etcd.programs or "",
    )


def build_backup_probe(cluster: Cluster) -> Probe:
    """Build a probe for etcd's flags, which are read only together with free space, and for the restore tool."""
    etcd = cluster.etcd
    tools = Probe(spaces=(etcd.data_dir,), tools=(etcd.restore_tool,))
    return build_process_probe(etcd.process) | tools | build_config_probe(cluster)


def list_etcd_targets(cluster: Cluster) -> tuple[EtcdTarget, ...]:
    return tuple(build_etcd_target(cluster, member) for member in cluster.members)


def build_bundle_request(inventory: Inventory, name: str) -> BundleRequest | None:
    """Build the request for a bundle; None if the inventory has switched it off, or has no SSH."""
    cluster = inventory.cluster(name)
    wanted, etcd = cluster.backup.bundle, cluster.etcd
    if wanted is None or not cluster.has_nodes:
        return None
    files = locate_files(cluster.distribution, etcd.data_dir)
    if not cluster.backup.recipients and files.token:  # the unit and the configuration may hold it too
        return BundleRequest(ENCRYPTION_REQUIRED)
    if not cluster.backup.recipients and not wanted.unencrypted:
        return BundleRequest(NO_RECIPIENTS)
    processes = (etcd.process, *(each.process for each in cluster.control_plane))
    units = tuple(each for each in processes if each.endswith(".service"))
    return BundleRequest(
        look=build_process_probe(etcd.process)
        | Probe(spaces=(etcd.data_dir,), running=True)
        | build_config_probe(cluster),
        units=(*units, KUBELET_UNIT),
        manifests=tuple(each for each in processes if each not in units),
        directories=etcd.directories,
        paths=(*files.bundled, *wanted.paths),
        ca_keys=bool(wanted.ca_keys),
        has_default_ca_keys=wanted.ca_keys is None and bool(cluster.backup.recipients) and not files.token,
        api_machines=tuple(ApiMachine(build_node(name, cluster, each), each.process) for each in cluster.api_servers),
        has_unlisted_api_servers=cluster.has_unlisted_api_servers,
        inventory=dump_cluster_inventory(inventory, name, cluster),
        token=files.token,
    )


def dump_cluster_inventory(inventory: Inventory, name: str, cluster: Cluster) -> str:
    """Format the inventory reduced to one cluster, without the console; references stay as they are."""
    stores = {each: inventory.stores[each] for each in cluster.backup.stores}
    only = inventory.model_copy(update={"clusters": {name: cluster}, "stores": stores, "console": None})
    return dump_inventory(only)
