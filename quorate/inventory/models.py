"""The inventory: clusters, how to reach them, and where their backups are stored."""

from collections.abc import Iterator
from functools import lru_cache
from operator import not_
from typing import Annotated, Literal, Self

from pydantic import (
    AfterValidator,
    BeforeValidator,
    ConfigDict,
    Field,
    ValidationError,
    ValidationInfo,
    field_validator,
    model_validator,
)
from pydantic_core import InitErrorDetails

from quorate.common.advice import advise
from quorate.common.errors import BadInput, Refusal
from quorate.common.ssh_signatures import parse_public_key
from quorate.inventory.backup_policy import Backup
from quorate.inventory.console_settings import ConsoleSetting
from quorate.inventory.daemon_settings import Metrics, Notify, Records, Temporal
from quorate.inventory.distributions import (
    DISTRIBUTION_BY_ID,
    Distribution,
    DistributionId,
    describe_distribution_support,
    find_unit_distribution,
    locate_files,
)
from quorate.inventory.drill_policy import Drills, expand_drills_allowed
from quorate.inventory.fields import (
    AbsolutePath,
    Labels,
    Period,
    ResourceName,
    StrictModel,
    is_unset,
    join_some,
    list_repeated,
)
from quorate.inventory.machines import (
    MEMBER_SANDBOX,
    ApiServer,
    Component,
    EtcdSettings,
    Kubernetes,
    Member,
    Sandbox,
    SharedSsh,
    Tls,
    expand_sandbox,
)
from quorate.inventory.policies import Approval, Assigned, Maintenance, Objectives, Remedies, RemedyMode, expand_mode
from quorate.inventory.stores import Store
from quorate.runbooks.row import Access
from quorate.runbooks.table import get_abilities

FAULT_TOLERANT_MEMBERS_MIN = 3  # a smaller cluster has no quorum without one of its members
WITHOUT_SSH_PAGE = advise("page", "without-ssh")


@lru_cache(maxsize=64)  # most clusters trust the same keys
def parse_trusted_key(text: str) -> str:
    if text.startswith("SHA256:"):
        raise ValueError(
            "this is a fingerprint, but `trust` needs the public key (`ssh-ed25519 AAAA…`). Remove the fingerprint. "
            "Then `quorate snapshots show ID` prints the key that has signed a backup, and the line to paste"
        )
    return parse_public_key(text)


def explain_unknown_layout(distribution: Distribution, etcd: EtcdSettings) -> str:
    """Say why Quorate cannot stop the servers of a distribution with these settings; "" if it can."""
    if not distribution.has_unit(etcd.process):
        return (
            f"the inventory says that etcd runs in {etcd.process}, which is no unit of a server of "
            f"{distribution.title}; set etcd.unit to that unit, such as {distribution.unit}"
        )
    files = locate_files(distribution.id, etcd.data_dir)
    if distribution.needs_root and files.data_dir != etcd.data_dir:
        return (
            f"etcd.data_dir is {etcd.data_dir}, which does not show the `data-dir` of {distribution.title}; "
            f"set it to that directory, followed by {files.data_dir.removeprefix(files.root)}"
        )
    return ""


class Cluster(StrictModel):
    environment: Literal["production", "staging"] = "production"
    """In `production`, a [drill](runbooks/drill.md#where-faults-are-permitted) with a fault needs `--in-production`,
    and a drill that restores the cluster is refused."""
    labels: Labels = Field(default_factory=dict, exclude_if=not_)
    """They let you filter the clusters, as in `labels: {region: eu, team: payments}`. A name has letters, digits and
    `_ . - /`. A value has up to 63 characters, without a comma or `=`."""
    distribution: DistributionId | None = None
    """It names a [distribution that starts etcd itself](runbooks/guides/distributions.md). Quorate backs up all four,
    and restores all but OpenShift."""
    ssh: SharedSsh | None = Field(default=None, exclude_if=is_unset)
    """It says how Quorate logs in to the nodes. Without it, Quorate [uses only the API of
    etcd](runbooks/guides/without-ssh.md)."""
    etcd: EtcdSettings = EtcdSettings()
    """It says how etcd runs on the nodes, and how Quorate connects to it."""
    members: tuple[Member, ...] = Field(min_length=1, max_length=9)
    """It lists the members of the cluster. There may be 1 to 9."""
    control_plane: tuple[Component, ...] = ()
    """It lists the Kubernetes processes that run on the node of every member."""
    kubernetes: Kubernetes | None = None
    """It says how Quorate reaches the API servers. You need it if you set `control_plane`."""
    backup: Backup
    """It says where the backups go, and how Quorate takes and keeps them."""
    maintenance: Maintenance | None = Field(default=None, exclude_if=is_unset)
    """It makes the daemon free space in etcd on a schedule."""
    remedies: Annotated[
        Remedies | None, BeforeValidator(expand_mode, json_schema_input_type=Remedies | RemedyMode | None)
    ] = Field(default=None, exclude_if=is_unset)
    """It says which faults the daemon repairs by itself. A single word is the `default` for all faults."""
    objectives: Objectives | None = None
    """It sets the recovery time and the loss of data that you accept."""
    findings: Assigned | None = None
    """It says who is responsible for the findings in reports."""
    approval: Approval = Approval()
    """It says how many people must approve a change, and who they are."""
    trust: tuple[Annotated[str, AfterValidator(parse_trusted_key)], ...] = ()
    """It lists the SSH public keys whose [signature](docs/operate/security.md#signatures) makes a backup usable.
    Without it, only the key of this machine does."""
    lock_dir: AbsolutePath = "/var/lib/quorate"
    """Quorate keeps its claims and plans in this directory on each node."""
    keep: Period = 30 * 86400.0
    """[`quorate tidy`](runbooks/tidy.md) removes replaced data only when it is older than this."""
    sandbox: Annotated[
        Sandbox | None, BeforeValidator(expand_sandbox, json_schema_input_type=Sandbox | Literal["member"] | None)
    ] = None
    """It says where Quorate starts a backup to prove it or to read it."""
    drills: Annotated[
        Drills | None,
        BeforeValidator(expand_drills_allowed, json_schema_input_type=Drills | Literal["allowed"] | None),
    ] = None
    """It says whether drills may cause faults here, and how often they are due."""

    @property
    def has_nodes(self) -> bool:
        """Tell whether Quorate can log in to the machines of the members."""
        return self.ssh is not None

    @property
    def has_shared_address(self) -> bool:
        """Tell whether `members` has only an address at which any member may answer."""
        return not self.members[0].peer_urls

    @property
    def is_forwarded(self) -> bool:
        """Tell whether Quorate reaches etcd and the API servers through SSH."""
        return bool(self.ssh and self.ssh.forward)

    @property
    def api_servers(self) -> tuple[ApiServer, ...]:
        """The API servers on machines that have no member."""
        return self.kubernetes.api_servers if self.kubernetes else ()

    @property
    def has_unlisted_api_servers(self) -> bool:
        """True if the cluster has Kubernetes, but the inventory names no machine that runs an API server."""
        return bool(self.kubernetes and self.has_nodes and not (self.api_processes or self.distribution))

    @property
    def undeletes_exactly(self) -> bool:
        """True if `undelete` takes the exact way by default."""
        return bool(self.kubernetes and self.kubernetes.undelete == "exact")

    @property
    def api_processes(self) -> tuple[str, ...]:
        """The units and manifests of API servers, on any machine."""
        beside = (each.process for each in self.control_plane if each.role == "kube-apiserver")
        return tuple(dict.fromkeys((*beside, *(each.process for each in self.api_servers))))

    @property
    def has_spare_member(self) -> bool:
        """Tell whether the cluster keeps its quorum without one member, whose node can then be the sandbox."""
        return self.has_nodes and len(self.members) >= FAULT_TOLERANT_MEMBERS_MIN

    @property
    def remedy_policy(self) -> Remedies:
        return self.remedies or Remedies()

    def with_member_sandbox(self) -> Cluster:
        """Return the settings for `--on-member`. Limits that the inventory has for it stay."""
        return (
            self if self.sandbox and self.sandbox.on_member else self.model_copy(update={"sandbox": MEMBER_SANDBOX})
        )

    @property
    def own_distribution(self) -> Distribution | None:
        return DISTRIBUTION_BY_ID[self.distribution] if self.distribution else None

    @property
    def has_server_token(self) -> bool:
        """Tell whether the cluster is a distribution whose servers have a token."""
        return bool(self.own_distribution and self.own_distribution.has_token)

    def is_managed(self, runbook: str) -> bool:
        """Tell whether Quorate runs a runbook that changes nodes on this cluster."""
        if not self.has_nodes:
            access = get_abilities(runbook).access
            return access is Access.ANY_MEMBER or (access is Access.EACH_MEMBER and not self.has_shared_address)
        distribution = self.own_distribution
        if distribution is None:
            return find_unit_distribution(self.etcd.process) is None
        return runbook in distribution.runbooks and not explain_unknown_layout(distribution, self.etcd)

    def require_nodes(self, cluster: str, work: str) -> None:
        """Raise Refusal if the cluster has no SSH. This is the one gate of all work on nodes."""
        if not self.has_nodes:
            raise Refusal(
                f"no-ssh: {work} works on the nodes, but {cluster} has no `ssh` in the inventory; nothing was done",
                next=WITHOUT_SSH_PAGE.with_comment("has the steps by hand"),
            )

    def require_own_addresses(self, cluster: str, work: str) -> None:
        if self.has_shared_address:
            raise Refusal(
                f"no-ssh: {work} works on one member after another, but {cluster} has one address for all members; "
                "nothing was done",
                next=WITHOUT_SSH_PAGE.with_comment("says how to give each member an address"),
            )

    def check_managed(self, cluster: str, runbook: str) -> None:
        """Raise Refusal if the runbook needs a missing `ssh`, or if a distribution would undo its changes."""
        access = get_abilities(runbook).access
        if access is Access.EACH_MEMBER:
            self.require_own_addresses(cluster, runbook)
        elif access is Access.SSH:
            self.require_nodes(cluster, runbook)
        distribution = self.own_distribution
        if distribution is None and (unit_owner := find_unit_distribution(self.etcd.process)):
            raise Refusal(
                f"{cluster}: {self.etcd.process} is the unit of {unit_owner.title}, but the inventory does not "
                f"say so; write `distribution: {unit_owner.id}` there; nothing was done",
                next=advise("page", "distributions"),
            )
        if distribution is None or self.is_managed(runbook):
            return
        reason = (
            explain_unknown_layout(distribution, self.etcd)
            if runbook in distribution.runbooks
            else describe_distribution_support(distribution, runbook)
        )
        raise Refusal(f"{cluster}: {reason}; nothing was done", next=advise("page", "distributions"))

    @field_validator("etcd")
    @classmethod
    def add_distribution_unit(cls, etcd: EtcdSettings, info: ValidationInfo) -> EtcdSettings:
        """Fill in the usual unit of a distribution, if the inventory names no process."""
        distribution = DISTRIBUTION_BY_ID.get(info.data.get("distribution", ""))
        is_missing = not (etcd.unit or etcd.manifest)
        return (
            etcd.model_copy(update={"unit": distribution.unit})
            if distribution and distribution.unit and is_missing
            else etcd
        )

    def member(self, name: str, cluster: str) -> Member:
        """Return a member; BadInput lists the known names."""
        members = {member.name: member for member in self.members}
        if name not in members:
            raise BadInput(
                f"{cluster} has no member {name!r}; members: {', '.join(members)}", next=advise("inspect", cluster)
            )
        return members[name]

    def list_missing_fields(self) -> Iterator[tuple[str | int, ...]]:
        """List the fields that only a cluster without SSH may leave out."""
        if not self.ssh:
            on_nodes = (
                self.distribution,
                self.kubernetes,
                self.control_plane,
                self.sandbox and self.sandbox.on_member,
            )
            if any(on_nodes) or any(each.host or each.ssh for each in self.members):
                yield ("ssh",)
            elif self.sandbox and not self.sandbox.ssh:
                yield "sandbox", "ssh"
        elif not self.etcd.data_dir:
            yield ("etcd", "data_dir") if "etcd" in self.model_fields_set else ("etcd",)
        if self.ssh and (tls := self.etcd.tls):
            yield from (("etcd", "tls", name) for name in Tls.model_fields if not getattr(tls, name))
        for number, member in enumerate(self.members):
            if self.ssh and not member.host:
                yield "members", number, "host"
            if (self.ssh or len(self.members) > 1) and not member.peer_urls:
                yield "members", number, "peer_urls"

    @model_validator(mode="after")
    def check_missing_fields(self) -> Self:
        if missing := [InitErrorDetails(type="missing", loc=each, input={}) for each in self.list_missing_fields()]:
            raise ValidationError.from_exception_data(type(self).__name__, missing)
        return self

    @model_validator(mode="after")
    def check_names(self) -> Self:
        for what, values in (
            ("name", [m.name for m in self.members] + [each.name for each in self.api_servers]),
            ("host", [m.host for m in self.members if m.host] + [each.host for each in self.api_servers]),
            ("peer URL", [u for m in self.members for u in m.peer_urls]),
            (
                "client URL",
                [u for m in self.members for u in (m.remote_client_urls if self.is_forwarded else m.client_urls)],
            ),
        ):
            if twice := list_repeated(values):
                raise ValueError(f"two members have the {what} {', '.join(twice)}")
        if self.control_plane and self.kubernetes is None:
            raise ValueError("a cluster with a control_plane needs kubernetes (kubeconfig, api_urls)")
        if self.backup.restore_within and self.sandbox is None:
            raise ValueError("backup.restore_within needs a sandbox, where the backup is restored")
        if self.sandbox and self.sandbox.on_member:
            for directory in self.etcd.directories:
                if f"{self.sandbox.data_dir}/".startswith(f"{directory}/"):
                    raise ValueError(f"sandbox.data_dir must not be in {directory}, which has the member's data")
        return self


class Inventory(StrictModel):
    model_config = ConfigDict(json_schema_extra={"patternProperties": {"^x-": {}}})  # the parser ignores these

    apiVersion: Literal["quorate/v1"]  # noqa: N815 - the field's name in the file
    """It names the version of this format."""
    id: ResourceName | None = None
    """It keeps the schedules and operations of this inventory apart from others. You need it only if [several
    inventories](docs/reference/large-fleets.md#several-inventories) share a Temporal namespace."""
    state_dir: AbsolutePath
    """Quorate keeps its records, audit trails, signing key and embedded Temporal server in [this
    directory](docs/reference/formats.md#the-state-directory)."""
    temporal: Temporal = Temporal()
    """It says which Temporal server the daemon uses. Without it, the daemon starts an embedded one."""
    metrics: Metrics | None = None
    """It turns on the daemon's HTTP server for metrics and health checks. Without it, nothing is served."""
    console: ConsoleSetting = Field(default=None, exclude_if=is_unset)
    """It makes the daemon serve [the console](docs/operate/console.md). With `on`, it listens on loopback. Without
    it, no console is served."""
    notify: Notify = Notify()
    """It says whom the daemon notifies. Without it, no notification is sent."""
    records: Records | None = Field(default=None, exclude_if=is_unset)
    """It says how long routine records stay. Without it, no record is removed."""
    stores: dict[ResourceName, Store] = Field(min_length=1)
    """It gives a name to each place for backups."""
    clusters: dict[ResourceName, Cluster] = Field(min_length=1)
    """It describes each cluster, under the name that you type in commands. You may leave it out if included files
    have the clusters."""

    def cluster(self, name: str) -> Cluster:
        """Return a cluster; BadInput lists the known names."""
        if name not in self.clusters:
            raise BadInput(f"there is no cluster {name}; known: {join_some(sorted(self.clusters))}")
        return self.clusters[name]

    @model_validator(mode="after")
    def check_stores(self) -> Self:
        known = ", ".join(sorted(self.stores))
        for name, cluster in self.clusters.items():
            for store in cluster.backup.stores:
                if store not in self.stores:
                    raise ValueError(
                        f"clusters.{name}.backup refers to the store {store!r}; stores that exist: {known}"
                    )
            store = cluster.backup.store
            if cluster.backup.lock and not self.stores[store].can_lock:
                raise ValueError(f"clusters.{name}.backup.lock needs a store in S3 or Azure: {store} is a directory")
        return self

    @model_validator(mode="after")
    def check_sandboxes(self) -> Self:
        """Check that no sandbox is on a member's host: its etcd must not be confused with a member or disturb one."""
        if not any(cluster.sandbox and cluster.sandbox.host for cluster in self.clusters.values()):
            return self
        hosts = {
            host: name for name, cluster in self.clusters.items() for each in cluster.members for host in each.hosts
        }
        for name, cluster in self.clusters.items():
            if cluster.sandbox and (owner := hosts.get(cluster.sandbox.host or "")):
                raise ValueError(
                    f"clusters.{name}.sandbox.host {cluster.sandbox.host} belongs to a member of {owner}"
                )
        return self
