"""Plan each node's part in an operation from its observed state."""

from dataclasses import replace
from urllib.parse import urlsplit

from quorate.cluster.control_plane import require_supervised
from quorate.cluster.data_source import MemberSource
from quorate.cluster.state import ClusterState
from quorate.engine.approved_plan import NodePlan
from quorate.engine.operation import OperationRequest
from quorate.etcd.members import build_etcd_target
from quorate.inventory.machines import Component, EtcdSettings, Member
from quorate.inventory.models import Cluster
from quorate.node.controllers import list_leader_elections
from quorate.node.data.directory_swap import DirectoryOwnership
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.firewall.client_firewall import (
    DISTRIBUTION_EXPIRY_S,
    NFT_PATH,
    UNIT_EXPIRY_S,
    ClientFirewall,
    PeerFirewall,
    has_initial_corruption_check,
)
from quorate.node.flags.etcd_servers_flag import find_listed_urls
from quorate.node.programs.restore_tool import IMAGE_ETCD, find_restore_tool, get_etcd_image
from quorate.node.programs.temporary_etcd import find_sent_etcd
from quorate.node.supervision.process_kind import FROZEN_STATE
from quorate.node.supervision.supervised_processes import (
    RUNNING_STATES,
    SupervisedProcess,
    get_etcd_process,
    get_process_kind,
)
from quorate.remote.command import build_node
from quorate.runbooks.table import get_operation_abilities

CLIENT_LISTEN_FLAGS = ("listen-client-urls", "listen-client-http-urls")


def build_node_plan(
    request: OperationRequest,
    member: Member,
    whole: ClusterState,
    source: MemberSource | None = None,
    gone: tuple[Member, ...] = (),
) -> NodePlan:
    """Plan one node. Owner and mode are those of its data directory, or else follow from its unit.

    Every plan passes here, so this is the place that refuses an etcd which Quorate cannot stop. A thaw stops none.
    """
    settings, node = request.settings, whole.nodes.get(member.name)
    seen = node if isinstance(node, NodeState) else NodeState()
    if not get_operation_abilities(request.operation).starts_cluster:
        require_supervised(settings, member.name, seen)
    quorum = whole.has_quorum
    unit = seen.units.get(settings.etcd.process, UnitState(settings.etcd.process))
    where = seen.get_directory_state(settings.etcd.data_dir)
    live_path = f"{where.real}/member" if where.mounted else where.real
    live = seen.paths.get(live_path)
    looks = get_directory_ownership(seen, live_path, where.real) or DirectoryOwnership(unit.owner)
    tool = find_restore_tool(settings.etcd, seen)
    scratch = source.scratch if source and source.member == member.name else None
    needs_etcd = bool(scratch and scratch.binary == IMAGE_ETCD and not scratch.release)
    sent_etcd = find_sent_etcd(settings, seen) if needs_etcd else None
    needed = ((tool.program,) if tool.image else ()) + ((IMAGE_ETCD,) if needs_etcd and not sent_etcd else ())
    wal = seen.get_directory_state(settings.etcd.wal_dir).real if settings.etcd.wal_dir else ""
    wal_looks = (
        (get_directory_ownership(seen, wal) or replace(looks, mode="700")) if wal else DirectoryOwnership("", "")
    )
    direct = list_verifier_addresses(member, whole, seen)
    reached = member.name not in whole.refused_forwarding or bool(direct)
    return NodePlan(
        node=build_node(request.cluster, settings, member),
        machine=seen.machine,
        is_sudo_logged=seen.is_sudo_logged,
        member=member.name,
        peer_urls=member.peer_urls,
        target=build_etcd_target(settings, member),
        etcd=build_etcd_process(settings, member, seen, quorum=quorum),
        control=tuple(build_component(settings, each, seen, quorum=quorum) for each in settings.control_plane),
        clients=build_client_firewall(
            settings,
            (*list_client_ports(member, unit), *list_api_ports(settings, member), *seen.api_ports),
            firewall=NFT_PATH in seen.paths and not seen.has_broken_nft and reached,
            lets_in=direct,
            outgoing=list_join_ports(settings, member, whole),
        ),
        data_dir=where.real,
        owner=looks.owner,
        mode=looks.mode,
        tool=settings.etcd.restore_tool,
        mounted=where.mounted,
        wal_dir=wal,
        wal_owner=wal_looks.owner,
        wal_mode=wal_looks.mode,
        inherits=seen.holder,
        image=get_etcd_image(settings.etcd, seen) if needed else "",
        programs=needed,
        pushed=tool.stored if tool.stored and tool.stored.may_run(request.overrides) else None,
        pushed_etcd=sent_etcd,
        unlists=find_listed_urls(settings, seen, gone),
        elections=tuple(list_leader_elections(settings, seen)),
        peers=build_peer_firewall(settings, member, unit),
        data_inode=live.inode if live and seen.has_database(settings.etcd.data_dir) else "",
    )


def equip_to_join(settings: Cluster, node: NodeState, node_plan: NodePlan, *, needs_etcd: bool) -> NodePlan:
    """Give a node no restore tool, but the etcd with which it joins: that of its image, or one that Quorate sends."""
    sent_etcd = find_sent_etcd(settings, node) if needs_etcd else None
    image = get_etcd_image(settings.etcd, node) if needs_etcd and not sent_etcd else ""
    return replace(
        node_plan, image=image, programs=(IMAGE_ETCD,) if image else (), pushed=None, pushed_etcd=sent_etcd
    )


def get_directory_ownership(seen: NodeState, live: str, root: str = "") -> DirectoryOwnership | None:
    """Return owner and mode of the directory to swap; if it is missing, the owner of the directory above."""
    if there := seen.paths.get(live):
        return DirectoryOwnership(there.owner, there.mode)
    return DirectoryOwnership(around.owner) if (around := seen.paths.get(root)) else None


def build_etcd_process(settings: Cluster, member: Member, seen: NodeState, *, quorum: bool) -> SupervisedProcess:
    """Build etcd's process. No undo starts a distribution's server without data: it might found a new cluster."""
    ports = list_url_ports(member.client_urls + member.peer_urls)
    etcd = build_supervised_process("etcd", settings.etcd, ports, seen, quorum=quorum)
    if etcd.distribution and etcd.before in RUNNING_STATES and not seen.has_database(settings.etcd.data_dir):
        return replace(etcd, before="inactive")
    return etcd


def build_component(settings: Cluster, each: Component, seen: NodeState, *, quorum: bool) -> SupervisedProcess:
    api_urls = settings.kubernetes.api_urls if settings.kubernetes else ()
    known = {"kube-controller-manager": (10257,), "kube-scheduler": (10259,)}
    return build_supervised_process(
        each.role, each, known.get(each.role) or list_url_ports(api_urls), seen, quorum=quorum
    )


def build_supervised_process(
    role: str, each: EtcdSettings | Component, listens: tuple[int, ...], seen: NodeState, *, quorum: bool
) -> SupervisedProcess:
    """Build the process with the state to return to.

    Without quorum etcd never becomes ready, so `activating` is all that can be restored.
    """
    before = seen.units.get(each.process, UnitState(each.process)).state
    if before == "active" and not quorum:
        before = "activating"
    process = get_process_kind(each.process)(role, each.process, listens, each.grace_s, before)
    if isinstance(each, EtcdSettings):
        process = process.locate_files(each.data_dir)
    return replace(process, before=FROZEN_STATE) if process.frozen(seen) else process


def build_client_firewall(
    settings: Cluster,
    listens: tuple[int, ...],
    *,
    firewall: bool,
    lets_in: tuple[str, ...],
    outgoing: tuple[int, ...] = (),
) -> ClientFirewall:
    """Build the firewall of the client ports.

    A static pod has no unit, so the kubelet's unit loads the rule at boot.
    """
    etcd = get_etcd_process(settings)
    return ClientFirewall(
        etcd.starting_unit,
        listens,
        firewall,
        loaded_by_unit=not etcd.is_run_by_kubelet,
        lets_in=lets_in,
        outgoing=outgoing,
    )


def list_api_ports(settings: Cluster, member: Member) -> tuple[int, ...]:
    """List the ports of an API server that starts together with etcd, so that only a firewall keeps clients out."""
    distribution = get_etcd_process(settings).distribution
    if distribution is None:
        return ()
    urls = settings.kubernetes.api_urls if settings.kubernetes else ()
    configured_ports = list_url_ports(tuple(url for url in urls if urlsplit(url).hostname in member.hosts))
    return tuple(dict.fromkeys((*distribution.api_ports, *configured_ports)))


def list_join_ports(settings: Cluster, member: Member, seen: ClusterState) -> tuple[int, ...]:
    """List the ports at which a starting server may ask another one for the cluster's keys.

    That may be a server with the previous data, also behind a load balancer. Without an answer it reads its own data.
    """
    configured = seen.restore.bootstrap.join_ports if seen.restore.bootstrap else ()
    return tuple(dict.fromkeys((*list_api_ports(settings, member), *configured)))


def build_peer_firewall(settings: Cluster, member: Member, unit: UnitState) -> PeerFirewall | None:
    """Build the firewall of the peer ports. A static pod or a distribution needs a port for metrics."""
    peer_ports, etcd = list_url_ports(member.peer_urls), get_etcd_process(settings)
    if not (etcd.runs_control_plane or etcd.is_run_by_kubelet):
        is_needed = peer_ports and has_initial_corruption_check(unit.flags)
        return PeerFirewall(peer_ports, 0, UNIT_EXPIRY_S) if is_needed else None
    listed = unit.flags.get("listen-metrics-urls", etcd.distribution.metrics_url if etcd.distribution else "")
    metrics_urls = tuple(url.strip() for url in listed.split(","))
    try:
        metrics_ports = list_url_ports(metrics_urls)
    except ValueError:  # a variable or a mistake in the flag; the rule only saves time, so it must not prevent a plan
        return None
    if not (peer_ports and metrics_ports):
        return None
    if etcd.runs_control_plane:
        return PeerFirewall(peer_ports, metrics_ports[0], DISTRIBUTION_EXPIRY_S)
    return PeerFirewall(peer_ports, metrics_ports[0])


def list_verifier_addresses(member: Member, whole: ClusterState, seen: NodeState) -> tuple[str, ...]:
    """List this machine's addresses that need direct access to a member, if its node forwards no ports."""
    if member.name not in whole.refused_forwarding:
        return ()
    return tuple(sorted(whole.own_addresses or {seen.signs.us} - {""}))


def list_client_ports(member: Member, unit: UnitState) -> tuple[int, ...]:
    """List all client ports of etcd, including those that the inventory does not name."""
    listen_urls = ",".join(unit.flags.get(flag, "") for flag in CLIENT_LISTEN_FLAGS)
    return list_url_ports((*member.client_urls, *(url.strip() for url in listen_urls.split(","))))


def list_url_ports(urls: tuple[str, ...]) -> tuple[int, ...]:
    return tuple(dict.fromkeys(port for url in urls if (port := urlsplit(url).port)))
