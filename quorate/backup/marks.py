"""Marks record what happened to a snapshot after its manifest was written; each is an object of its own.

A manifest is never rewritten, so later facts are stored in files `marks/TIME-KIND`. The names contain the state, so
that one listing of a store shows it for every snapshot. The content of a mark says who set it and why, and
is signed; `signatures.py` decides where the signature matters.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import MAXYEAR, datetime, timedelta
from enum import StrEnum

from quorate.backup.signers import sign_line
from quorate.common.audit import canonical_json
from quorate.common.errors import AlreadyThere
from quorate.common.times import format_compact_time, format_iso_time
from quorate.ports import KeySigner, ObjectStore

FIRST_YEAR = 1970  # no clock shows an earlier one, and a year below 1000 is not written with four digits
MARK_FORMAT = "quorate/mark/v1"
MARK_NAMESPACE = "quorate-mark"


class MarkKind(StrEnum):
    """The kind of a mark.

    `verified`: fetched, opened and compared again; `restored`: an etcd started from it has the right content;
    `quarantined`: it was not as it should be; `pruned`: its removal has begun. `bundle-damaged` and `bundle-sound`
    say nothing about the snapshot, and releases up to 0.5.0 ignore them.
    """

    VERIFIED = "verified"
    RESTORED = "restored"
    QUARANTINED = "quarantined"
    BUNDLE_DAMAGED = "bundle-damaged"
    BUNDLE_SOUND = "bundle-sound"
    PROTECTED = "protected"
    UNPROTECTED = "unprotected"
    PRUNED = "pruned"


OVERRULED_KINDS = {
    MarkKind.PROTECTED: {MarkKind.UNPROTECTED},
    MarkKind.UNPROTECTED: {MarkKind.PROTECTED},
    MarkKind.QUARANTINED: {MarkKind.VERIFIED, MarkKind.RESTORED},
    MarkKind.BUNDLE_DAMAGED: {MarkKind.BUNDLE_SOUND},
    MarkKind.BUNDLE_SOUND: {MarkKind.BUNDLE_DAMAGED},
    MarkKind.VERIFIED: {MarkKind.QUARANTINED},
    MarkKind.RESTORED: {MarkKind.QUARANTINED},
}
MARK_KEY = re.compile(
    rf"^(?P<directory>[^/]+/[^/]+/[^/]+)/marks/(?P<at>\d{{8}}T\d{{6}}Z)-(?P<kind>{'|'.join(MarkKind)})$"
)


@dataclass(frozen=True, slots=True)
class MarkName:
    """The parts of a mark's key; `directory` is the snapshot's."""

    directory: str
    kind: MarkKind
    at: datetime

    @property
    def key(self) -> str:
        return f"{self.directory}/marks/{format_compact_time(self.at)}-{self.kind}"

    @property
    def signed_fields(self) -> dict[str, str]:
        """The fields of the content that repeat the key, so that the signature covers it."""
        at = format_iso_time(self.at)
        return {"format": MARK_FORMAT, "snapshot": self.directory, "kind": self.kind.value, "at": at}


@dataclass(frozen=True, slots=True)
class Mark(MarkName):
    actor: str
    operation: str
    reason: str = ""

    def encode(self) -> bytes:
        origin = {"actor": self.actor, "operation": self.operation, "reason": self.reason}
        return canonical_json({**self.signed_fields, **origin}).encode() + b"\n"


@dataclass(frozen=True, slots=True)
class MarkState:
    """The state of a snapshot from its marks; each time is that of the newest mark of its kind.

    A quarantine ends when the snapshot is later proved sound. `archived` is no mark: the listing shows that the store
    has moved the snapshot or its bundle to an archive.
    """

    verified: datetime | None = None
    restored: datetime | None = None
    quarantined: datetime | None = None
    protected: bool = False
    released: bool = False  # a person has ended its protection, which an import of unknown time has from the start
    pruned: bool = False
    archived: bool = False
    bundle_damaged: bool = False  # by a mark, or because the listing lacks the bundle or shows another size

    def after(self, kind: MarkKind, at: datetime) -> MarkState:
        match kind:
            case MarkKind.VERIFIED:
                return replace(self, verified=at, quarantined=None)
            case MarkKind.RESTORED:
                return replace(self, verified=at, restored=at, quarantined=None)
            case MarkKind.QUARANTINED:
                return replace(self, quarantined=at)
            case MarkKind.BUNDLE_DAMAGED | MarkKind.BUNDLE_SOUND:
                return replace(self, bundle_damaged=kind is MarkKind.BUNDLE_DAMAGED)
            case MarkKind.PROTECTED | MarkKind.UNPROTECTED:
                return replace(self, protected=kind is MarkKind.PROTECTED, released=kind is MarkKind.UNPROTECTED)
            case MarkKind.PRUNED:
                return replace(self, pruned=True)

    @property
    def words(self) -> tuple[str, ...]:
        """States that differ from a normal backup."""
        states = {"quarantined": self.quarantined, "protected": self.protected, "archived": self.archived}
        states["bundle damaged"] = self.bundle_damaged
        return tuple(word for word, state in states.items() if state)


UNMARKED = MarkState()


def parse_name_time(text: str) -> datetime | None:
    """Parse the time in the name of a mark or a snapshot; None if there is no such date."""
    try:
        at = datetime.fromisoformat(text)
    except ValueError:
        return None
    return at if at.year >= FIRST_YEAR else None


def list_mark_names(keys: Iterable[str]) -> list[MarkName]:
    """List the marks among the keys, the oldest first; those of the same second are ordered by kind."""
    matches = sorted(filter(None, map(MARK_KEY.fullmatch, keys)), key=lambda each: each["at"] + each["kind"])
    dated = ((match, parse_name_time(match["at"])) for match in matches)
    return [MarkName(match["directory"], MarkKind(match["kind"]), at) for match, at in dated if at]


def find_misdated_marks(keys: Iterable[str]) -> dict[str, str]:
    """Describe by key every mark with an impossible date. It has no effect."""
    return {
        match.string: f"{match.string} is ignored: there is no such date"
        for match in filter(None, map(MARK_KEY.fullmatch, keys))
        if not parse_name_time(match["at"])
    }


def read_mark_states(keys: Iterable[str]) -> Mapping[str, MarkState]:
    """Read the state of each marked snapshot by its directory."""
    found: dict[str, MarkState] = {}
    for name in list_mark_names(keys):
        found[name.directory] = found.get(name.directory, UNMARKED).after(name.kind, name.at)
    return found


def read_stored_marks(store: ObjectStore, directory: str) -> MarkState:
    """List the marks of one snapshot now. They count by their names."""
    return read_mark_states(each.key for each in store.ls(f"{directory}/marks/")).get(directory, UNMARKED)


def is_notable_mark(key: str) -> bool:
    """Whether a key is a mark other than `verified`, which every backup has."""
    found = MARK_KEY.match(key)
    return found is not None and found["kind"] != MarkKind.VERIFIED


def date_after_overruled(store: ObjectStore, mark: Mark) -> Mark:
    """Date a mark after those that it overrules, which a wrong clock may have put into the future."""
    names = list_mark_names(each.key for each in store.ls(f"{mark.directory}/marks/"))
    overruled = (each.at for each in names if each.kind in OVERRULED_KINDS[mark.kind] and each.at.year < MAXYEAR)
    return replace(mark, at=max([mark.at, *(at + timedelta(seconds=1) for at in overruled)]))


def write_mark(store: ObjectStore, mark: Mark, signing: KeySigner) -> None:
    """Sign and write a mark; a second one of the same kind in the same second is ignored."""
    try:
        store.put(mark.key, (sign_line(mark.encode(), MARK_NAMESPACE, signing),), lambda _: None)
    except AlreadyThere:
        return
