"""Retention in which nothing unsigned makes a backup removable.

An added manifest would push good backups out of `last` or `daily`, and an added proof would release the backup that
was really proved. So the rules run once on everything and once on what is signed, and either run keeps a backup.
"""

from collections.abc import Callable
from dataclasses import replace

from quorate.backup.catalogue import BackupIndex, Manifest
from quorate.backup.marks import UNMARKED, MarkKind, list_mark_names
from quorate.backup.retention import RetentionContext, RetentionDecision, decide_retention
from quorate.inventory.backup_policy import Retention


def decide_signed_retention(
    index: BackupIndex, policy: Retention | None, around: RetentionContext, is_signed: Callable[[Manifest], bool]
) -> tuple[RetentionDecision, ...]:
    """Decide on every backup, the newest first. Unsigned backups are removed by the usual rules."""
    claimed = {each.directory: each.at for each in list_mark_names(index.unsigned) if each.kind is MarkKind.RESTORED}
    believed = {home: replace(index.marks.get(home, UNMARKED), restored=at) for home, at in claimed.items()}
    rows = decide_retention(replace(index, marks={**index.marks, **believed}), policy, around)
    if all(row.stays for row in rows):
        return rows
    unproved = {home: replace(state, restored=None) for home, state in believed.items()}
    signed = tuple(filter(is_signed, index.manifests))
    only_signed = replace(index, manifests=signed, marks={**index.marks, **unproved})
    kept = {row.manifest.id: row.stays for row in decide_retention(only_signed, policy, around)}
    return tuple(
        replace(row, stays=row.stays or tuple(f"{why}, by signed records" for why in kept.get(row.manifest.id, ())))
        for row in rows
    )
