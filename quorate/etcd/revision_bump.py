"""Raise the revision in a restore, so that no revision is served twice.

A client that has seen a higher revision would otherwise miss changes without any error. The restore tool adds the
bump. If it is too old for that, `quorate/restore/canary_writes.py` raises the revision by writes.
"""

from quorate.etcd.members import parse_version

BUMP_MIN = 1_000_000_000  # etcd's op-guide/recovery.md: a week of less than 1,500 writes a second
BUMP_MARGIN = 1_000_000
BUMP_STEP = 10_000_000  # rounding: the plan stays the same while a running cluster goes on writing


def compute_revision_bump(snapshot_revision: int, high_water: int) -> int:
    """Compute how much to add to the snapshot's revision so that no revision is ever served twice."""
    needed = high_water - snapshot_revision + BUMP_MARGIN
    amount = max(BUMP_MIN, -(-needed // BUMP_STEP) * BUMP_STEP)
    assert snapshot_revision + amount > high_water
    return amount


def can_bump_revision(version: str) -> bool:
    """Whether the version has `--bump-revision`: from 3.4.27, 3.5.10 and 3.6.0 on (their CHANGELOGs)."""
    major, minor, patch = parse_version(version)
    return (major, minor) >= (3, 6) or (minor, patch) >= (5, 10) or (minor == 4 and patch >= 27)
