"""Prove and mark the damage that a reader of a backup has met.

The proof is the hash of the stored bytes, so it needs no key. A store that fails or refuses proves nothing.
"""

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from threading import Lock

from activities.engine.store_group import OpenStore
from activities.engine.store_wrappers import StoreWrapper
from activities.engine.unsent_objects import hash_object
from quorate.backup.catalogue import (
    MANIFEST_FILE,
    SNAPSHOT_FILE,
    find_snapshot_directory,
    join_key,
    parse_manifest,
    read_small_object,
)
from quorate.backup.marks import Mark, MarkKind, date_after_overruled, read_stored_marks, write_mark
from quorate.common.errors import QuorateError
from quorate.ports import KeySigner
from quorate.remote.command import Ticket

LOCKS_BY_KEY: dict[str, Lock] = {}  # all nodes of a restore meet the damage at once, and one proof is enough


@dataclass(frozen=True, slots=True)
class StoreWithDamageMarks(StoreWrapper):
    """`find_copies` returns all stores of a key's cluster by name, and the names of those that `store` reads."""

    find_copies: Callable[[str], tuple[Mapping[str, OpenStore], Collection[str]]]
    load_key: Callable[[], KeySigner]

    def record_damage(self, key: str, ticket: Ticket | None = None) -> str:
        if not find_snapshot_directory(key):
            return ""
        stores, read_names = self.find_copies(key)
        with LOCKS_BY_KEY.setdefault(key, Lock()):
            return ObjectCopies(key, stores, self.load_key, ticket).record_damage(read_names)


@dataclass(frozen=True, slots=True)
class ObjectCopies:
    """The snapshot or the bundle of one backup, in each store of its cluster."""

    key: str
    stores: Mapping[str, OpenStore]
    load_key: Callable[[], KeySigner]
    ticket: Ticket | None

    @property
    def directory(self) -> str:
        return find_snapshot_directory(self.key)

    @property
    def is_snapshot(self) -> bool:
        return self.key.startswith(join_key(self.directory, SNAPSHOT_FILE))

    def record_damage(self, read_names: Collection[str]) -> str:
        """Mark the damaged copies. A sound snapshot gets a later mark, so that the backup still counts."""
        if read_names and all(map(self._is_marked, read_names)):
            return "it is already marked as damaged"
        soundness = {name: self._is_sound(name) for name in read_names}
        if False not in soundness.values():
            return ""
        soundness |= {name: self._is_sound(name) for name in self.stores if name not in soundness}
        at, notes = datetime.now(UTC), []
        kind = MarkKind.QUARANTINED if self.is_snapshot else MarkKind.BUNDLE_DAMAGED
        for name in (name for name, is_sound in soundness.items() if is_sound is False):
            try:
                at = self._write_mark(name, kind, at, f"{self.key} does not have the sha256 of its manifest")
                notes.append(f"it is damaged in the store {name}, and now has the mark `{kind}` there")
            except QuorateError as error:
                notes.append(f"it is damaged in the store {name}, which has not taken the mark: {error}")
        for name in (name for name, is_sound in soundness.items() if is_sound):
            notes.append(f"its copy in {name} is sound, and `--store {name}` reads that one")
            if self.is_snapshot:
                with suppress(QuorateError):
                    self._write_mark(name, MarkKind.VERIFIED, at + timedelta(seconds=1))
        return "; ".join(notes)

    def _is_marked(self, name: str) -> bool:
        with suppress(QuorateError):
            marks = read_stored_marks(self.stores[name](), self.directory)
            return bool(marks.quarantined) if self.is_snapshot else marks.bundle_damaged
        return False

    def _is_sound(self, name: str) -> bool | None:
        """Compare a copy with its manifest; None if that proves nothing new.

        Damage needs the same wrong hash twice, because the network may have caused one.
        """
        manifest_key = join_key(self.directory, MANIFEST_FILE)
        with suppress(QuorateError):
            store = self.stores[name]()
            if self._is_marked(name) or not store.ls(manifest_key):
                return None
            manifest = parse_manifest(read_small_object(store, manifest_key), manifest_key)
            if wanted := manifest if self.is_snapshot else manifest.bundle:
                if (found := hash_object(store, self.key)) == wanted.stored_sha256:
                    return True
                return False if found == hash_object(store, self.key) else None
        return None

    def _write_mark(self, name: str, kind: MarkKind, at: datetime, reason: str = "") -> datetime:
        """Return the time that the mark has got."""
        actor, operation = (self.ticket.actor, self.ticket.operation) if self.ticket else ("", "")
        store = self.stores[name]()
        mark = date_after_overruled(store, Mark(self.directory, kind, at, actor, operation, reason))
        write_mark(store, mark, self.load_key())
        return mark.at
