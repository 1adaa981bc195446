"""List the backups of a cluster in a store: from the cache, compared with the store, or read again completely."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from enum import Enum, auto
from functools import cached_property
from typing import TYPE_CHECKING

from activities.cluster.cached_backup_index import ComparedIndex
from quorate.backup.catalogue import BackupIndex, Manifest
from quorate.backup.mark_signatures import MarkCheck
from quorate.text.quantities import format_seconds
from worker.service.settings import gc_disabled
from worker.state.store_cache import open_backup_index

if TYPE_CHECKING:
    from worker.inventory_file import Settings
    from worker.runtime.wiring import Wiring


class ReadMode(Enum):
    """How a store is read. With thousands of backups, a fresh cache is shown without asking the store."""

    REMEMBERED = auto()
    COMPARED = auto()
    REBUILT = auto()


@dataclass(frozen=True, slots=True)
class BackupList:
    """The backups of one cluster. `doubted` has reasons by backup id; `said` is the error that prevented caching."""

    shelf: BackupIndex
    doubted: Mapping[str, str]
    compared: datetime
    said: str
    just_now: bool
    older: int = 0  # number of older backups that were left out

    @property
    def discounted(self) -> Mapping[str, str]:
        """Why backups are quarantined or doubted, by id. Manifests that say so themselves are left out."""
        return {**self.shelf.quarantined, **self.doubted}


@dataclass(frozen=True)
class BackupLists:
    """Reads backup lists. Heavy modules are loaded only when a store has to be asked."""

    settings: "Settings"
    how: ReadMode

    @cached_property
    def wiring(self) -> "Wiring":
        from worker.runtime.wiring import Wiring

        return Wiring(self.settings, chain="cli")

    def of(self, cluster: str, store: str, last: int = 0) -> BackupList:
        """Return the newest `last` backups, or all.

        Garbage collection is off: with thousands of backups it takes a third of the time.
        """
        with gc_disabled():
            return self._of(cluster, store, last)

    def _of(self, cluster: str, store: str, last: int) -> BackupList:
        remembered = open_backup_index(self.settings, cluster, store)
        if self.how is ReadMode.REBUILT:
            remembered.forget()
        known = remembered.glance(last=last) if self.how is ReadMode.REMEMBERED else None
        if known is None:
            remembered.marks = MarkCheck(lambda: self.wiring.find_signers(cluster))
            whole = remembered.look(self.wiring.stores.at(self.settings.store(cluster, store)))
            older = max(0, len(whole.manifests) - last) if last else 0
            known = ComparedIndex(replace(whole, manifests=whole.manifests[older:]), 0.0, older)
        shelf = known.shelf
        doubted = remembered.doubted(
            shelf, self.settings.cluster(cluster).trust, lambda each: self._why_not(cluster, each)
        )
        just_now = not known.compared
        at = datetime.now(UTC) if just_now else datetime.fromtimestamp(known.compared, UTC)
        return BackupList(shelf, doubted, at, remembered.said, just_now, known.older)

    def _why_not(self, cluster: str, manifest: Manifest) -> str:
        from quorate.backup.manifest_signature import find_signature_problem

        return find_signature_problem(manifest, self.settings.cluster(cluster).trust, self.wiring.signatures)


def format_list_notes(found: Mapping[str, BackupList]) -> Iterator[str]:
    """Say how old the shown list is, and what is wrong with the cache."""
    now = datetime.now(UTC)
    for cluster, each in found.items():
        if each.older:
            yield f"{cluster}: {each.older} older backups not shown; `--all` shows them"
        if not each.just_now:
            ago = format_seconds((now - each.compared).total_seconds())
            yield f"{cluster}: compared with the store {ago} ago; `--fresh` compares again"
        if each.said:
            yield f"{cluster}: {each.said}"
