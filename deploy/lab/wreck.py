"""Ways to break a lab on purpose; each says what it did to whom."""

from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from deploy.lab.checks import etcd_healthy
from deploy.lab.errors import LabError
from deploy.lab.leaf_certificates import leaf_certificates, sign_again
from deploy.lab.node_access import get_container, node_exec, read_node_file, run_checked
from deploy.lab.power import cut_nodes, cut_quorate
from deploy.lab.process import poll_until
from deploy.lab.supervised import get_supervisor

if TYPE_CHECKING:
    from collections.abc import Callable

    from deploy.lab.spec import Lab, Node

__all__ = ["KINDS", "get_container", "node_exec", "read_node_file", "run_checked", "wreck"]

REBOOT_S = 20
START_S = 60  # a kubelet takes its time
FILL = "/var/lib/etcd/.lab-fill"
CUT = """
table inet lab_cut {
    chain input { type filter hook input priority -300; policy drop; iif "lo" accept; }
    chain output { type filter hook output priority -300; policy drop; oif "lo" accept; }
}
"""
# A static pod's data directory may be the bounded filesystem itself: only what is in it can go.
WIPE = 'if mountpoint -q "$1"; then find "$1" -mindepth 1 -delete; else rm -rf "$1"; fi'
# Sixteen places spread over the file, past the two meta pages; each byte becomes its complement.
FLIP = """
open(my $db, "+<", $ARGV[0]) or die "cannot open the db: $!"; binmode $db;
my $size = -s $db;
for my $n (1 .. 16) {
    my $at = 8192 + int(($size - 8192 - 64) * $n / 17);
    seek($db, $at, 0); read($db, my $bytes, 64);
    seek($db, $at, 0); print $db (~$bytes);
}
close $db or die "cannot write the db: $!";
"""


def wreck(lab: Lab, kind: str, node: str | None = None) -> str:
    """Break it, and say what was done."""
    if kind not in KINDS:
        raise LabError(f"no way to {kind}; there is {', '.join(KINDS)}")
    return KINDS[kind](lab, lab.node(node) if node else lab.nodes[0])


def kill_etcd(lab: Lab, node: Node) -> str:
    """Send SIGKILL; systemd or the kubelet may start etcd again."""
    run_checked(lab, node, *get_supervisor(lab.spec).kill)
    return f"{node.name}: etcd got SIGKILL; {get_supervisor(lab.spec).comes_back}"


def stop_etcd(lab: Lab, node: Node) -> str:
    """SIGKILL and no coming back: a plain stop of all members costs seconds of leader transfer."""
    run_checked(lab, node, *get_supervisor(lab.spec).stop)
    return f"{node.name}: etcd is stopped"


def start_etcd(lab: Lab, node: Node) -> str:
    run_checked(lab, node, *get_supervisor(lab.spec).start)
    return f"{node.name}: etcd was told to start"


def restart_all(lab: Lab, node: Node) -> str:
    """Restart etcd on every node, as people try first."""
    for each in from_here(lab, node):
        run_checked(lab, each, *get_supervisor(lab.spec).restart)
    return "etcd was restarted on every node"


def wipe_data(lab: Lab, node: Node) -> str:
    """Remove the data directory itself, not only its contents."""
    stop_etcd(lab, node)
    data_dir = get_supervisor(lab.spec).data_dir
    run_checked(lab, node, "sh", "-c", WIPE, "sh", data_dir)
    return f"{node.name}: etcd is stopped and {data_dir} is gone"


def reinstall_etcd(lab: Lab, node: Node) -> str:
    """Leave the node as a purge and a new installation with the old configuration do."""
    wipe_data(lab, node)
    start_etcd(lab, node)
    return f"{node.name}: etcd was started on an empty data directory, with the configuration of before"


def delete_data(lab: Lab, node: Node) -> str:
    """Under the running etcd, which goes on with the files that it has open."""
    data_dir = get_supervisor(lab.spec).data_dir
    run_checked(lab, node, "find", data_dir, "-mindepth", "1", "-delete")
    return f"{node.name}: what was in {data_dir} is deleted, and etcd runs on"


def lose_kubernetes(lab: Lab, node: Node) -> str:
    """The data of etcd too, as with a new disk."""
    if lab.spec.control_plane not in {"systemd", "static-pods"}:
        raise LabError(f"{node.name} has no control plane in /etc/kubernetes")
    wipe_data(lab, node)
    run_checked(lab, node, "sh", "-c", "rm -rf /etc/kubernetes/*")
    return f"{node.name}: etcd is stopped; its data and what was in /etc/kubernetes are gone"


def quorum_loss(lab: Lab, node: Node) -> str:
    """A majority from this node on; those left have nobody to elect."""
    majority = from_here(lab, node)[: len(lab.nodes) // 2 + 1]
    return "\n".join(wipe_data(lab, lost) for lost in majority)


def from_here(lab: Lab, node: Node) -> tuple[Node, ...]:
    at = lab.nodes.index(node)
    return lab.nodes[at:] + lab.nodes[:at]


def stop_node(lab: Lab, node: Node) -> str:
    """Kill the machine. Its page cache survives."""
    get_container(lab, node).kill()
    return f"{node.name}: the machine is off"


def start_node(lab: Lab, node: Node) -> str:
    get_container(lab, node).start()
    return f"{node.name}: the machine is on"


def reboot_node(lab: Lab, node: Node) -> str:
    get_container(lab, node).restart(timeout=REBOOT_S)
    return f"{node.name}: rebooted; address, host key and files are the same"


def cut_power(lab: Lab, node: Node) -> str:
    cut_nodes(lab, [node])
    start_node(lab, node)
    return f"{node.name}: lost its power and all that was not synced, and boots again"


def cut_all_power(lab: Lab, _: Node) -> str:
    cut_nodes(lab, lab.nodes)
    for node in lab.nodes:
        start_node(lab, node)
    return "every node lost its power and all that was not synced, and boots again"


def cut_quorate_power(lab: Lab, _: Node) -> str:
    cut_quorate(lab)
    return "Quorate's machine lost its power and all that was not synced; `quorate up --detach` starts the daemon"


def cut_network(lab: Lab, node: Node) -> str:
    """Drop every packet from and to the node."""
    run_checked(lab, node, "sh", "-c", f"nft delete table inet lab_cut 2>/dev/null; echo '{CUT}' | nft -f -")
    return f"{node.name}: cut off from everybody; `heal` undoes it"


def heal_network(lab: Lab, node: Node) -> str:
    run_checked(lab, node, "nft", "delete", "table", "inet", "lab_cut")
    return f"{node.name}: back on the network"


def stop_kubelet(lab: Lab, node: Node) -> str:
    """Its pods run on, and nobody starts them again."""
    control_kubelet(lab, node, "stop")
    return f"{node.name}: the kubelet is stopped; `start-kubelet` undoes it"


def start_kubelet(lab: Lab, node: Node) -> str:
    control_kubelet(lab, node, "start")
    return f"{node.name}: the kubelet was started"


def control_kubelet(lab: Lab, node: Node, verb: str) -> None:
    if lab.spec.control_plane != "static-pods":
        raise LabError(f"{node.name} has no unit of a kubelet: that takes a lab with --control-plane static-pods")
    run_checked(lab, node, "systemctl", verb, "kubelet")


def expire_certificates(lab: Lab, node: Node) -> str:
    """Let the certificates expire, and restart etcd: open connections would outlast them."""
    ends = datetime.now(UTC) - timedelta(days=1)
    return f"{node.name}: {sign_leaves(lab, node, ends)} ended yesterday; `renew` undoes it"


def renew_certificates(lab: Lab, node: Node) -> str:
    return f"{node.name}: {sign_leaves(lab, node)} are valid again"


def sign_leaves(lab: Lab, node: Node, ends: datetime | None = None) -> str:
    if lab.spec.control_plane == "distribution":
        raise LabError(f"{lab.spec.shape} renews its certificates at every start, so none can be left expired")
    paths = leaf_certificates(lab.spec, node)
    for path in paths:
        signed = sign_again(lab.folder / "pki", run_checked(lab, node, "cat", path), ends)
        run_checked(lab, node, "sh", "-c", 'printf %s "$1" >"$2"', "sh", signed, path)
    run_checked(lab, node, *get_supervisor(lab.spec).restart)
    return " and ".join(paths)


def fill_disk(lab: Lab, node: Node) -> str:
    """Only where the lab bounded the filesystem: else this would fill the host's disk."""
    if lab.spec.data_tmpfs_mib is None:
        raise LabError(f"the data of {lab.name} is on this machine's own disk: bring it up with --data-tmpfs-mib 512")
    fill = f"fallocate -l $(df --output=avail -B1 /var/lib/etcd | tail -1) {FILL}"
    # etcd may take space between the two commands.
    run_checked(lab, node, "sh", "-c", f"for _ in 1 2 3 4 5; do {fill} && exit; sleep 0.2; done; exit 1")
    return f"{node.name}: the data filesystem is full; `free-disk` undoes it"


def free_disk(lab: Lab, node: Node) -> str:
    run_checked(lab, node, "rm", "-f", FILL)
    return f"{node.name}: the data filesystem has room again"


def corrupt_database(lab: Lab, node: Node) -> str:
    """Flip bytes of the database while etcd is down, and start it again."""
    stop_etcd(lab, node)
    run_checked(lab, node, "perl", "-e", FLIP, f"{get_supervisor(lab.spec).data_dir}/member/snap/db")
    start_etcd(lab, node)
    return f"{node.name}: 1024 bytes of its db are flipped, and etcd was told to start on it"


def start_impostor(lab: Lab, node: Node) -> str:
    """All but this node come back as an empty cluster with the same ids."""
    if len(lab.nodes) == 1:
        raise LabError("an impostor needs at least three members")
    if lab.spec.control_plane == "distribution":
        raise LabError(
            f"emptied servers of {lab.spec.shape} get new ids; `reinstall` on the first founds a new cluster"
        )
    stop_etcd(lab, node)
    others = [other for other in lab.nodes if other != node]
    for other in others:
        wipe_data(lab, other)
    for other in others:
        start_etcd(lab, other)
    poll_until(lambda: all(etcd_healthy(lab, other.client_url) for other in others), START_S)
    return f"{', '.join(other.name for other in others)}: an empty cluster with the same ids; {node.name} is stopped"


KINDS: dict[str, Callable[[Lab, Node], str]] = {
    "kill": kill_etcd,
    "stop": stop_etcd,
    "start": start_etcd,
    "restart": restart_all,
    "wipe": wipe_data,
    "reinstall": reinstall_etcd,
    "delete-data": delete_data,
    "lose-kubernetes": lose_kubernetes,
    "quorum-loss": quorum_loss,
    "stop-node": stop_node,
    "start-node": start_node,
    "reboot": reboot_node,
    "power-cut": cut_power,
    "power-cut-all": cut_all_power,
    "power-cut-quorate": cut_quorate_power,
    "cut": cut_network,
    "heal": heal_network,
    "stop-kubelet": stop_kubelet,
    "start-kubelet": start_kubelet,
    "expire": expire_certificates,
    "renew": renew_certificates,
    "fill-disk": fill_disk,
    "free-disk": free_disk,
    "corrupt": corrupt_database,
    "impostor": start_impostor,
}
