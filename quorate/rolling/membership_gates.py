"""The gates of `scale` and `migrate`: reasons not to add or remove members, checked before the first is touched."""

from collections.abc import Callable, Iterable, Iterator
from urllib.parse import urlsplit

from quorate.common.quantities import join_first
from quorate.engine.gates import GateRule, GateTable, Override, omit_gates
from quorate.etcd.members import get_minor_version, parse_vendor_version
from quorate.etcd.membership import describe_deciding_zones
from quorate.inventory.machines import LOOPBACK_HOSTS, Member
from quorate.kubernetes.kubeadm import (
    read_endpoint,
    read_etcd_arguments,
    read_etcd_server_names,
    read_kubernetes_version,
)
from quorate.node.facts.certificates import normalize_address
from quorate.node.facts.effective_flags import is_same_value
from quorate.node.join.kubeadm_join import KUBELET_PORT, KubeadmNode
from quorate.node.programs.restore_tool import get_etcd_image, parse_image_version
from quorate.node.programs.temporary_etcd import choose_etcd_program, describe_missing_etcd
from quorate.node.speed_test import format_address
from quorate.restore import replace_gates
from quorate.restore.environment_gates import build_mount_gate, check_unknown_clients
from quorate.restore.gates import list_inventory_differences
from quorate.restore.replace_gates import ReplaceContext
from quorate.rolling.api_servers import check_api_servers_listed, find_owner, get_host, list_override_urls
from quorate.rolling.membership_context import DIFFERS_GATE, MembershipContext, get_address
from quorate.rolling.preflight import SpeedFigure, format_ms, read_timing
from quorate.rolling.rolling_gates import CHANGE_GATES, check_nodes_reachable, describe_silent_members

# The gates of `scale` and `migrate` that ask whether each new node is fit to join.

KUBEADM_CLIENT_PORT, KUBEADM_PEER_PORT = 2379, 2380
EDIT_CONFIG = "`kubectl -n kube-system edit configmap kubeadm-config`"


def check_nodes_unused(case: MembershipContext) -> str:
    """Refuse if an etcd runs on a new node, as after the installation of a package, or kubeadm would find data."""
    found = []
    for each in case.joining:
        node, unit = case.get_node(each.name), case.get_unit(each.name)
        ports = {urlsplit(url).port for url in (*each.peer_urls, *each.client_urls)}
        if case.joins_by_kubeadm(each):
            if node.has_database(case.settings.etcd.data_dir) or node.listening & {*ports, KUBELET_PORT}:
                found.append(f"{each.name} has etcd data or a running kubelet, and kubeadm needs a blank node")
            if any(other.name == each.name and not {*other.addresses} & {*each.hosts} for other in case.kube_nodes):
                found.append(
                    f"the cluster has a Node {each.name} at another address: choose another name, or delete it"
                )
        elif not unit.gone or node.listening & ports:
            found.append(f"{unit.unit} runs on {each.name}, or its ports are in use: stop it there")
    return "; ".join(found)


def check_programs(case: MembershipContext) -> str:
    found = [
        f"{each.name} has no etcd that runs"
        if choose_etcd_program(case.settings, each.node)
        else describe_missing_etcd(case.settings, each.name, each.node)
        for each in case.list_joins()
        if each.node and not case.versions.get(each.name)
    ]
    for each in case.kubeadm_joining:
        node = case.kubeadm_nodes.get(each.name, KubeadmNode())
        versions = {"kubeadm": node.kubeadm_version, "kubelet": node.kubelet_version}
        found += [f"{each.name} has no {program} that runs" for program, version in versions.items() if not version]
    return "; ".join(found)


def check_same_version(case: MembershipContext) -> str:
    present = {get_minor_version(each.version) for each in case.up.values()}
    running = f"the members run {', '.join(sorted(present))}"
    found = [
        f"{each.name} has etcd {version}, {running}"
        for each in case.list_joins()
        if (version := case.versions.get(each.name)) and get_minor_version(version) not in present
    ]
    for each in case.kubeadm_joining:
        image = get_etcd_image(case.settings.etcd, case.get_node(each.name))
        if (version := parse_image_version(image)) and get_minor_version(version) not in present:
            found.append(
                f"kubeadm would start {image} on {each.name}, {running}: "
                f"set etcd.local.imageTag to the tag in their manifests with {EDIT_CONFIG}"
            )
    return "; ".join(found)


def check_kubernetes_versions(case: MembershipContext) -> str:
    """Refuse a kubeadm of another minor version than the cluster's, and a kubelet of a later one."""
    if not (cluster := read_kubernetes_version(case.kubeadm_config)):
        return ""
    found, minor = [], parse_vendor_version(cluster)[:2]
    for each in case.kubeadm_joining:
        node = case.kubeadm_nodes.get(each.name, KubeadmNode())
        if node.kubeadm_version and parse_vendor_version(node.kubeadm_version)[:2] != minor:
            found.append(f"{each.name} has kubeadm {node.kubeadm_version}")
        if node.kubelet_version and parse_vendor_version(node.kubelet_version)[:2] > minor:
            found.append(f"{each.name} has kubelet {node.kubelet_version}")
    return f"{', '.join(found)}, but the cluster runs Kubernetes {cluster}: install that version" if found else ""


def check_kubeadm_urls(case: MembershipContext) -> str:
    return "; ".join(problem for each in case.kubeadm_joining for problem in list_url_problems(case, each))


def list_url_problems(case: MembershipContext, member: Member) -> Iterator[str]:
    """Compare the inventory with what kubeadm registers: a name in lower case, and an IP address with fixed ports."""
    address, peer, client = get_address(member), urlsplit(member.peer_urls[0]), urlsplit(member.client_urls[0])
    if (
        len(member.peer_urls) > 1
        or not normalize_address(address)
        or (peer.scheme, peer.port) != ("https", KUBEADM_PEER_PORT)
    ):
        yield (
            f"kubeadm gives {member.name} the one peer URL https://IP:{KUBEADM_PEER_PORT}, "
            f"but the inventory has {','.join(member.peer_urls)}"
        )
    names = {address, member.name, *read_etcd_server_names(case.kubeadm_config)}
    if client.hostname not in names or (client.scheme, client.port) != ("https", KUBEADM_CLIENT_PORT):
        yield (
            f"kubeadm gives {member.name} the client URL https://IP:{KUBEADM_CLIENT_PORT} with the address of its "
            f"peer URL, but the inventory has {member.client_urls[0]}"
        )
    if member.name != member.name.lower():
        yield f"kubeadm names the member {member.name.lower()}, but the inventory has {member.name}"


def check_configuration(case: MembershipContext) -> str:
    """Refuse if the etcd of a new node would have another name, directory or peer URL than the inventory says."""
    found = [on_prepared_nodes(replace_gates.check_member_configuration)(case)]
    for each in case.kubeadm_joining:
        unit, node = case.get_unit(each.name), case.get_node(each.name)
        if unit.flags and not any(list_url_problems(case, each)):
            differences = list_inventory_differences(case.settings, each, unit, node)
            found += [f"{each.name}, as kubeadm would set it up: {text}" for text in differences]
    arguments = read_etcd_arguments(case.kubeadm_config) if case.kubeadm_joining else {}
    if "initial-cluster" in arguments or arguments.get("initial-cluster-state", "existing") != "existing":
        found.append(
            "kubeadm would give a new member the --initial-cluster or --initial-cluster-state of the first start: "
            f"remove them from etcd.local.extraArgs with {EDIT_CONFIG}"
        )
    return "; ".join(filter(None, found))


def check_quota(case: MembershipContext) -> str:
    joins = (ReplaceContext(case.request, case.seen, case.hashes, each) for each in case.joining)
    return "; ".join(filter(None, map(replace_gates.check_member_quota, joins)))


def check_same_setup(case: MembershipContext) -> str:
    found = [difference.text for each in case.joining for difference in case.list_differences(each)]
    if found and case.kubeadm_joining:
        found.append(
            f"kubeadm takes flags and mounts only from its ConfigMap ({EDIT_CONFIG}), and copies no such file"
        )
    return "; ".join(found)


def on_prepared_nodes(check: Callable[[ReplaceContext], str]) -> Callable[[MembershipContext], str]:
    return lambda case: "; ".join(filter(None, map(check, case.list_joins())))


NEW_NODE_GATES: GateTable[MembershipContext] = (
    GateRule("node-in-use", check_nodes_unused, Override.NEVER),
    GateRule("no-program", check_programs, Override.NEVER),
    GateRule("same-version", check_same_version, Override.NEVER),
    GateRule("kubeadm-version", check_kubernetes_versions, Override.ALLOWED),
    GateRule("kubeadm-urls", check_kubeadm_urls, Override.NEVER),
    GateRule("config-differs", check_configuration, Override.NEVER),
    GateRule("quota", check_quota, Override.NEVER),
    GateRule(DIFFERS_GATE, check_same_setup, Override.ALLOWED),
    GateRule("certificate", on_prepared_nodes(replace_gates.check_member_certificates), Override.ALLOWED),
    GateRule("layout", on_prepared_nodes(replace_gates.check_member_layout), Override.NEVER),
    GateRule("no-space", on_prepared_nodes(replace_gates.check_member_disk_space), Override.NEVER),
)


# The gates that ask whether the cluster is fit for the change.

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
