"""Prove the change log between two full backups. No folded snapshot is written, and the log is read once."""

from collections.abc import Iterable
from pathlib import Path

from activities.continuous.fold_file import open_backup_copy
from quorate.continuous.changes import TransactionReader
from quorate.continuous.fold_index import KeyIndex
from quorate.continuous.fold_proof import collect_live_records, describe_differences
from quorate.converge import Heartbeat
from quorate.errors import Corrupt


def prove_log(
    earlier_backup: Iterable[bytes],
    read_transactions: TransactionReader,
    later_backup: Iterable[bytes],
    *,
    directory: Path,
    tick: Heartbeat,
) -> tuple[str, ...]:
    """Describe how the earlier backup with the log differs from the later backup; empty if the log is right.

    A log that is damaged or does not fit the earlier backup is a difference. A damaged backup says nothing about the
    log, and raises Corrupt. The directory holds one backup at a time.
    """
    actual = collect_live_records(index_backup(later_backup, directory, tick))
    index = index_backup(earlier_backup, directory, tick)
    try:
        index.apply_log(read_transactions, actual.revision)
    except Corrupt as error:
        return (str(error),)
    return describe_differences(collect_live_records(index), actual)


def index_backup(backup: Iterable[bytes], directory: Path, tick: Heartbeat) -> KeyIndex:
    with open_backup_copy(backup, directory, tick) as copy:
        return KeyIndex(copy.read, tick, hash_values=True)
