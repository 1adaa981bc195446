"""Prove the change log with the full backups: a backup and the log after it must give the next backup."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from activities.backup.kept_backup import KEPT_FOLDER, KeptBackupStore, remove_other_backups
from activities.continuous.change_log import ChangeLog
from activities.continuous.fold_proof import prove_log
from activities.engine.services import Services
from activities.streams.snapshot_reader import read_snapshot
from quorate.backup.catalogue import Manifest
from quorate.continuous.changes import Transaction
from quorate.continuous.log_index import LogIndex
from quorate.converge import Heartbeat
from quorate.errors import Corrupt, QuorateError
from quorate.runbooks.verify import Damage, LogProofs, select_due_pairs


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
