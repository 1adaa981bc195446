"""The gates of `scale` and `migrate`: reasons not to add or remove members, checked before the first is touched."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from urllib.parse import urlsplit

from quorate.errors import BadInput
from quorate.etcd.members import ListedMember, get_minor_version
from quorate.etcd.membership import describe_deciding_zones, find_member_row
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.kubernetes.kubeadm_config import read_endpoint
from quorate.node.flag_values import is_same_value
from quorate.node.kubeadm_join import KUBELET_PORT
from quorate.node.speed_test import RoundTrips, format_address
from quorate.restore import replace_gates
from quorate.restore.environment_gates import check_unknown_clients
from quorate.restore.replace_gates import ReplaceContext
from quorate.rolling.api_servers import (
    LOOPBACK_HOSTS,
    check_api_servers_listed,
    find_owner,
    get_host,
    list_api_processes,
)
from quorate.rolling.rolling_gates import CHANGE_GATES, GateTable, RollingContext, check_nodes_reachable, omit_gates
from quorate.rolling.speed_limits import format_ms, read_timing

DISK_GATE = "disk-slow"  # measured by a step, because it writes to the new node's disk


@dataclass(frozen=True, slots=True)
class MembershipContext(RollingContext):
    """A request to add and remove members. The settings also have those that leave."""

    trips: Mapping[str, Mapping[str, RoundTrips]] = field(default_factory=dict)  # by node and `host:port`
    versions: Mapping[str, str] = field(default_factory=dict)  # of etcd on new nodes, or of kubeadm
    zones: Mapping[str, str] = field(default_factory=dict)  # labels of Kubernetes' nodes, by name and address

    def find_row(self, member: Member) -> ListedMember | None:
        mine = self.up.get(member.name)
        return find_member_row(self.rows, member.name, member.peer_urls, mine.member_id if mine else "")

    @property
    def leaving(self) -> tuple[Member, ...]:
        return tuple(each for each in self.members if each.name in self.request.remove and self.find_row(each))

    @property
    def joining(self) -> tuple[Member, ...]:
        if self.request.only_remove or not self.rows:
            return ()
        return tuple(
            each for each in self.members if each.name not in self.request.remove and not self.find_row(each)
        )

    @property
    def final(self) -> tuple[Member, ...]:
        """The members at the end."""
        return (*(each for each in self.members if self.find_row(each) and each not in self.leaving), *self.joining)

    @property
    def staying_rows(self) -> tuple[ListedMember, ...]:
        return tuple(row for row in self.rows if row not in map(self.find_row, self.leaving))

    def joins_by_kubeadm(self, member: Member) -> bool:
        """Tell whether the member comes as a whole control-plane node: its node has no manifest yet."""
        stacked = self.settings.etcd.manifest and self.settings.control_plane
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
            for api in list_api_processes(self):
                if not {get_host(url) for url in api.servers} <= LOOPBACK_HOSTS:
                    yield api.node, new.name, new.client_urls[0]

    def get_zone(self, member: Member) -> str:
        return member.zone or next(
            (self.zones[each] for each in (member.name, *member.hosts) if each in self.zones), ""
        )


def add_leaving_members(settings: Cluster, rows: tuple[ListedMember, ...], names: tuple[str, ...]) -> Cluster:
    """Add the members to remove that the inventory no longer has; their nodes are at the hosts of their peer URLs.

    BadInput for a name that neither the inventory nor the cluster knows.
    """
    known = {row.name or row.id: row for row in rows}
    missing = [name for name in names if all(each.name != name for each in settings.members)]
    if rows and (unknown := [name for name in missing if name not in known]):
        raise BadInput(f"there is no member {', '.join(unknown)}; members: {', '.join(sorted(known))}")
    more = (
        Member.model_construct(
            name=name,
            host=get_host(row.peer_urls[0]),
            peer_urls=row.peer_urls,
            client_urls=row.client_urls or row.peer_urls,  # one that never started has none
        )
        for name, row in known.items()
        if name in missing
    )
    return settings.model_copy(update={"members": (*settings.members, *more)})


def check_learners(case: MembershipContext) -> str:
    found = sorted(row.name or row.id for row in case.staying_rows if row.learner)
    return f"{', '.join(found)} is a learner: wait for its operation, or name it with --remove" if found else ""


def check_voters_up(case: MembershipContext) -> str:
    down = [
        each.name
        for each in case.final
        if (row := case.find_row(each)) and not row.learner and each.name not in case.up
    ]
    return f"{', '.join(down)} is down: bring it back, or name it with --remove" if down else ""


def check_all_reachable(case: MembershipContext) -> str:
    new = (case.seen.unreachable[each.name].reason for each in case.joining if each.name in case.seen.unreachable)
    return "; ".join(filter(None, (check_nodes_reachable(case), *new)))


def check_inventory(case: MembershipContext) -> str:
    """Refuse if the cluster has a member that the inventory lacks, or has at another address."""
    known = {row: each for each in case.members if (row := case.find_row(each))}
    found = [
        f"the inventory lacks the member {row.name or row.id}: add it there, or name it with --remove"
        for row in case.rows
        if row not in known
    ]
    found += [
        f"{each.name} is at {','.join(row.peer_urls)}, not where the inventory has it: "
        f"`quorate update-member {case.request.cluster} {each.name}`"
        for row, each in known.items()
        if each not in case.leaving and not is_same_value(",".join(row.peer_urls), ",".join(each.peer_urls))
    ]
    return "; ".join(found)


def check_size(case: MembershipContext) -> str:
    size = len(case.staying_rows) + len(case.joining)
    if size % 2 or size == sum(not row.learner for row in case.rows):
        return ""
    return f"{size} members survive no more failures than {size - 1}" if size else "no member would be left"


def check_peer_urls(case: MembershipContext) -> str:
    schemes = {urlsplit(url).scheme for each in case.joining for url in each.peer_urls}
    return "; ".join(
        f"new members cannot use {url} of {row.name}: `quorate update-member` gives it another peer URL"
        for row in case.rows
        for url in row.peer_urls
        if schemes and (get_host(url) in LOOPBACK_HOSTS or schemes != {urlsplit(url).scheme})
    )


def check_zones(case: MembershipContext) -> str:
    voters_change = case.joining or any(not row.learner for row in case.rows if row not in case.staying_rows)
    return describe_deciding_zones([case.get_zone(each) for each in case.final]) if voters_change else ""


def check_nodes_unused(case: MembershipContext) -> str:
    """Refuse if an etcd runs on a new node, as after the installation of a package, or kubeadm would find data."""
    found = []
    for each in case.joining:
        node, unit = case.get_node(each.name), case.get_unit(each.name)
        ports = {urlsplit(url).port for url in (*each.peer_urls, *each.client_urls)}
        if case.joins_by_kubeadm(each):
            if node.has_database(case.settings.etcd.data_dir) or node.listening & {*ports, KUBELET_PORT}:
                found.append(f"{each.name} has etcd data or a running kubelet, and kubeadm needs a blank node")
        elif not unit.gone or node.listening & ports:
            found.append(f"{unit.unit} runs on {each.name}, or its ports are in use: stop it there")
    return "; ".join(found)


def check_reach(case: MembershipContext) -> str:
    """Refuse if packets are lost. Nothing listens on a new node yet, so a refused connection is an answer there."""
    return "; ".join(
        f"{source} cannot connect to {url} of {name}"
        for source, name, url in case.list_paths()
        if (trips := case.trips.get(source, {}).get(format_address(url)))
        and not (trips.open if name in case.up else trips.times_s)
    )


def check_distance(case: MembershipContext) -> str:
    limit_s = min((read_timing(case.get_unit(name).flags).round_trip_max_s for name in case.up), default=0.0)
    far = [
        f"{source} to {name} {format_ms(trips.median_s)}"
        for source, name, url in case.list_paths()
        if (trips := case.trips.get(source, {}).get(format_address(url)))
        and trips.median_s
        and trips.median_s > limit_s
    ]
    return f"round trips above a tenth of the election timeout: {', '.join(far)}" if far else ""


def check_programs(case: MembershipContext) -> str:
    return "; ".join(
        f"{each.name} has no {'kubeadm' if case.joins_by_kubeadm(each) else 'etcd'} that runs"
        for each in case.joining
        if each.name in case.seen.reachable and not case.versions.get(each.name)
    )


def check_same_version(case: MembershipContext) -> str:
    present = {get_minor_version(each.version) for each in case.up.values()}
    return "; ".join(
        f"{each.name} has etcd {version}, the members run {', '.join(sorted(present))}"
        for each in case.list_joins()
        if (version := case.versions.get(each.name)) and get_minor_version(version) not in present
    )


def check_kubeadm_endpoint(case: MembershipContext) -> str:
    endpoint = read_endpoint(case.kubeadm_config)
    if not endpoint and any(map(case.joins_by_kubeadm, case.joining)):
        return "kubeadm joins no control-plane node unless the ConfigMap kubeadm-config has a controlPlaneEndpoint"
    owners = [each.name for each in case.leaving if endpoint and get_host(f"//{endpoint}") in each.hosts]
    return f"every kubelet reaches the API at {endpoint}, which is {owners[0]}" if owners else ""


def check_api_servers_follow(case: MembershipContext) -> str:
    """Refuse to remove a member that serves if an API server may depend on it in a way that Quorate cannot change."""
    if not any(each.name in case.up for each in case.leaving):
        return ""
    unknown = (
        f"the API server on {api.node} uses {url}, which is no address of a member"
        for api in list_api_processes(case)
        for url in api.servers or ("unknown servers",)
        if not find_owner(api, url, case.members)
    )
    return "; ".join(filter(None, (check_api_servers_listed(case), *unknown)))


def check_clients(case: MembershipContext) -> str:
    return (
        check_unknown_clients(case.settings, case.seen) if any(each.name in case.up for each in case.leaving) else ""
    )


def on_new_nodes(check: Callable[[ReplaceContext], str]) -> Callable[[MembershipContext], str]:
    return lambda case: "; ".join(filter(None, map(check, case.list_joins())))


MEMBERSHIP_GATES: GateTable[MembershipContext] = (
    *omit_gates(CHANGE_GATES, "learner", "member-down", "node-unreachable"),
    ("learner", check_learners, False),
    ("member-down", check_voters_up, False),
    ("node-unreachable", check_all_reachable, False),
    ("inventory-differs", check_inventory, False),
    ("even-size", check_size, False),
    ("peer-url-local", check_peer_urls, False),
    ("zone-majority", check_zones, True),
    ("node-in-use", check_nodes_unused, False),
    ("no-program", check_programs, False),
    ("same-version", check_same_version, False),
    ("config-differs", on_new_nodes(replace_gates.check_member_configuration), False),
    ("certificate", on_new_nodes(replace_gates.check_member_certificates), True),
    ("layout", on_new_nodes(replace_gates.check_member_layout), False),
    ("no-space", on_new_nodes(replace_gates.check_member_disk_space), False),
    ("reach", check_reach, False),
    ("far", check_distance, True),
    ("endpoint", check_kubeadm_endpoint, False),
    ("api-servers", check_api_servers_follow, True),
    ("unknown-clients", check_clients, True),
)
