"""The inventory entry and the bundled files of a cluster that is lost, with real certificates."""

from typing import Any

from deploy.lab.kubeconfig import format_kubeconfig
from deploy.lab.pki import create_authority
from quorate.backup.bundle import NodeBundle
from quorate.node.tar_archive import PackedFile
from quorate.restore.site.node_files import KUBELET_PAIR_LINK

OLD = {"a": "10.0.0.1", "b": "10.0.0.10", "c": "10.0.0.11"}
NEW = {"x": "10.9.0.1", "y": "10.9.0.2", "z": "10.9.0.3"}
UNIT, SERVER, CA_KEY = "/etc/systemd/system/etcd.service", "/etc/etcd/server.crt", "/etc/etcd/ca.key"
KUBELET_CONFIG = "/etc/kubernetes/kubelet.conf"
ROLES = ("kube-apiserver", "kube-controller-manager")
AUTHORITY = create_authority("etcd-ca")


def build_entry(hosts: dict[str, str], **etcd: str) -> dict[str, Any]:
    tls = {name: f"file:/pki/{name}" for name in ("ca", "cert", "key")}
    return {
        "ssh": {"user": "root", "identity": "file:/id", "known_hosts": "/known_hosts"},
        "etcd": {"data_dir": "/var/lib/etcd", "tls": tls, **etcd},
        "members": [
            {
                "name": name,
                "host": host,
                "peer_urls": [f"https://{host}:2380"],
                "client_urls": [f"https://{host}:2379"],
            }
            for name, host in hosts.items()
        ],
        "control_plane": [{"role": role, "unit": f"{role}.service"} for role in ROLES],
        "kubernetes": {
            "kubeconfig": "file:/admin.conf",
            "api_urls": [f"https://{each}:6443" for each in hosts.values()],
        },
        "backup": {"store": "here"},
    }


def pack_node(name: str, host: str, hosts: dict[str, str], *, has_ca_key: bool) -> NodeBundle:
    flags = {
        "name": name,
        "data-dir": "/var/lib/etcd",
        "listen-peer-urls": f"https://{host}:2380",
        "initial-advertise-peer-urls": f"https://{host}:2380",
        "initial-cluster": ",".join(f"{each}=https://{address}:2380" for each, address in hosts.items()),
        "trusted-ca-file": "/etc/etcd/ca.crt",
        "cert-file": SERVER,
    }
    server = AUTHORITY.sign(name, hosts=(name, host, "127.0.0.1", "lb.example.org"))
    kubelet = AUTHORITY.sign(f"system:node:{name}", "system:nodes")
    arguments = " ".join(f"--{key}={value}" for key, value in flags.items())
    texts = {
        UNIT: f"ExecStart=/usr/local/bin/etcd {arguments}".encode(),
        "/etc/etcd/ca.crt": AUTHORITY.pair.cert,
        SERVER: server.cert,
        "/etc/etcd/server.key": server.key,
        KUBELET_CONFIG: format_kubeconfig(f"https://{host}:6443", AUTHORITY.pair.cert, kubelet, "kubelet"),
        KUBELET_PAIR_LINK: kubelet.cert + kubelet.key,
        "/var/lib/kubelet/pki/kubelet.crt": create_authority(name).sign(name, hosts=(name,)).cert,
        "/etc/resolv.conf": b"nameserver 10.0.0.53",
        **({CA_KEY: AUTHORITY.pair.key} if has_ca_key else {}),
    }
    files = [PackedFile(path, 0o600, "root", "root", 0, 0, 0, data) for path, data in texts.items()]
    files.append(PackedFile("/var/lib/etcd", 0o700, "etcd", "etcd", 800, 800, 0))
    units = {
        f"{each}.service": {"FragmentPath": f"/etc/systemd/system/{each}.service", "UnitFileState": "enabled"}
        for each in ("etcd", *ROLES)
    }
    about = {"flags": {"etcd": flags}, "programs": {"etcd": "/bin/etcd"}, "units": units, "users": [], "groups": []}
    return NodeBundle(name, about, tuple(files))
