"""Which steps make a live member scan its data or walk its index, and when that may happen unasked."""

from collections.abc import Iterable

from quorate.engine.approved_plan import Step
from quorate.etcd.hash_comparison import SMALL_DATABASE_BYTES
from quorate.etcd.members import EtcdStatus

LIST_KEYS, COMPARE_MEMBERS = "to list keys", "to compare their data"
# The purpose of the scan, by the activity of a step. It includes what the operation reads when it plans.
SCAN_PURPOSES = {
    "members.list": LIST_KEYS,
    "members.verify": COMPARE_MEMBERS,
    "members.differ": LIST_KEYS,
    "members.agree": COMPARE_MEMBERS,
    "members.compare": COMPARE_MEMBERS,
    "members.compact": "to compact",
    "members.defragment": "to defragment",
    "undelete.create": "to list objects",
    "exact.write": LIST_KEYS,
    "fence.write": LIST_KEYS,
    "prefix.write": LIST_KEYS,
    "revert.write": LIST_KEYS,
}
UNCOMPARED = "not compared, because that needs a scan of a large database"


def is_scan_unnoticed(members: Iterable[EtcdStatus]) -> bool:
    """Tell whether the databases are so small that no client notices a scan."""
    return all(each.db_in_use_bytes <= SMALL_DATABASE_BYTES for each in members)


def describe_scans(steps: Iterable[Step]) -> tuple[str, ...]:
    """Say in one line why these steps make members scan; nothing if they do not."""
    return describe_purposes(SCAN_PURPOSES[each.verb] for each in steps if each.verb in SCAN_PURPOSES)


def describe_purposes(repeated: Iterable[str]) -> tuple[str, ...]:
    purposes = list(dict.fromkeys(repeated))
    joined = " and ".join(filter(None, (", ".join(purposes[:-1]), *purposes[-1:])))
    return (f"members scan {joined}; requests may wait meanwhile",) if purposes else ()
