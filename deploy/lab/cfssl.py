"""etcd as tutorials with cfssl set it up: one long-lived pair for all nodes, named by relative paths.

The authority's key is on no node. It stays on the machine that deploys, which is the lab's folder.
"""

from datetime import timedelta
from typing import TYPE_CHECKING

from deploy.lab.machine import NodeFile
from deploy.lab.pki import create_installer_authority

if TYPE_CHECKING:
    from collections.abc import Mapping

    from deploy.lab.pki import Authority, Pair
    from deploy.lab.spec import Node

WORKING_DIR = "/etc/etcd"
DATA_DIR = "/var/lib/etcd"
AUTHORITY, CERT, KEY = "ssl/ca.pem", "./ssl/etcd.pem", "./ssl/etcd-key.pem"


def create_authority() -> Authority:
    return create_installer_authority("etcd-ca", life=timedelta(hours=876000), pair_life=timedelta(hours=438000))


def sign_pairs(authority: Authority, machines: tuple[Node, ...]) -> dict[str, Pair]:
    """Sign the one pair that serves clients and peers on all machines."""
    return {"etcd": authority.sign("etcd", hosts=("localhost", "127.0.0.1", *(each.address for each in machines)))}


def list_certificate_files(authority: Authority, pairs: Mapping[str, Pair]) -> list[NodeFile]:
    return [
        NodeFile(resolve_path(AUTHORITY), authority.pair.cert),
        NodeFile(resolve_path(CERT), pairs["etcd"].cert),
        NodeFile(resolve_path(KEY), pairs["etcd"].key, 0o600, "etcd"),
    ]


def resolve_path(path: str) -> str:
    """Resolve a path as etcd does, in the working directory of its unit."""
    return f"{WORKING_DIR}/{path.removeprefix('./')}"
