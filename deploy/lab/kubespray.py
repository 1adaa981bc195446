"""etcd as Kubespray installs it on a host, with a second etcd for events on the same files and program."""

from datetime import timedelta
from typing import TYPE_CHECKING

from deploy.lab.machine import NodeFile
from deploy.lab.packaged import format_variable
from deploy.lab.pki import create_installer_authority

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from deploy.lab.pki import Authority, Pair
    from deploy.lab.spec import LabSpec, Node

SSL = "/etc/ssl/etcd/ssl"
DATA_DIR = "/var/lib/etcd"
EVENTS = "etcd-events"  # the name of its unit, its file of variables and its data directory
EVENTS_DATA_DIR = f"/var/lib/{EVENTS}"
LIFE = timedelta(days=36500)
SETTINGS = {
    "proxy": "off",
    "metrics": "basic",
    "election-timeout": 5000,
    "heartbeat-interval": 250,
    "auto-compaction-retention": 8,
    "experimental-initial-corrupt-check": "True",
    "experimental-watch-progress-notify-interval": "5s",
}


def create_authority() -> Authority:
    return create_installer_authority("etcd-ca", life=LIFE, pair_life=LIFE)


def sign_pairs(authority: Authority, machines: tuple[Node, ...]) -> dict[str, Pair]:
    """Sign three pairs for each machine, by the stem of their files. Each is valid for all machines."""
    hosts = ("localhost", "127.0.0.1", *(host for each in machines for host in (each.name, each.address)))
    stems = (f"{kind}-{each.name}" for each in machines for kind in ("admin", "member", "node"))
    return {stem: authority.sign(f"etcd-{stem}", hosts=hosts) for stem in stems}


def list_certificate_files(authority: Authority, pairs: Mapping[str, Pair]) -> list[NodeFile]:
    """List what an etcd node has: the authority with its key, and the pairs of all machines."""
    return [file for stem, pair in {"ca": authority.pair, **pairs}.items() for file in list_pair_files(stem, pair)]


def list_client_files(authority: Authority, pairs: Mapping[str, Pair], node: Node) -> list[NodeFile]:
    """List what an API server needs to log in to etcd."""
    stem = f"node-{node.name}"
    return [NodeFile(f"{SSL}/ca.pem", authority.pair.cert, owner="etcd"), *list_pair_files(stem, pairs[stem])]


def list_pair_files(stem: str, pair: Pair) -> list[NodeFile]:
    return [
        NodeFile(f"{SSL}/{stem}.pem", pair.cert, owner="etcd"),
        NodeFile(f"{SSL}/{stem}-key.pem", pair.key, 0o600, "etcd"),
    ]


def format_unit(name: str) -> str:
    """Format the unit `etcd` or `etcd-events`. It has no flags."""
    return f"""[Unit]
Description={name}
After=network.target

[Service]
Type=notify
User=root
EnvironmentFile=/etc/{name}.env
ExecStart=/usr/local/bin/etcd
NotifyAccess=all
Restart=always
RestartSec=10s
LimitNOFILE=40000

[Install]
WantedBy=multi-user.target
"""


def list_variable_files(
    spec: LabSpec, node: Node, nodes: tuple[Node, ...], flags: Iterable[tuple[str, object]]
) -> list[NodeFile]:
    """List the files of variables of both units. People load the first into their shell for etcdctl."""
    main = dict(flags) | SETTINGS
    etcdctl = {
        "ENDPOINTS": "https://127.0.0.1:2379",
        "CACERT": f"{SSL}/ca.pem",
        "KEY": f"{SSL}/admin-{node.name}-key.pem",
        "CERT": f"{SSL}/admin-{node.name}.pem",
    }
    for_etcdctl = "".join(f"ETCDCTL_{name}={value}\n" for name, value in etcdctl.items())
    events = main | build_events_flags(spec, node, nodes)
    return [
        NodeFile("/etc/etcd.env", f"{format_variables(main)}\n{for_etcdctl}".encode(), 0o640),
        NodeFile(f"/etc/{EVENTS}.env", format_variables(events).encode(), 0o640),
    ]


def format_variables(flags: Mapping[str, object]) -> str:
    return "".join(f"{format_variable(name)}={value}\n" for name, value in flags.items())


def build_events_flags(spec: LabSpec, node: Node, nodes: tuple[Node, ...]) -> dict[str, object]:
    """Return the flags in which the etcd for events differs from the main one."""
    return {
        "name": f"{node.name}-events",
        "data-dir": EVENTS_DATA_DIR,
        "listen-client-urls": f"{get_events_url(node)},https://127.0.0.1:2383",
        "advertise-client-urls": get_events_url(node),
        "listen-peer-urls": get_events_peer_url(node),
        "initial-advertise-peer-urls": get_events_peer_url(node),
        "initial-cluster": ",".join(f"{each.name}-events={get_events_peer_url(each)}" for each in nodes),
        "initial-cluster-token": f"quorate-lab-{spec.name}-events",
    }


def get_events_url(node: Node) -> str:
    return f"https://{node.address}:2383"


def get_events_peer_url(node: Node) -> str:
    return f"https://{node.address}:2382"


def format_overrides(members: Iterable[Node]) -> str:
    """Format the value of `--etcd-servers-overrides`."""
    return "/events#" + ";".join(get_events_url(each) for each in members)


def build_api_server_flags(node: Node, members: Iterable[Node]) -> dict[str, object]:
    """Return the flags with which an API server reaches both clusters of etcd."""
    return {
        "etcd-cafile": f"{SSL}/ca.pem",
        "etcd-certfile": f"{SSL}/node-{node.name}.pem",
        "etcd-keyfile": f"{SSL}/node-{node.name}-key.pem",
        "etcd-servers-overrides": format_overrides(members),
    }
