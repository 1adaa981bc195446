"""The inventory `demo` as that of a distribution. Like an older one, it names no unit."""

from typing import Any

import yaml
from pyrage import x25519

from quorate.inventory.distributions import DISTRIBUTIONS
from quorate.inventory.models import Inventory
from quorate.inventory.parser import parse_inventory
from tests.support.cluster.demo_cluster import INVENTORY

RECIPIENT = str(x25519.Identity.generate().to_public())


def build_inventory(distribution: str | None, data_dir: str = "", **backup: Any) -> Inventory:
    document = yaml.safe_load(INVENTORY.format(state="/state", store="/store"))
    cluster = document["clusters"]["demo"]
    usual = next((each.data_dir for each in DISTRIBUTIONS if each.id == distribution), "/var/lib/etcd")
    tls = {name: f"file:/pki/{name}" for name in ("ca", "cert", "key")}
    cluster |= {
        "distribution": distribution,
        "etcd": {"data_dir": data_dir or usual, "tls": tls},
        "control_plane": [],
    }
    cluster["backup"] |= backup
    return parse_inventory(yaml.safe_dump(document), "quorate.yaml")
