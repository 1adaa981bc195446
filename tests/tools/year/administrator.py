"""Do what the runbooks leave to a person: prepare new nodes, retire old ones, and follow a result's advice.

Every function takes a lab whose `nodes` are the present members.

Nothing else is repaired: an outside API server is restarted, the pods of a virtual IP are stopped, a Node is deleted
or a certificate is renewed only if the result names it.
"""

import re
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab import kubeadm, kubespray
from deploy.lab.https import Caller
from deploy.lab.k3s_files import AGENT_UNIT
from deploy.lab.lab import READY_S, put_files
from deploy.lab.machine import NodeFile
from deploy.lab.node_files import list_client_certificates, list_member_certificates, sign_shared_pairs
from deploy.lab.pki import Pair, load_authority
from deploy.lab.quorate_yaml import CONTROL_PLANE
from deploy.lab.ready import api_identity
from deploy.lab.units import etcd_flags
from deploy.lab.virtual_ip import list_endpoint_files
from deploy.lab.wreck import run_checked
from tests.tools.year.observer import read_certificates, read_files

if TYPE_CHECKING:
    from deploy.lab.binaries import Recipe
    from deploy.lab.pki import Authority
    from deploy.lab.spec import Lab, Node

SET_API_FLAG = """
sed -i "s|--$1=[^ ]*|--$1=$2|" "$(systemctl show -p FragmentPath --value kube-apiserver)"
systemctl daemon-reload
"""
RESET_KUBEADM = "kubeadm reset --force --skip-phases=preflight,remove-etcd-member && rm -rf /var/lib/etcd/member"
# A member that hands over its leadership waits for members that are stopped too.
REMOVE_EVENTS = f"""
systemctl disable {kubespray.EVENTS}; systemctl kill --signal=KILL {kubespray.EVENTS}; systemctl stop {kubespray.EVENTS}
rm -rf {kubespray.EVENTS_DATA_DIR}
"""  # noqa: E501

SET_QUOTA = r"""grep -rliE 'quota.backend.bytes' /etc /lib/systemd/system |
  xargs -r sed -Ei "s/(quota.backend.bytes[=: \"]+)[0-9]+/\1$1/I"; systemctl daemon-reload"""


def prepare_node(lab: Lab, node: Node, release: Recipe, quota_bytes: int) -> None:
    """Give a machine what runbooks/scale.md asks of a new node, with today's authority, release and quota."""
    if lab.spec.control_plane == "static-pods":
        put_files(lab, node, kubeadm.blank_files())
        return
    spec, authority = lab.spec, read_authority(lab)
    shared = sign_shared_pairs(spec, authority, lab.machines)
    files = list_member_certificates(spec, node, authority, shared)
    files += [
        NodeFile(f"/usr/local/bin/{name}", release.path(name).read_bytes(), 0o755) for name, _ in release.programs
    ]
    units = ["etcd"]
    if spec.control_plane == "systemd":
        files += list_client_certificates(spec, node, authority, shared)
        units += CONTROL_PLANE
        set_api_flag(lab, node, "etcd-servers", ",".join(each.client_url for each in (node, *lab.nodes)))
    put_files(lab, node, files)
    run_checked(lab, node, "sh", "-ec", SET_QUOTA, "quota", str(quota_bytes))
    run_checked(lab, node, "systemctl", "enable", *units)


def read_authority(lab: Lab) -> Authority:
    """Read today's authority from where its key is kept."""
    if lab.spec.shape == "kubespray":
        files = read_files(lab, lab.nodes[0], kubespray.SSL)
        return load_authority(Pair(files[f"{kubespray.SSL}/ca.pem"], files[f"{kubespray.SSL}/ca-key.pem"]))
    return load_authority(Pair(*((lab.folder / "pki" / name).read_bytes() for name in ("ca.crt", "ca.key"))))


def set_api_flag(lab: Lab, node: Node, flag: str, value: str) -> None:
    run_checked(lab, node, "sh", "-ec", SET_API_FLAG, "sh", flag, value)


def follow_members(lab: Lab, removed: tuple[Node, ...], advice: str) -> None:
    """After a change of members, retire the old machines, and move what Quorate does not manage."""
    if lab.spec.control_plane == "static-pods":
        for node in removed:
            give_up_virtual_ip(lab, node, advice)
            run_checked(lab, node, "sh", "-c", RESET_KUBEADM)
            delete_node(lab, node)
    if lab.virtual_ip:
        for node in lab.nodes:
            put_files(lab, node, list_endpoint_files(lab.virtual_ip, lab.nodes))
            run_checked(lab, node, "sh", "-c", "pkill --exact haproxy || true")  # the kubelet starts it again
    if lab.spec.control_plane == "systemd" and lab.kubeconfig:  # it stands for the load balancer
        path = Path(lab.kubeconfig)
        path.write_text(re.sub(r"server: \S+", f"server: {lab.nodes[0].api_url}", path.read_text()))
    if lab.spec.shape == "kubespray":
        rebuild_events_cluster(lab, removed)


def give_up_virtual_ip(lab: Lab, node: Node, advice: str) -> None:
    """Stop the pods that the result names. `kubeadm reset` would kill keepalived, and its address would stay."""
    if command := re.search(rf"before you retire {node.name}, run `([^`]+)`", advice):
        wait = f"while ip address | grep -qwF {lab.virtual_ip}; do sleep 1; done"
        run_checked(lab, node, "timeout", str(READY_S), "sh", "-ec", f"{command[1]}; {wait}")


def delete_node(lab: Lab, node: Node) -> None:
    Caller(lab.nodes[0].api_url, api_identity(lab)).call("DELETE", f"/api/v1/nodes/{node.name}", fine=(200, 404))


def rebuild_events_cluster(lab: Lab, removed: tuple[Node, ...]) -> None:
    """Start an empty etcd for events on the present members, and tell the API servers."""
    for node in (*lab.nodes, *removed):
        run_checked(lab, node, "sh", "-c", REMOVE_EVENTS)
    for node in lab.nodes:
        files = kubespray.list_variable_files(lab.spec, node, lab.nodes, etcd_flags(lab.spec, node, lab.nodes))
        put_files(lab, node, [each for each in files if kubespray.EVENTS in each.path])
        run_checked(lab, node, "systemctl", "enable", "--now", "--no-block", kubespray.EVENTS)
    for node in lab.outside:
        set_api_flag(lab, node, "etcd-servers-overrides", kubespray.format_overrides(lab.nodes))
        restart_api_server(lab, node)


def restart_api_server(lab: Lab, node: Node) -> None:
    """Kill it, since it would wait a minute for its watches. Its unit starts it again."""
    run_checked(lab, node, "systemctl", "kill", "--signal=KILL", "kube-apiserver")


def follow_restore(lab: Lab, advice: str) -> None:
    """Do what the result of a restore asks for, and nothing that it does not name."""
    for node in lab.outside:
        if node.name in advice or node.address in advice:
            restart_api_server(lab, node)
    for node in lab.agents:
        if AGENT_UNIT.removesuffix(".service") in advice:
            run_checked(lab, node, "systemctl", "restart", "--no-block", AGENT_UNIT)
        elif node.name in advice and "kubelet" in advice:
            run_checked(lab, node, "systemctl", "restart", "kubelet")
    for node in lab.spares:
        if re.search(rf"kubectl delete node [\w -]*{node.name}\b", advice):
            delete_node(lab, node)


def renew_named_pairs(lab: Lab, advice: str) -> None:
    """Renew Kubespray's pairs of the old authority, but only those that the result names."""
    if lab.spec.shape != "kubespray":
        return
    pairs = sign_shared_pairs(lab.spec, read_authority(lab), lab.machines)
    for node in (*lab.nodes, *lab.outside):
        stale = [Path(path) for path, each in read_certificates(lab, node).items() if not each.trusted]
        stems = [path.stem for path in stale if path.name in advice]
        put_files(lab, node, [file for stem in stems for file in kubespray.list_pair_files(stem, pairs[stem])])
