"""A lab of real K3s for `long` tests, and what they ask of it.

A module of `tests/e2e/` takes the fixture `k3s_lab` or `k3s`, and sets `pytestmark = K3S_MARKS`.
"""

from base64 import b64decode
from collections.abc import Iterator

import pytest

from deploy.lab.https import Caller
from deploy.lab.lab import Lab, Node
from deploy.lab.load import encode_base64
from deploy.lab.ready import api_identity, connect_etcd
from tests.support.e2e.labs import run_lab

# Like a lab of kubeadm, it takes the machine for itself.
K3S_MARKS = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]
HEALTHY = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
SECRETS = "/api/v1/namespaces/default/secrets"


def run_k3s_lab(name: str = "k", *, members: int = 3, spares: int = 0) -> Iterator[Lab]:
    yield from run_lab(name, shape="k3s", control_plane="distribution", members=members, spares=spares)


def create_secret(lab: Lab, name: str, value: str) -> None:
    body = {"metadata": {"name": name}, "stringData": {"value": value}}
    Caller(lab.nodes[0].api_url, api_identity(lab)).call("POST", SECRETS, body)


def read_secret(lab: Lab, node: Node, name: str) -> str | None:
    """Return the value that the API server of this node has; None if it has no such Secret."""
    found = Caller(node.api_url, api_identity(lab)).call("GET", f"{SECRETS}/{name}", fine=(200, 404))
    return b64decode(found["data"]["value"]).decode() if found["kind"] == "Secret" else None


def read_stored_secret(lab: Lab, name: str) -> bytes:
    """Return the bytes that etcd has of a Secret."""
    key = encode_base64(f"/registry/secrets/default/{name}".encode())
    answer = connect_etcd(lab, lab.nodes[0].client_url).call("POST", "/v3/kv/range", {"key": key})
    return b64decode(answer["kvs"][0]["value"])
