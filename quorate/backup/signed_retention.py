"""Retention in which no unsigned mark makes a backup removable.

An added proof would release the backup that was really proved, and an old version has signed no proof. So the rules
run once with all proofs and once with the signed ones, and either run keeps a backup.
"""

from dataclasses import replace

from quorate.backup.catalogue import BackupIndex
from quorate.backup.marks import UNMARKED, MarkKind, list_mark_names
from quorate.backup.retention import RetentionContext, RetentionDecision, decide_retention
from quorate.inventory.backup_policy import Retention


def decide_signed_retention(
    index: BackupIndex, policy: Retention | None, around: RetentionContext
) -> tuple[RetentionDecision, ...]:
    """Decide on every backup, the newest first."""
    claimed = {each.directory: each.at for each in list_mark_names(index.unsigned) if each.kind is MarkKind.RESTORED}
    believed = {home: replace(index.marks.get(home, UNMARKED), restored=at) for home, at in claimed.items()}
    rows = decide_retention(replace(index, marks={**index.marks, **believed}), policy, around)
    if not claimed:
        return rows
    kept = {row.manifest.id: row.stays for row in decide_retention(index, policy, around)}
    return tuple(
        replace(row, stays=row.stays or tuple(f"{why}, by signed records" for why in kept[row.manifest.id]))
        for row in rows
    )
