"""Write and read Secrets on a lab with an API server."""

from base64 import b64decode

from deploy.lab.https import Caller
from deploy.lab.lab import Lab, Node
from deploy.lab.load import encode_base64
from deploy.lab.ready import api_identity, connect_etcd

SECRETS = "/api/v1/namespaces/default/secrets"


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
