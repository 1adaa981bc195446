"""Which steps make a live member scan its data or walk its index, and when that may happen unasked."""

from collections.abc import Iterable

from quorate.backup.catalogue import Manifest
from quorate.database.content_digest import OTHER_PREFIXES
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
    "members.disarm": "to list keys near the quota",
    "undelete.create": "to list objects",
    "exact.write": LIST_KEYS,
    "fence.write": LIST_KEYS,
    "prefix.write": LIST_KEYS,
    "revert.write": LIST_KEYS,
}
# In an automatic operation, these steps scan only where nobody notices it.
OPTIONAL_SCANS = frozenset({"members.agree", "members.compare", "members.disarm"})
FEW_KEYS = 1000
UNCOMPARED = "not compared, because that needs a scan of a large database"


def is_scan_unnoticed(members: Iterable[EtcdStatus]) -> bool:
    """Tell whether the databases are so small that no client notices a scan."""
    return all(each.db_in_use_bytes <= SMALL_DATABASE_BYTES for each in members)


def is_listing_unnoticed(prefix: bytes, backups: Iterable[Manifest]) -> bool:
    """Tell whether the newest backup shows that few keys can be under the prefix."""
    newest, text = max(backups, key=lambda each: each.created_at, default=None), prefix.decode(errors="replace")
    if not (newest and newest.live):
        return False
    overlapping = (
        counts.keys
        for name, counts in newest.live.items()
        if name == OTHER_PREFIXES or name.startswith(text) or text.startswith(name)
    )
    return sum(overlapping) <= FEW_KEYS


def describe_scans(steps: Iterable[Step], *, is_automatic: bool = False) -> tuple[str, ...]:
    """Say in one line why these steps make members scan; nothing if they do not."""
    verbs = (each.verb for each in steps if not (is_automatic and each.verb in OPTIONAL_SCANS))
    return describe_purposes(SCAN_PURPOSES[verb] for verb in verbs if verb in SCAN_PURPOSES)


def describe_purposes(repeated: Iterable[str]) -> tuple[str, ...]:
    purposes = list(dict.fromkeys(repeated))
    joined = " and ".join(filter(None, (", ".join(purposes[:-1]), *purposes[-1:])))
    return (f"members scan {joined}; requests may wait meanwhile",) if purposes else ()
