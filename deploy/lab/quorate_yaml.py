"""The lab's `quorate.yaml`, in the form the product reads."""

from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import yaml

from deploy.lab.age import OURS
from deploy.lab.cache import get_cache
from deploy.lab.distributions import find_distribution, get_loopback_url
from deploy.lab.etcd_release import get_release, restore_tool
from deploy.lab.s3 import REGION
from deploy.lab.supervised import MANIFESTS, get_supervisor

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.spec import S3, Lab, LabSpec, Node

CONTROL_PLANE = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")


def quorate_yaml(
    spec: LabSpec,
    nodes: tuple[Node, ...],
    store: S3,
    recipients: tuple[str, ...],
    outside: tuple[Node, ...] = (),
    sandbox: Node | None = None,
) -> str:
    """Everything by absolute path, so that it can be read from anywhere."""
    text = {
        "apiVersion": "quorate/v1",
        "state_dir": str(spec.folder / "state"),
        "temporal": {"binary": str(get_cache() / "bin" / "temporal")},
        "clusters": {
            spec.name: build_cluster_entry(spec, nodes, recipients, outside) | build_sandbox_entry(spec, sandbox)
        },
        "stores": {"offsite": {"s3": build_store_entry(spec, store)}},
        "metrics": {"listen": "127.0.0.1:0"},  # labs run side by side; `daemon.json` says which port it is
    }
    return yaml.safe_dump(text, sort_keys=False, width=110)


def build_cluster_entry(
    spec: LabSpec, nodes: tuple[Node, ...], recipients: tuple[str, ...], outside: tuple[Node, ...]
) -> dict[str, object]:
    text: dict[str, object] = {
        "environment": "staging",
        **({"distribution": spec.shape} if find_distribution(spec) else {}),
        "ssh": {
            "user": spec.account,
            "identity": format_file_reference(spec.folder, "ssh/id_ed25519"),
            "known_hosts": str(spec.folder / "ssh" / "known_hosts"),
            **({"forward": True} if get_loopback_url(spec) else {}),
        },
        "etcd": {
            **build_process_entry(spec, "etcd"),
            "data_dir": get_supervisor(spec).data_dir,
            **build_tool_entry(spec),
            "tls": {
                "ca": format_file_reference(spec.folder, "pki/ca.crt"),
                "cert": format_file_reference(spec.folder, "pki/client.crt"),
                "key": format_file_reference(spec.folder, "pki/client.key"),
            },
            **({"authority": build_authority_entry(spec)} if spec.shape == "cfssl" else {}),
        },
        "members": [build_member_entry(node, get_loopback_url(spec)) for node in nodes],
    }
    if spec.control_plane in ("systemd", "static-pods"):
        text["control_plane"] = [{"role": role, **build_process_entry(spec, role)} for role in CONTROL_PLANE]
    if spec.control_plane != "none":
        text["kubernetes"] = {
            "kubeconfig": format_file_reference(spec.folder, "admin.kubeconfig"),
            "api_urls": [node.api_url for node in outside or nodes],
        }
    policy = {"backup": build_backup_entry(spec, recipients), "objectives": {"rto": "15m", "rpo": "30m"}}
    return text | policy | {"drills": "allowed"}


def build_tool_entry(spec: LabSpec) -> dict[str, str]:
    """Say where etcdutl is. No distribution ships one, so it comes from the lab's build of etcd on this machine."""
    if distribution := find_distribution(spec):
        return {"programs": str((distribution.api_server or get_release(spec)).folder)}
    return {"restore_tool": restore_tool(spec)}


def build_authority_entry(spec: LabSpec) -> dict[str, str]:
    """Name the authority in the lab's folder, for labs in which no node has its key."""
    return {
        "cert": format_file_reference(spec.folder, "pki/ca.crt"),
        "key": format_file_reference(spec.folder, "pki/ca.key"),
    }


def build_sandbox_entry(spec: LabSpec, sandbox: Node | None) -> dict[str, object]:
    """Describe the sandbox; its account and key are those of the nodes."""
    if sandbox is None:
        return {}
    text = {"name": sandbox.name, "host": sandbox.address, "restore_tool": restore_tool(spec)}
    if spec.control_plane != "none":
        text["api_server"] = "/usr/local/bin/kube-apiserver"
    return {"sandbox": text}


def build_backup_entry(spec: LabSpec, recipients: tuple[str, ...]) -> dict[str, object]:
    """Describe encrypted backups."""
    return {
        "store": "offsite",
        "every": "15m",
        "default_source": "backup",
        "recipients": list(recipients),
        "identities": [format_file_reference(spec.folder, OURS)],
        "bundle": {"ca_keys": False},
    }


def build_process_entry(spec: LabSpec, name: str) -> dict[str, object]:
    """A unit, or the manifest of a static pod."""
    if distribution := find_distribution(spec):
        return {"unit": distribution.unit}
    if spec.control_plane == "static-pods":
        return {"manifest": f"{MANIFESTS}/{name}.yaml"}
    return {"unit": f"{name}.service"}


def build_member_entry(node: Node, client_url: str = "") -> dict[str, object]:
    return {
        "name": node.name,
        "host": node.address,
        "peer_urls": [node.peer_url],
        "client_urls": [client_url or node.client_url],
    }


def build_store_entry(spec: LabSpec, store: S3) -> dict[str, object]:
    return {
        "bucket": store.bucket,
        "prefix": "quorate",
        "endpoint": store.endpoint,
        "region": REGION,
        "path_style": True,
        "access_key": format_file_reference(spec.folder, "s3/access_key"),
        "secret_key": format_file_reference(spec.folder, "s3/secret_key"),
    }


def format_file_reference(folder: Path, name: str) -> str:
    return f"file:{folder / name}"


@contextmanager
def edit_cluster(lab: Lab) -> Iterator[dict[str, Any]]:
    inventory = yaml.safe_load(Path(lab.config).read_text())
    yield inventory["clusters"][lab.name]
    Path(lab.config).write_text(yaml.safe_dump(inventory, sort_keys=False))
