"""The gates of `scale` and `migrate`: reasons not to add or remove members, checked before the first is touched."""

from collections.abc import Iterable, Iterator
from urllib.parse import urlsplit

from quorate.engine.gates import GateRule, GateTable, Override, omit_gates
from quorate.etcd.membership import describe_deciding_zones
from quorate.inventory.machines import Member
from quorate.kubernetes.kubeadm_config import read_endpoint
from quorate.node.facts.flag_values import is_same_value
from quorate.node.speed_test import format_address
from quorate.restore.environment_gates import check_unknown_clients
from quorate.restore.mount_gate import build_mount_gate
from quorate.rolling.api_servers import (
    LOOPBACK_HOSTS,
    check_api_servers_listed,
    find_owner,
    get_host,
    list_override_urls,
)
from quorate.rolling.membership_context import MembershipContext
from quorate.rolling.new_node_gates import NEW_NODE_GATES
from quorate.rolling.rolling_gates import CHANGE_GATES, check_nodes_reachable, describe_silent_members
from quorate.rolling.speed_limits import SpeedFigure, format_ms, read_timing
from quorate.text.quantities import join_first

PODS_NAMED = 5


def check_learners(case: MembershipContext) -> str:
    found = sorted(row.name or row.id for row in case.staying_rows if row.learner)
    return f"{', '.join(found)} is a learner: wait for its operation, or name it with --remove" if found else ""


def check_voters_up(case: MembershipContext) -> str:
    down = [
        each.name
        for each in case.final
        if (row := case.find_row(each)) and not row.learner and each.name not in case.up
    ]
    return f"{describe_silent_members(case, down)}: bring it back, or name it with --remove" if down else ""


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
    gone = {host for each in case.leaving for host in each.hosts}
    if (kubernetes := case.settings.kubernetes) and all(get_host(url) in gone for url in kubernetes.api_urls):
        found.append("every URL in `kubernetes.api_urls` is on a node that leaves: add that of a node that stays")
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


def check_kubeadm_endpoint(case: MembershipContext) -> str:
    endpoint = read_endpoint(case.kubeadm_config)
    if not endpoint and any(map(case.joins_by_kubeadm, case.joining)):
        return "kubeadm joins no control-plane node unless the ConfigMap kubeadm-config has a controlPlaneEndpoint"
    holders = [each.name for each in case.leaving if each.name in case.endpoint_pods]
    if holders and not any(each.name in case.endpoint_pods for each in case.final):
        pods = ", ".join(case.endpoint_pods[holders[0]])
        return f"every node with the pods of the virtual IP ({pods}) leaves: {', '.join(holders)}"
    owners = [each.name for each in case.leaving if endpoint and get_host(f"//{endpoint}") in each.hosts]
    return f"every kubelet reaches the API at {endpoint}, which is {owners[0]}" if owners else ""


def check_api_servers_follow(case: MembershipContext) -> str:
    """Refuse to remove a member that serves if an API server may depend on it in a way that Quorate cannot change."""
    if not any(each.name in case.up for each in case.leaving):
        return ""
    unknown = (
        f"the API server on {api.node} uses {url}, which is no address of a member"
        for api in case.list_apis()
        for url in api.servers or ("unknown servers",)
        if not find_owner(api, url, case.members)
    )
    return "; ".join(filter(None, (check_api_servers_listed(case), *unknown)))


def check_api_servers(case: MembershipContext) -> str:
    stranded = (
        f"the API server on {api.node} would start with only {','.join(api.servers)}, where no member serves then: "
        "add a serving member to its --etcd-servers, with kubeadm in the ConfigMap kubeadm-config"
        for each in case.joining
        for api in case.list_stranded_apis(each)
    )
    return "; ".join(filter(None, (check_api_servers_follow(case), *stranded)))


def check_second_etcd(case: MembershipContext) -> str:
    """Refuse to take the node of a second etcd away. A member that is down may go: that is a recovery."""
    lost = "; ".join(describe_lost_etcds(case, (each for each in case.leaving if each.name in case.up)))
    return f"{lost}. Quorate neither moves that etcd nor changes the flag" if lost else ""


def describe_lost_etcds(case: MembershipContext, leaving: Iterable[Member]) -> Iterator[str]:
    """Name the URLs on these nodes at which the API servers that stay reach a second etcd."""
    apis = [api for api in case.list_apis() if api.node not in case.request.options.remove]
    for member in leaving:
        used = (url for api in apis for url in list_override_urls(case, api) if find_owner(api, url, (member,)))
        if urls := ", ".join(dict.fromkeys(used)):
            yield f"API servers lose the etcd at {urls} (--etcd-servers-overrides) with the machine of {member.name}"


def check_dependent_pods(case: MembershipContext) -> str:
    """Refuse while pods run on a node whose kubelet loses its API server. Afterwards no drain can end."""
    found = []
    for each in case.leaving:
        if pods := case.dependent_pods.get(each.name):
            node = case.find_kube_node(each)
            found.append(
                f"{describe_pods(pods)} on {each.name} would drop out of their Services when its API server stops: "
                f"first run `kubectl drain {node.name if node else each.name} --ignore-daemonsets`"
            )
    return "; ".join(found)


def describe_pods(pods: tuple[str, ...]) -> str:
    return f"the pods {join_first(pods, PODS_NAMED)}"


def check_clients(case: MembershipContext) -> str:
    return (
        check_unknown_clients(case.settings, case.seen) if any(each.name in case.up for each in case.leaving) else ""
    )


def check_disk_speed(figure: SpeedFigure) -> str:
    if figure.p99_s is None or figure.verdict != "unfit":
        return ""
    return f"a sync takes {format_ms(figure.p99_s)} (99th percentile); {figure.advice}"


# A step judges this gate, because the measurement writes to the new node's disk. An override leaves that step out.
DISK_RULE = GateRule("disk-slow", check_disk_speed, Override.ALLOWED)
MEMBERSHIP_GATES: GateTable[MembershipContext] = (
    *omit_gates(CHANGE_GATES, "learner", "member-down", "node-unreachable", "not-mounted"),
    build_mount_gate(lambda case: (case.seen, case.seen.reachable)),
    GateRule("learner", check_learners, Override.NEVER),
    GateRule("member-down", check_voters_up, Override.NEVER),
    GateRule("node-unreachable", check_all_reachable, Override.NEVER),
    GateRule("inventory-differs", check_inventory, Override.NEVER),
    GateRule("even-size", check_size, Override.NEVER),
    GateRule("peer-url-local", check_peer_urls, Override.NEVER),
    GateRule("zone-majority", check_zones, Override.ALLOWED),
    *NEW_NODE_GATES,
    GateRule("reach", check_reach, Override.NEVER),
    GateRule("far", check_distance, Override.ALLOWED),
    GateRule("endpoint", check_kubeadm_endpoint, Override.NEVER),
    GateRule("api-servers", check_api_servers, Override.ALLOWED),
    GateRule("second-etcd", check_second_etcd, Override.ALLOWED),
    GateRule("pods", check_dependent_pods, Override.ALLOWED),
    GateRule("unknown-clients", check_clients, Override.ALLOWED),
)
# A member without a vote or a start has no data, and etcd lets it leave whatever else is wrong.
CLEANUP_GATES = omit_gates(
    MEMBERSHIP_GATES, "learner", "member-down", "inventory-differs", "even-size", "members-differ", "nospace"
)


def get_membership_gates(case: MembershipContext) -> GateTable[MembershipContext]:
    return CLEANUP_GATES if case.is_cleanup else MEMBERSHIP_GATES
