"""Prove the change log with the full backups: a backup and the log after it must give the next backup."""

import hashlib
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from activities.continuous.change_log import ChangeLog
from activities.continuous.moment_snapshot import prove_log
from activities.engine.services import Services
from activities.engine.store_wrappers import StoreWrapper
from activities.streams.snapshot_reader import read_snapshot
from quorate.backup.catalogue import Manifest
from quorate.backup_runbooks.verify import (
    Damage,
    LogProofs,
    select_due_pairs,
)
from quorate.common.converge import Heartbeat
from quorate.common.errors import Corrupt, Failed, QuorateError
from quorate.continuous.changes import Transaction
from quorate.continuous.log_index import LogIndex

# Prove the change log with the full backups: a backup and the log after it must give the next backup.


class DamagedLogError(Exception):
    """The log cannot be read after a revision."""

    def __init__(self, reason: str, revision: int) -> None:
        super().__init__(reason)
        self.revision = revision


@dataclass(frozen=True)
class LogProver:
    services: Services
    log: ChangeLog
    tick: Heartbeat

    def prove_due_parts(self, *, include_proved: bool) -> LogProofs:
        """Prove each part of the log that lies between two backups. A part that differs is quarantined."""
        try:
            index, backups = self.log.read_index(), self.log.read_backups()
            pairs = select_due_pairs(index, backups, include_proved=include_proved)
        except QuorateError as error:
            return LogProofs(findings=(f"the change log was not proved: {error}",))
        proved, findings = [], []
        damage = [Damage(key, why, is_old=bool(backups)) for key, why in index.problems.items()]
        for chain, earlier, later in pairs:
            part = f"the change log between {earlier.id} and {later.id}"
            self.tick(f"proving {part}")
            remove_other_backups(self._folder, pairs[0][2], earlier, later)
            try:
                if difference := self._prove_part(index, chain, earlier, later):
                    message = f"{part} is quarantined, so its moments cannot be restored: {difference}"
                    damage.append(Damage(f"{chain}/{later.id}", message))
                else:
                    proved.append(later.id)
            except DamagedLogError as error:  # named by its revision, because retention changes the pairs
                damage.append(Damage(f"{chain}/{error.revision}", f"{part} was not proved: {error}"))
            except QuorateError as error:
                message = f"{part} was not proved: {error}"
                if isinstance(error, Corrupt) or isinstance(error.__cause__, Corrupt):
                    damage.append(Damage(f"{chain}/{later.id}/backups", message, is_old=later != pairs[0][2]))
                else:
                    findings.append(message)
        if pairs:
            remove_other_backups(self._folder, pairs[0][2])
        return LogProofs(tuple(proved), tuple(findings), tuple(damage))

    def _prove_part(self, index: LogIndex, chain: str, earlier: Manifest, later: Manifest) -> str:
        """Compare, and store the result in the log. Return how the two differ; "" if they do not."""
        log, now = self.log, self.services.clock.time()
        differences = prove_log(
            self._read_backup(earlier),
            lambda: fail_on_damage(
                log.read_transactions(chain, after=earlier.revision, until=later.revision, index=index),
                earlier.revision,
            ),
            self._read_backup(later),
            directory=self.services.fold_directory,
            tick=self.tick,
        )
        if reason := "; ".join(differences):
            log.quarantine(chain, first=earlier.revision + 1, last=later.revision, now=now, reason=reason)
        else:
            log.record_proof(chain, first=earlier.revision + 1, last=later.revision, now=now)
        return reason

    def _read_backup(self, manifest: Manifest) -> Iterator[bytes]:
        store = KeptBackupStore(self.log.store, manifest, self._folder)
        return read_snapshot(store, self.services.cipher, manifest, self.log.identities)

    @property
    def _folder(self) -> Path:
        return self.services.fold_directory / KEPT_FOLDER / self.log.cluster


def fail_on_damage(transactions: Iterator[Transaction], revision: int) -> Iterator[Transaction]:
    """Let Corrupt cause no quarantine. That never ends, and a damaged segment may arrive intact next time."""
    try:
        for each in transactions:
            yield each
            revision = each.revision
    except Corrupt as error:
        raise DamagedLogError(str(error), revision) from error


# Keep the newest backup of a proof of the log on this machine, because the next proof begins with it.
# The file has the bytes of the store. It is kept only if they are encrypted, and if the disk has plenty of room.

KEPT_FOLDER = "proved"
FREE_SHARE = 0.1  # of the free space, for the files of all clusters together
READ_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class KeptBackupStore(StoreWrapper):
    """Reads one backup from its file in `folder` if that is sound, and otherwise writes the file on the way."""

    manifest: Manifest
    folder: Path  # of the cluster

    def get(self, key: str) -> Iterator[bytes]:
        assert key == self.manifest.key
        path = self.folder / self.manifest.stored_sha256
        return self._read_file(path) if self._is_sound(path) else self._download(path)

    def _is_sound(self, path: Path) -> bool:
        with suppress(OSError), path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest() == self.manifest.stored_sha256
        return False

    def _read_file(self, path: Path) -> Iterator[bytes]:
        try:
            with path.open("rb") as file:
                yield from iter(partial(file.read, READ_BYTES), b"")
        except OSError as error:
            raise Failed(f"{path} cannot be read: {error.strerror}") from error

    def _download(self, path: Path) -> Iterator[bytes]:
        """Ignore errors of the disk. The next proof finds the file incomplete, and downloads the backup again."""
        with ExitStack() as stack:
            copy = None
            with suppress(OSError):
                self.folder.mkdir(0o700, parents=True, exist_ok=True)
                if self.manifest.encryption and self._has_room():
                    copy = stack.enter_context(path.open("wb", buffering=0))
            for chunk in self.store.get(self.manifest.key):
                if copy:
                    with suppress(OSError):
                        copy.write(chunk)
                yield chunk

    def _has_room(self) -> bool:
        kept_bytes = sum(each.stat().st_size for each in self.folder.parent.glob("*/*"))
        needed_bytes = kept_bytes + self.manifest.stored_bytes + self.manifest.size_bytes  # the proof unpacks it
        return needed_bytes <= FREE_SHARE * shutil.disk_usage(self.folder).free


def remove_other_backups(folder: Path, *kept: Manifest) -> None:
    with suppress(OSError):
        for path in folder.iterdir():
            if all(path.name != each.stored_sha256 for each in kept):
                path.unlink()
