"""Kubeconfigs, with everything inside."""

from base64 import b64encode
from typing import TYPE_CHECKING

import yaml

if TYPE_CHECKING:
    from deploy.lab.pki import Pair


def format_kubeconfig(server: str, ca: bytes, pair: Pair, user: str) -> bytes:
    """One cluster, one user, one context."""
    text = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "lab", "cluster": {"server": server, "certificate-authority-data": encode_pem(ca)}}],
        "users": [
            {
                "name": user,
                "user": {"client-certificate-data": encode_pem(pair.cert), "client-key-data": encode_pem(pair.key)},
            }
        ],
        "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": user}}],
        "current-context": "lab",
    }
    return yaml.safe_dump(text, sort_keys=False).encode()


def encode_pem(pem: bytes) -> str:
    return b64encode(pem).decode()
