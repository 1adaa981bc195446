"""The gates of `scale` and `migrate` that ask whether each new node is fit to join."""

from collections.abc import Callable, Iterator
from urllib.parse import urlsplit

from quorate.engine.gates import GateRule, GateTable, Override
from quorate.etcd.members import get_minor_version, parse_vendor_version
from quorate.inventory.machines import Member
from quorate.kubernetes.kubeadm_record import read_etcd_arguments, read_etcd_server_names, read_kubernetes_version
from quorate.node.facts.certificates import normalize_address
from quorate.node.join.kubeadm_join import KUBELET_PORT
from quorate.node.join.kubeadm_settings import KubeadmNode
from quorate.node.programs.restore_tool import get_etcd_image, parse_image_version
from quorate.node.programs.temporary_etcd import choose_etcd_program, describe_missing_etcd
from quorate.restore import replace_gates
from quorate.restore.gates import list_inventory_differences
from quorate.restore.replace_gates import ReplaceContext
from quorate.rolling.membership_context import MembershipContext, get_address
from quorate.rolling.node_comparison import DIFFERS_GATE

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
