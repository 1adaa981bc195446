"""Write as a client before each step, so that the backup of every step differs from all others."""

from base64 import b64decode
from typing import TYPE_CHECKING

from deploy.lab.https import Caller
from deploy.lab.load import encode_base64
from deploy.lab.ready import api_identity, connect_etcd
from tests.tools.robustness.acknowledged import hash_value
from tests.tools.year.observations import Data

if TYPE_CHECKING:
    from collections.abc import Mapping

    from deploy.lab.spec import Lab, Node

PREFIX = "/quorate-year/"
NAMESPACES = "/api/v1/namespaces"
SECRETS = NAMESPACES + "/{}/secrets"
Changes = dict[str, str | None]  # the new value by name; None deletes


def write_changes(lab: Lab, data: Data, number: int) -> Data:
    """Add a value, overwrite one and delete one, as keys and as Secrets. Return what the cluster holds then.

    The keys go last, and through the last member: when this returns, that member has applied every write.
    """
    changes: Changes = {
        f"step-{number}": f"added in {number}",
        "latest": f"set in {number}",
        f"step-{number - 2}": None,
    }
    if lab.kubeconfig:
        write_secrets(lab, lab.api_nodes[-1], changes)
    write_keys(lab, lab.nodes[-1], changes)
    hashes = {PREFIX + name: value and hash_value(value.encode()) for name, value in changes.items()}
    return Data(apply_changes(data.keys, hashes), apply_changes(data.secrets, changes) if lab.kubeconfig else {})


def apply_changes(values: Mapping[str, str], changes: Changes) -> dict[str, str]:
    return {name: value for name, value in {**values, **changes}.items() if value is not None}


def write_keys(lab: Lab, node: Node, changes: Changes) -> None:
    etcd = connect_etcd(lab, node.client_url)
    for name, value in changes.items():
        key = {"key": encode_base64(f"{PREFIX}{name}".encode())}
        if value is None:
            etcd.call("POST", "/v3/kv/deleterange", key)
        else:
            etcd.call("POST", "/v3/kv/put", {**key, "value": encode_base64(value.encode())})


def mark_revision(lab: Lab) -> int:
    """Write a key that is not judged, and return its revision. It follows all acknowledged writes."""
    etcd = connect_etcd(lab, lab.nodes[-1].client_url)
    return int(etcd.call("POST", "/v3/kv/put", {"key": encode_base64(b"/quorate-mark")})["header"]["revision"])


def write_secrets(lab: Lab, node: Node, changes: Changes, namespace: str = "default") -> None:
    api = Caller(node.api_url, api_identity(lab))
    for name, value in changes.items():
        api.call("DELETE", f"{SECRETS.format(namespace)}/{name}", fine=(200, 404))
        if value is not None:
            api.call("POST", SECRETS.format(namespace), {"metadata": {"name": name}, "stringData": {"value": value}})


def read_secrets(api: Caller, namespace: str = "default") -> dict[str, str]:
    secrets = api.call("GET", SECRETS.format(namespace))["items"]
    return {each["metadata"]["name"]: b64decode(each["data"]["value"]).decode() for each in secrets}
