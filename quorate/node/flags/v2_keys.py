"""Keys of etcd's v2 API. They lie outside the database, so no snapshot has them."""

from collections.abc import Mapping

from quorate.etcd.members import parse_vendor_version
from quorate.node.facts.flag_values import is_same_value

V2_FLAG = "enable-v2"
V2_NOTE = f"etcd runs with --{V2_FLAG}: keys of the v2 API are in no snapshot, and a restore removes them"
V2_REMOVED_IN = (3, 6, 0)  # later versions ignore the setting in a variable or a file


def serves_v2_api(flags: Mapping[str, str], version: str) -> bool:
    """Tell whether a member may hold such keys. One of unknown version is taken by its flag."""
    removed = bool(version) and parse_vendor_version(version) >= V2_REMOVED_IN
    return is_same_value(flags.get(V2_FLAG, "false").lower(), "true") and not removed
