"""Read from kubeadm's ClusterConfiguration how a node joins, and which members the API servers list."""

from collections.abc import Collection, Mapping
from typing import Any

import yaml

from quorate.kubernetes.kubeadm_config import (
    has_local_etcd,
    parse_config,
    read_external_endpoints,
    set_external_endpoints,
)

CERTIFICATES_DIR = "/etc/kubernetes/pki"
SERVERS_FLAG = "etcd-servers"
MAPPING_VERSIONS = ("v1beta2", "v1beta3")  # their `extraArgs` are a mapping


def read_kubernetes_version(text: str) -> str:
    return str(parse_config(text).get("kubernetesVersion") or "").removeprefix("v")


def read_certificates_dir(text: str) -> str:
    return str(parse_config(text).get("certificatesDir") or CERTIFICATES_DIR).rstrip("/")


def read_etcd_arguments(text: str) -> dict[str, str]:
    return parse_extra_args(get_local_etcd(text))


def read_etcd_server_names(text: str) -> tuple[str, ...]:
    """Return the names that kubeadm adds to the server certificate of every member."""
    return tuple(map(str, get_local_etcd(text).get("serverCertSANs") or ()))


def read_etcd_servers(text: str) -> tuple[str, ...]:
    """Return the list that kubeadm gives to API servers; none if each asks only the member beside it."""
    listed = parse_extra_args(parse_config(text).get("apiServer") or {}).get(SERVERS_FLAG)
    return tuple(listed.split(",")) if listed else read_external_endpoints(text)


def set_etcd_servers(text: str, urls: tuple[str, ...]) -> str:
    """Set the list wherever the configuration has one."""
    config = parse_config(set_external_endpoints(text, urls) if read_external_endpoints(text) else text)
    arguments = (config.get("apiServer") or {}).get("extraArgs") or ()
    if isinstance(arguments, dict):
        arguments.update({SERVERS_FLAG: ",".join(urls)} if SERVERS_FLAG in arguments else {})
    else:
        for each in arguments:
            each.update({"value": ",".join(urls)} if each.get("name") == SERVERS_FLAG else {})
    return yaml.safe_dump(config)


def set_etcd_arguments(text: str, values: Mapping[str, str]) -> str:
    """Set flags of etcd. A configuration that has them already, or has no local etcd, stays as it is."""
    config = parse_config(text)
    if not has_local_etcd(text) or values.items() <= read_etcd_arguments(text).items():
        return text
    local = config["etcd"]["local"] = config["etcd"]["local"] or {}
    arguments = local.get("extraArgs") or ({} if str(config.get("apiVersion")).endswith(MAPPING_VERSIONS) else [])
    if isinstance(arguments, dict):
        local["extraArgs"] = {**arguments, **values}
    else:
        others = [each for each in arguments if each.get("name") not in values]
        local["extraArgs"] = [*others, *({"name": name, "value": value} for name, value in values.items())]
    return yaml.safe_dump(config)


def drop_etcd_arguments(text: str, names: Collection[str]) -> str:
    config = parse_config(text)
    local = config["etcd"]["local"]
    if isinstance(arguments := local["extraArgs"], dict):
        local["extraArgs"] = {name: value for name, value in arguments.items() if name not in names}
    else:
        local["extraArgs"] = [each for each in arguments if each.get("name") not in names]
    return yaml.safe_dump(config)


def get_local_etcd(text: str) -> dict[str, Any]:
    return (parse_config(text).get("etcd") or {}).get("local") or {}


def parse_extra_args(section: dict[str, Any]) -> dict[str, str]:
    """Parse `extraArgs`: a mapping up to v1beta3, a list of names and values since v1beta4."""
    given = section.get("extraArgs") or {}
    pairs = given.items() if isinstance(given, dict) else ((each.get("name"), each.get("value")) for each in given)
    return {str(name): str(value) for name, value in pairs}
