"""Which records of operations may be removed. Those of restores, drills and changes never are."""

from collections.abc import Iterable, Sequence

from quorate.backup.catalogue import BackupIndex, find_snapshot_directory, get_snapshot_id, strip_revision
from quorate.common.operation_ids import ULID_LETTERS, parse_operation_time
from quorate.monitoring.metrics import RunOutcome
from quorate.runbooks.table import ROUTINE_KINDS, get_abilities

ULID_LENGTH = 26


def is_routine_before(operation: str, cutoff: float) -> bool:
    """Return whether the id is that of a routine run that began before `cutoff`."""
    kind, _, ulid = operation.rpartition("-")
    is_id = len(ulid) == ULID_LENGTH and set(ulid) <= set(ULID_LETTERS)
    return kind in ROUTINE_KINDS and is_id and parse_operation_time(operation) < cutoff


def find_needed_records(runs: Sequence[RunOutcome], indexes: Iterable[BackupIndex]) -> frozenset[str]:
    """Return the routine operations of one cluster whose records stay at any age.

    - The backup of a snapshot that is still in a store, even without its manifest: a prune asks who published it.
    - A proof that has restored a backup, and whatever a drill has started: reports show them.
    - The last run of each kind with each outcome: metrics and alerts have its time.
    """
    needed, unlisted = set[str](), set[str]()
    for index in indexes:
        needed |= {each.operation for each in index.manifests}
        directories = filter(None, map(find_snapshot_directory, (*index.strays, *index.damaged, *index.archived)))
        unlisted |= {strip_revision(get_snapshot_id(each)) for each in directories}
    for run in runs:
        needed.update(run.started)
        if run.snapshot and (get_abilities(run.kind).proves_backup or strip_revision(run.snapshot) in unlisted):
            needed.add(run.operation)
    last = {(run.kind, run.result): run.operation for run in sorted(runs, key=lambda run: run.began)}
    return frozenset((*needed, *last.values()))
