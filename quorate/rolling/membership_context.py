"""A request to add and remove members, with all that was seen of the present and the new nodes."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from quorate.common.errors import BadInput
from quorate.engine.operation import OperationRequest
from quorate.engine.options import MembershipOptions
from quorate.etcd.members import ListedMember
from quorate.etcd.membership import find_member_row
from quorate.inventory.distributions import API_PORT
from quorate.inventory.machines import LOOPBACK_HOSTS, Member
from quorate.inventory.models import Cluster
from quorate.node.facts.effective_flags import is_same_value
from quorate.node.facts.probe import UnitState
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM
from quorate.node.flags.etcd_servers_flag import get_etcd_servers
from quorate.node.flags.unknown_flags import (
    BOOTSTRAP_FLAGS,
    DISCOVERY_PREFIX,
    INVENTORY_FLAGS,
    UNSET_TEXT,
    mask_flag_value,
)
from quorate.node.join.kubeadm_join import (
    PATCHES_DIR,
    JoinForecast,
    JoinSettings,
    KubeadmNode,
    copy_kubelet_flags,
    copy_taints,
    forget_pods_after_reset,
    list_join_files,
)
from quorate.node.process_setup import NamedFile, ProcessSetup, build_process_setup
from quorate.node.speed_test import RoundTrips
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.ports import KubeNode
from quorate.restore.replace_gates import ReplaceContext
from quorate.rolling.api_servers import ApiProcess, find_owners, get_host, list_api_processes
from quorate.rolling.rolling_gates import RollingContext


@dataclass(frozen=True, slots=True)
class MembershipContext(RollingContext):
    """A request to add and remove members. The settings also have those that leave."""

    request: OperationRequest[MembershipOptions]
    trips: Mapping[str, Mapping[str, RoundTrips]] = field(default_factory=dict)  # by node and `host:port`
    versions: Mapping[str, str] = field(default_factory=dict)  # of etcd on new nodes that are prepared
    kube_nodes: tuple[KubeNode, ...] = ()
    setup_answers: Mapping[str, Mapping[str, str]] = field(default_factory=dict)  # hashes of files, by node
    kubeadm_nodes: Mapping[str, KubeadmNode] = field(default_factory=dict)
    forecasts: Mapping[str, JoinForecast] = field(default_factory=dict)
    dependent_pods: Mapping[str, tuple[str, ...] | None] = field(default_factory=dict)  # of leaving nodes
    endpoint_pods: Mapping[str, tuple[str, ...]] = field(default_factory=dict)  # manifests of a virtual IP, by holder

    def find_row(self, member: Member) -> ListedMember | None:
        mine = self.up.get(member.name)
        return find_member_row(self.rows, member.name, member.peer_urls, mine.member_id if mine else "")

    @property
    def leaving(self) -> tuple[Member, ...]:
        return tuple(
            each for each in self.members if each.name in self.request.options.remove and self.find_row(each)
        )

    @property
    def joining(self) -> tuple[Member, ...]:
        if self.request.options.only_remove or not self.rows:
            return ()
        return tuple(
            each for each in self.members if each.name not in self.request.options.remove and not self.find_row(each)
        )

    @property
    def is_cleanup(self) -> bool:
        """Tell whether only learners and voters that never started leave. That makes no quorum less safe."""
        rows = [row for each in self.leaving if (row := self.find_row(each))]
        return bool(rows) and not self.joining and all(row.learner or not row.name for row in rows)

    @property
    def final(self) -> tuple[Member, ...]:
        """The members at the end."""
        return (*(each for each in self.members if self.find_row(each) and each not in self.leaving), *self.joining)

    @property
    def staying_rows(self) -> tuple[ListedMember, ...]:
        return tuple(row for row in self.rows if row not in map(self.find_row, self.leaving))

    @property
    def present(self) -> tuple[Member, ...]:
        """The members that serve and whose nodes answer. New nodes are compared with them."""
        return tuple(each for each in self.members if each.name in self.up and each.name in self.seen.reachable)

    @property
    def kubeadm_joining(self) -> tuple[Member, ...]:
        return tuple(
            each for each in self.joining if each.name in self.seen.reachable and self.joins_by_kubeadm(each)
        )

    def joins_by_kubeadm(self, member: Member) -> bool:
        """Tell whether the member comes as a whole control-plane node: its node has no manifest yet."""
        stacked = get_etcd_process(self.settings).may_be_from_kubeadm and self.settings.control_plane
        return bool(stacked) and self.get_unit(member.name).load != "loaded"

    def list_joins(self) -> Iterator[ReplaceContext]:
        """List the members that join as a replaced one does, with a prepared node."""
        prepared = (each for each in self.joining if not self.joins_by_kubeadm(each))
        return (ReplaceContext(self.request, self.seen, self.hashes, each) for each in prepared)

    def list_paths(self) -> Iterator[tuple[str, str, str]]:
        """List the connections that new members need: from which node, to which member, at which URL."""
        for new in self.joining:
            for other in self.members:
                if other.name in self.up:
                    yield new.name, other.name, other.peer_urls[0]
                if other != new and (other.name in self.up or other in self.joining):
                    yield other.name, new.name, new.peer_urls[0]
            for api in self.list_apis():
                if not {get_host(url) for url in api.servers} <= LOOPBACK_HOSTS:
                    yield api.node, new.name, new.client_urls[0]

    def list_apis(self) -> tuple[ApiProcess, ...]:
        """List the API servers that are installed, and those that kubeadm will create."""
        units = ((each.name, self.get_units(each.name).get(API_SERVER_PROGRAM)) for each in self.kubeadm_joining)
        coming = (ApiProcess(name, unit.unit, get_etcd_servers(unit)) for name, unit in units if unit and unit.argv)
        return (*list_api_processes(self), *coming)

    def list_stranded_apis(self, member: Member, *, removed: Collection[Member] = ()) -> Iterator[ApiProcess]:
        """List the API servers of a new node that would start without a serving member, after these removals."""
        joined = (each.name for each in self.joining[: self.joining.index(member) + 1])
        serving = {*self.up, *joined} - {each.name for each in removed}
        for api in self.list_apis():
            owners = find_owners(api, self.members).values()
            if api.node == member.name and owners and all(owners) and serving.isdisjoint(owners):
                yield api

    def find_kube_node(self, member: Member) -> KubeNode | None:
        known = {member.name, *member.hosts}
        return next((each for each in self.kube_nodes if known & {each.name, *each.addresses}), None)

    def get_zone(self, member: Member) -> str:
        return member.zone or (node.zone if (node := self.find_kube_node(member)) else "")

    def get_units(self, name: str) -> dict[str, UnitState]:
        """Return etcd and the control plane of a node, by role."""
        control: dict[str, UnitState] = {
            each.role: self.get_unit(name, each.process) for each in self.settings.control_plane
        }
        return {ETCD_PROGRAM: self.get_unit(name), **control}

    def choose_join_settings(self, member: Member) -> JoinSettings:
        """Choose the settings that the present nodes have, as far as they fit a new node."""
        mine = self.kubeadm_nodes.get(member.name, KubeadmNode())
        theirs = {get_address(each): self.kubeadm_nodes.get(each.name, KubeadmNode()) for each in self.present}
        apis = filter(None, (self.get_units(each.name).get(API_SERVER_PROGRAM) for each in self.present))
        ports = (port for unit in apis if (port := unit.flags.get("secure-port", "")).isdigit())
        return JoinSettings(
            api_port=int(next(ports, API_PORT)),
            cri_socket=mine.cri_socket,
            kubelet_flags=copy_kubelet_flags(theirs, get_address(member)),
            taints=copy_taints([node.taints for each in self.present if (node := self.find_kube_node(each))]),
            patches_dir=PATCHES_DIR if mine.patches_sha256 else "",
        )

    def with_reset_nodes_blank(self) -> MembershipContext:
        """Let kubeadm join a former member again whose node was reset."""
        if not self.settings.control_plane:
            return self
        new = (each.name for each in self.joining if each.name in self.seen.reachable)
        nodes = {name: forget_pods_after_reset(self.get_node(name)) for name in new}
        return replace(self, seen=replace(self.seen, nodes={**self.seen.nodes, **nodes}))

    def with_forecasts(self, forecasts: Mapping[str, JoinForecast]) -> MembershipContext:
        """Add the pods that kubeadm would create, and their manifests, to what was seen of the new nodes."""
        nodes = {name: each.add_units(self.get_node(name)) for name, each in forecasts.items()}
        files = {
            (name, path): {path: text} for name, each in forecasts.items() for path, text in each.manifests.items()
        }
        seen = replace(self.seen, nodes={**self.seen.nodes, **nodes})
        return replace(self, seen=seen, files={**self.files, **files}, forecasts=forecasts)

    def list_differences(self, member: Member) -> tuple[NodeDifference, ...]:
        """List how a new node will differ from the present ones."""
        if member.name not in self.seen.reachable:
            return ()
        return tuple(compare_nodes(self._build_setup(member), [self._build_setup(each) for each in self.present]))

    def _build_setup(self, member: Member) -> NodeSetup:
        forecast, answers = self.forecasts.get(member.name), self.setup_answers.get(member.name, {})
        provided = list_join_files(self.kubeadm_config) if forecast else frozenset()
        processes = {
            role: ProcessSetup(unknown=f"kubeadm says: {forecast.error}")
            if forecast and forecast.error
            else build_process_setup(role, unit, answers, provided)
            for role, unit in self.get_units(member.name).items()
        }
        if node := self.kubeadm_nodes.get(member.name):
            patches = {"patches": (NamedFile(PATCHES_DIR, node.patches_sha256),)} if node.patches_sha256 else {}
            processes["kubeadm"] = ProcessSetup(dict.fromkeys(patches, PATCHES_DIR), patches)
            processes["kubelet"] = ProcessSetup(
                dict(forecast.settings.kubelet_flags) if forecast else node.kubelet_flags
            )
        return NodeSetup(member.name, member.hosts, processes)


def add_leaving_members(settings: Cluster, rows: tuple[ListedMember, ...], names: tuple[str, ...]) -> Cluster:
    """Add the members to remove that the inventory no longer has; their nodes are at the hosts of their peer URLs.

    One at the address of another member has no node, so that the other member's etcd is not stopped in its place.
    BadInput for a name that neither the inventory nor the cluster knows.
    """
    known = {row.name or row.id: row for row in rows}
    missing = [name for name in names if all(each.name != name for each in settings.members)]
    if rows and (unknown := [name for name in missing if name not in known]):
        raise BadInput(f"there is no member {', '.join(unknown)}; members: {', '.join(sorted(known))}")
    taken = {host for each in settings.members for host in each.hosts} | LOOPBACK_HOSTS
    more = (
        Member.model_construct(
            name=name,
            host="" if (host := get_host(row.peer_urls[0])) in taken else host,
            peer_urls=row.peer_urls,
            client_urls=row.client_urls or row.peer_urls,  # one that never started has none
        )
        for name, row in known.items()
        if name in missing
    )
    return settings.model_copy(update={"members": (*settings.members, *more)})


def get_address(member: Member) -> str:
    """Return the address that kubeadm advertises for a member and its API server."""
    return get_host(member.peer_urls[0])


# Compare a new node with the present ones, flag by flag and file by file.
# The plan compares what the node will run, and the step `prove` what it runs. A setting fits if any present node has
# it too, apart from the node's own name and addresses.

DIFFERS_GATE = "node-differs"
# Other gates compare these with the inventory, or the plan sets them.
OWN_FLAGS = frozenset(
    {
        *INVENTORY_FLAGS,
        *BOOTSTRAP_FLAGS,
        *("listen-peer-urls", "listen-client-urls", "advertise-client-urls", "advertise-address", "etcd-servers"),
    }
)
# Each node has its own pairs and kubeconfigs, so these only have to exist. Keys that sign are shared.
IDENTITY_FLAGS = re.compile(
    r"^(?!service-account|cluster-signing).*((cert|key)-?file|client-(certificate|key)|cert-key|kubeconfig)$"
)


@dataclass(frozen=True, slots=True)
class NodeSetup:
    name: str
    hosts: tuple[str, ...]
    processes: Mapping[str, ProcessSetup]  # by role

    def hide_identity(self, value: str) -> str:
        """Replace the node's own name and addresses by one placeholder."""
        words = "|".join(map(re.escape, sorted({self.name, *self.hosts}, key=len, reverse=True)))
        return re.sub(rf"(?<![A-Za-z0-9.])({words})(?![A-Za-z0-9])", "node", value)


@dataclass(frozen=True, slots=True)
class NodeDifference:
    role: str
    setting: str  # "" if nothing is known of the process
    text: str

    @property
    def key(self) -> str:
        """Its name in a plan in which a person has accepted it."""
        return f"{self.role} {self.setting}".strip()

    def is_among(self, accepted: Sequence[str]) -> bool:
        return self.key in accepted or self.role in accepted


def compare_nodes(new: NodeSetup, present: Sequence[NodeSetup]) -> Iterator[NodeDifference]:
    """List how the new node differs from all present ones."""
    for role, mine in new.processes.items():
        others = [each for each in present if role in each.processes and not each.processes[role].unknown]
        if not others:
            continue
        if mine.unknown:
            yield NodeDifference(role, "", f"{new.name}: {role} cannot be compared: {mine.unknown}")
            continue
        for setting, text in compare_process(role, new, others):
            yield NodeDifference(role, setting, f"{new.name}: {role} {text}")


def compare_process(role: str, new: NodeSetup, others: Sequence[NodeSetup]) -> Iterator[tuple[str, str]]:
    """List each setting that differs, with a description that names the first present node."""
    mine, theirs, first = new.processes[role], [each.processes[role] for each in others], others[0].name
    if mine.version and all(each.version not in {"", mine.version} for each in theirs):
        yield "version", f"has version {mine.version}, on {first} {theirs[0].version}"
    for flag in sorted({flag for each in (mine, *theirs) for flag in each.flags} - OWN_FLAGS):
        if flag.startswith(DISCOVERY_PREFIX):
            continue
        found = [compare_flag(role, flag, new, each) for each in others]
        if all(found) and not is_different_everywhere(role, flag, new, others):
            yield f"--{flag}", f"--{flag} {found[0]}"
    for path in sorted(frozenset.intersection(*(each.mounts for each in theirs)) - mine.mounts):
        yield path, f"does not mount {path}, on {first} it does"


def compare_flag(role: str, flag: str, new: NodeSetup, other: NodeSetup) -> str:
    """Describe how a flag differs between two nodes; "" if it does not. A file counts, and not its path."""
    mine, theirs = new.processes[role], other.processes[role]
    my_files, their_files = mine.files.get(flag, ()), theirs.files.get(flag, ())
    if my_files and len(my_files) == len(their_files) and all(each.usable for each in their_files):
        return compare_files(flag, my_files, their_files, other.name)
    my_value, their_value = mine.flags.get(flag, ""), theirs.flags.get(flag, "")
    if is_same_value(my_value, their_value) or is_same_value(
        new.hide_identity(my_value), other.hide_identity(their_value)
    ):
        return ""
    here, there = (mask_flag_value(flag, value) if value else UNSET_TEXT for value in (my_value, their_value))
    return f"is {here}, on {other.name} it is {there}"


def compare_files(flag: str, mine: Sequence[NamedFile], theirs: Sequence[NamedFile], other: str) -> str:
    for each in mine:
        if not each.usable:
            return f"names {each.path}, which {each.sha256}"
        if not IDENTITY_FLAGS.match(flag) and all(each.sha256 != there.sha256 for there in theirs):
            return f"names {each.path}, whose contents differ from those on {other}"
    return ""


def is_different_everywhere(role: str, flag: str, new: NodeSetup, others: Sequence[NodeSetup]) -> bool:
    """Tell whether three or more present nodes all have values of their own. Then the new one may have one too."""
    mine = new.processes[role]
    if len(others) < 3 or flag not in mine.flags or not all(each.usable for each in mine.files.get(flag, ())):
        return False
    return all(compare_flag(role, flag, one, other) for one in others for other in others if one is not other)
