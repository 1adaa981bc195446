"""Make the snapshot of a moment out of the chunks of a backup and the change log."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from activities.continuous.fold_file import check_fold_room, open_database_copy, open_value_cache
from quorate.continuous.changes import TransactionReader
from quorate.continuous.fold import Fold
from quorate.converge import Heartbeat

__all__ = ["Fold", "check_fold_room", "open_fold"]


@contextmanager
def open_fold(
    backup: Iterable[bytes], read_transactions: TransactionReader, revision: int, *, directory: Path, tick: Heartbeat
) -> Iterator[Fold]:
    """Read and check the backup and the log. Inside the block, the snapshot can be read any number of times.

    Raise Corrupt if either is damaged or they do not fit together, BadInput if the revision is earlier than the
    backup, and NoSpace if the directory has no room for a copy of the backup. The reader of the backup has to
    test its size and its sha256, as `read_snapshot` does.
    """
    with open_database_copy(backup, directory, tick) as copy, open_value_cache(directory) as cache:
        yield Fold(copy.read, read_transactions, revision, tick, cache)
