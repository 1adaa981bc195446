"""A virtual IP in front of the API servers: keepalived holds it, and HAProxy serves it, both as static pods."""

from typing import TYPE_CHECKING

import yaml

from deploy.lab.machine import NodeFile
from deploy.lab.pod_images import HAPROXY, KEEPALIVED

if TYPE_CHECKING:
    from deploy.lab.pod_images import PodImage
    from deploy.lab.spec import Node

PORT = 8443  # the API server on the same machine has 6443
FIRST_HOST, SECOND_HOST = 200, 201  # in the lab's subnet; the second is for a new site
KEEPALIVED_CONFIG, HAPROXY_CONFIG = "/etc/keepalived/keepalived.conf", "/etc/haproxy/haproxy.cfg"


def get_virtual_ip(node: Node, host: int = FIRST_HOST) -> str:
    return f"{node.address.rpartition('.')[0]}.{host}"


def format_keepalived_config(address: str) -> bytes:
    return f"vrrp_instance api {{\n  interface eth0\n  virtual_router_id 51\n  virtual_ipaddress {{\n    {address}/24\n  }}\n}}\n".encode()  # noqa: E501


def format_haproxy_config(nodes: tuple[Node, ...]) -> bytes:
    lines = [
        *("global", "  maxconn 500", "listen api", f"  bind :{PORT}", "  mode tcp", "  option redispatch"),
        *("  timeout connect 2s", "  timeout client 1h", "  timeout server 1h"),
        *(f"  server api{number} {each.address}:6443 check" for number, each in enumerate(nodes)),
    ]
    return "".join(f"{line}\n" for line in lines).encode()


def list_endpoint_files(address: str, nodes: tuple[Node, ...]) -> list[NodeFile]:
    """List the files of one control-plane node. The kernel has no IPVS, so keepalived only speaks VRRP."""
    return [
        NodeFile(KEEPALIVED_CONFIG, format_keepalived_config(address)),
        NodeFile(HAPROXY_CONFIG, format_haproxy_config(nodes)),
        build_manifest(KEEPALIVED, KEEPALIVED_CONFIG, "--vrrp", "--dont-fork", "--log-console"),
        build_manifest(HAPROXY, HAPROXY_CONFIG, "-W", "-db"),
    ]


def build_manifest(image: PodImage, config: str, *arguments: str) -> NodeFile:
    container = {
        "name": image.name,
        "image": image.reference,
        "command": [image.name, *arguments, "-f", config],
        "securityContext": {"capabilities": {"add": ["NET_ADMIN"]}},
        "volumeMounts": [{"name": "config", "mountPath": config}],
    }
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": image.name, "namespace": "kube-system"},
        "spec": {
            "hostNetwork": True,
            "containers": [container],
            "volumes": [{"name": "config", "hostPath": {"path": config}}],
        },
    }
    return NodeFile(f"/etc/kubernetes/manifests/{image.name}.yaml", yaml.safe_dump(pod).encode())
