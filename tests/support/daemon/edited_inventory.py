"""An inventory with every protection, and edits of it."""

from typing import Any

import yaml

from quorate.inventory.models import Inventory
from quorate.inventory.parser import parse_inventory
from tests.support.rolling.rolling_states import entry

KIM = {"name": "kim", "ssh_key": "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIEZI/HysyS/UNV4310wYtGk/0kiaGnzdG6z/kTREi8gy"}
RECIPIENT = "age14vfytylucvk5u6dzedze5cktvxwts7xtrtdan029cua0mmv20qqq7ahm56"
OTHER_RECIPIENT = "age1suh83pxq9eajvhw9se2esfa3w8gfr6gjgx54ghv768mt6f33pypqwhz8jh"
PROTECTED_CLUSTER: dict[str, Any] = {
    "environment": "staging",
    "drills": "allowed",
    "ssh": {"user": "quorate", "identity": "file:/id", "known_hosts": "/known_hosts"},
    "etcd": {"data_dir": "/var/lib/etcd/default"},
    "members": [*map(entry, "abc")],
    "sandbox": {"host": "10.0.9.1"},
    "approval": {"people": 2, "approvers": [KIM]},
    "backup": {
        "store": "here",
        "copies": ["second"],
        "recipients": [RECIPIENT],
        "identities": ["file:/age"],
        "retention": {"daily": 7, "monthly": 12},
    },
}


def merge_fields(target: dict[str, Any], fields: dict[str, Any]) -> dict[str, Any]:
    """Return `target` with the fields; a mapping is merged into the one that is there."""
    nested = {
        name: merge_fields(target[name], value)
        for name, value in fields.items()
        if isinstance(value, dict) and isinstance(target.get(name), dict)
    }
    return target | fields | nested


def format_inventory(top: dict[str, Any] | None = None, name: str = "demo", **cluster: Any) -> str:
    """Format the inventory with other fields at the `top` and in its one cluster."""
    usual = {
        "apiVersion": "quorate/v1",
        "state_dir": "/state",
        "stores": {each: {"directory": f"/{each}"} for each in ("here", "second", "foreign")},
        "clusters": {name: merge_fields(PROTECTED_CLUSTER, cluster)},
    }
    return yaml.safe_dump(merge_fields(usual, top or {}))


def build_inventory(**cluster: Any) -> Inventory:
    return parse_inventory(format_inventory(**cluster), "quorate.yaml")
