"""The JSON of `quorate defrag`. The service fills in the fields of the result."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from quorate.etcd.members import EtcdStatus

DEFRAG_FIELDS = ("operation", "cluster", "outcome", "revision", "members", "disarmed", "findings")


def defrag_plan_json(members: Mapping[str, EtcdStatus]) -> dict[str, Any]:
    return {
        "members": [
            {"member": name, "db_bytes": status.db_bytes, "db_in_use_bytes": status.db_in_use_bytes}
            for name, status in members.items()
        ]
    }
