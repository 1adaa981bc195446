"""Fold former states of a cluster from its backups and its change log."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from activities.continuous.change_log import ChangeLog
from activities.continuous.fold_file import EncryptedFile, check_fold_room, open_database_copy, open_value_cache
from activities.streams.snapshot_reader import read_snapshot
from quorate.backup.catalogue import Manifest
from quorate.continuous.changes import Moment
from quorate.continuous.fold import Fold
from quorate.converge import Heartbeat


@dataclass
class StateFolds:
    """Keeps its copy of the last backup until it is closed, so that further states need no second download."""

    log: ChangeLog
    directory: Path
    copies: dict[str, EncryptedFile] = field(default_factory=dict)  # at most one, by the id of its backup
    files: ExitStack = field(default_factory=ExitStack)

    @contextmanager
    def open_fold(self, manifest: Manifest, moment: Moment | None, tick: Heartbeat) -> Iterator[Fold]:
        """Fold a backup, up to a moment if there is one. Only one fold may be open at a time."""
        log = self.log
        if manifest.id not in self.copies:
            self.close()
            check_fold_room(self.directory, manifest.size_bytes)
            chunks = read_snapshot(log.store, log.cipher, manifest, log.identities)
            self.copies[manifest.id] = self.files.enter_context(open_database_copy(chunks, self.directory, tick))
        reader = log.build_reader(moment, manifest.revision) if moment else lambda: iter(())
        with open_value_cache(self.directory) as cache:
            yield Fold(self.copies[manifest.id].read, reader, (moment or manifest).revision, tick, cache)

    def close(self) -> None:
        self.copies.clear()
        self.files.close()
