"""kubeadm's ClusterConfiguration: from it kubeadm writes the manifests again at every upgrade and join."""

from typing import Any

import yaml

from quorate.kubernetes.object_shapes import is_kubeadm_config
from quorate.text.yaml_reader import load_typed_yaml


def parse_config(text: str) -> dict[str, Any]:
    """Parse the configuration; empty if there is none, or if it is not understood."""
    try:
        found = load_typed_yaml(text)
    except ValueError, yaml.YAMLError:
        return {}
    return found if is_kubeadm_config(found) else {}


def read_endpoint(text: str) -> str:
    return str(parse_config(text).get("controlPlaneEndpoint") or "")


def read_external_endpoints(text: str) -> tuple[str, ...]:
    return tuple(((parse_config(text).get("etcd") or {}).get("external") or {}).get("endpoints") or ())


def has_local_etcd(text: str) -> bool:
    return "local" in (parse_config(text).get("etcd") or {})


def set_external_endpoints(text: str, urls: tuple[str, ...]) -> str:
    config = parse_config(text)
    config["etcd"]["external"]["endpoints"] = list(urls)
    return yaml.safe_dump(config)


def set_etcd_image(text: str, image: str) -> str:
    """Set the tag, and the repository if it is not the one that kubeadm would take."""
    config = parse_config(text)
    name, _, tag = image.partition("@")[0].rpartition(":")
    local = config["etcd"]["local"] = {**(config["etcd"]["local"] or {}), "imageTag": tag}
    if (repository := name.rpartition("/")[0]) != local.get("imageRepository", config.get("imageRepository")):
        local["imageRepository"] = repository
    return yaml.safe_dump(config)
