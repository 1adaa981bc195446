"""kubeadm's ClusterConfiguration: read it, compare it with what runs, and correct it after a restore."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

import yaml

from quorate.common.yaml_reader import load_typed_yaml
from quorate.kubernetes.object_shapes import is_kubeadm_config

# kubeadm's ClusterConfiguration: from it kubeadm writes the manifests again at every upgrade and join.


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


# Read from kubeadm's ClusterConfiguration how a node joins, and which members the API servers list.

CERTIFICATES_DIR = "/etc/kubernetes/pki"
ETCD_SERVERS_FLAG = "etcd-servers"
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
    listed = parse_extra_args(parse_config(text).get("apiServer") or {}).get(ETCD_SERVERS_FLAG)
    return tuple(listed.split(",")) if listed else read_external_endpoints(text)


def set_etcd_servers(text: str, urls: tuple[str, ...]) -> str:
    """Set the list wherever the configuration has one."""
    config = parse_config(set_external_endpoints(text, urls) if read_external_endpoints(text) else text)
    arguments = (config.get("apiServer") or {}).get("extraArgs") or ()
    if isinstance(arguments, dict):
        arguments.update({ETCD_SERVERS_FLAG: ",".join(urls)} if ETCD_SERVERS_FLAG in arguments else {})
    else:
        for each in arguments:
            each.update({"value": ",".join(urls)} if each.get("name") == ETCD_SERVERS_FLAG else {})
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


# Compare kubeadm's record, its ClusterConfiguration, with what runs, and correct it after a restore.

VERSION_FIELD = "kubernetesVersion"
TAG_FIELD, REPOSITORY_FIELD = "etcd.local.imageTag", "etcd.local.imageRepository"
ETCD_ARGUMENTS_FIELD = "etcd.local.extraArgs"
SERVER_LIST_FIELDS = ("etcd.external.endpoints", "apiServer.extraArgs.etcd-servers")
KUBEADM_DEFAULTS = (
    ("snapshot-count", "10000"),
    ("experimental-initial-corrupt-check", "true"),
    ("feature-gates", "InitialCorruptCheck=true"),
)


@dataclass(frozen=True, slots=True)
class RunningImages:
    """The images in the manifests of static pods; "" if there is no such pod, or if the nodes differ."""

    etcd: str = ""
    api_server: str = ""
    etcd_flags: tuple[tuple[str, str], ...] = ()  # those of `set-flags` on which all manifests agree

    def get_true_value(self, field: str) -> str:
        """Return the value that a field must have for kubeadm to start these images; "" if that is unknown."""
        if field.startswith(f"{ETCD_ARGUMENTS_FIELD}."):
            return dict(self.etcd_flags).get(field.removeprefix(f"{ETCD_ARGUMENTS_FIELD}."), "")
        return get_image_tag({TAG_FIELD: self.etcd, VERSION_FIELD: self.api_server}.get(field, ""))


def choose_common_image(images: Iterable[str]) -> str:
    different = set(images)
    return different.pop() if len(different) == 1 else ""


def get_image_tag(image: str) -> str:
    """Return the tag. kubeadm writes `_` for the `+` of a version, which a tag may not contain."""
    return image.partition("@")[0].rpartition("/")[2].partition(":")[2].replace("_", "+")


def list_record_fields(text: str) -> dict[str, str]:
    """Return every value by the path of its field. The tag of a local etcd is "" if kubeadm takes its default."""
    fields = dict(_flatten("", parse_config(text)))
    fields.pop("apiVersion", None)
    return {TAG_FIELD: "", **fields} if has_local_etcd(text) else fields


def list_record_edits(old: str, new: str) -> list[str]:
    """List the differences as `FIELD=VALUE`, and a field that is gone as `FIELD-`."""
    before, after = list_record_fields(old), list_record_fields(new)
    return sorted((*map("=".join, after.items() - before.items()), *(f"{each}-" for each in before.keys() - after)))


def _flatten(path: str, value: Any) -> Iterator[tuple[str, str]]:
    """Name the entries of a list of arguments or volumes, so that both of kubeadm's forms give the same fields."""
    if isinstance(value, list) and all(isinstance(each, dict) and "name" in each for each in value):
        value = {str(each["name"]): each.get("value", each) for each in value}
    if isinstance(value, dict):
        for key, each in value.items():
            yield from _flatten(f"{path}.{key}" if path else str(key), each)
    elif isinstance(value, list):
        yield path, ",".join(sorted(map(str, value)))
    elif value is not None:
        yield path, str(value)


def correct_versions(text: str, running: RunningImages, snapshot_version: str) -> str:
    """Record the versions that run, where a restore has brought back older ones.

    A record without a tag stands for the etcd of its Kubernetes version. It gets one only if etcd alone has changed
    since the snapshot, because a tag keeps later runs of `kubeadm upgrade` from upgrading etcd.
    """
    fields = list_record_fields(text)
    version, tag = running.get_true_value(VERSION_FIELD), running.get_true_value(TAG_FIELD)
    upgraded = bool(fields and version) and fields.get(VERSION_FIELD) != version
    if upgraded:
        text = yaml.safe_dump({**parse_config(text), VERSION_FIELD: version})
    if not tag or TAG_FIELD not in fields:
        return text
    tagged = re.match(r"v?(\d+\.\d+\.\d+)", tag)
    other_etcd = tagged is not None and snapshot_version not in {"", tagged[1]}
    outdated = fields[TAG_FIELD] != tag if fields[TAG_FIELD] else other_etcd and not upgraded
    return set_etcd_image(text, running.etcd) if outdated else text


def omit_kubeadm_defaults(flags: Iterable[tuple[str, str]], recorded: Collection[str]) -> dict[str, str]:
    """Omit what kubeadm writes anyway. It chooses the name by etcd's version, and etcd exits with both names."""
    return dict(each for each in flags if each[0] in recorded or each not in KUBEADM_DEFAULTS)


def correct_etcd_arguments(text: str, running: RunningImages) -> str:
    """Record the flags that `set-flags` may have changed since a backup."""
    return set_etcd_arguments(text, omit_kubeadm_defaults(running.etcd_flags, read_etcd_arguments(text)))


def correct_server_list(text: str, member_urls: tuple[str, ...], former_hosts: Collection[str]) -> str:
    """Record the present members in the list for API servers. One that names no member's machine stays as it is."""
    recorded = read_etcd_servers(text)
    hosts = {*former_hosts, *(urlsplit(url).hostname for url in member_urls)}
    try:
        direct = any(urlsplit(url).hostname in hosts for url in recorded)
    except ValueError:
        return text
    outdated = member_urls and direct and set(recorded) != set(member_urls)
    return set_etcd_servers(text, member_urls) if outdated else text
