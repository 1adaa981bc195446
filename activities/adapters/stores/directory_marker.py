"""Tell a new directory store from one whose disk is not mounted: both are empty."""

import hashlib
import json
import shlex
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from activities.durable_files import replace_file
from activities.path_checks import is_directory, path_exists
from quorate.advice import Advice
from quorate.errors import Unreachable

MARKER_FILE = "QUORATE_STORE"  # no cluster can have this name
MARKER_TEXT = "Quorate keeps backups here. Without this file it assumes that the disk is not mounted.\n"


@dataclass(frozen=True, slots=True)
class DirectoryMarker:
    """The marker file in a store, and the note in the state directory that this machine knows the store.

    A store of an older version has no marker until it is written to. It is known by its content.
    """

    root: Path
    state: Path

    @property
    def marker(self) -> Path:
        return self.root / MARKER_FILE

    @property
    def note(self) -> Path:
        return self.state / f"store-{hashlib.sha256(bytes(self.root)).hexdigest()[:16]}.json"

    def require_store(self) -> None:
        """Raise Unreachable if the store was known and is not there. Remember one that is there."""
        was_marked = self._read_note()
        if path_exists(self.marker):
            if not was_marked:
                self._write_note(marked=True)
        elif was_marked or (was_marked is not None and self._is_empty()):
            root, marker = shlex.quote(str(self.root)), shlex.quote(str(self.marker))
            parent = shlex.quote(str(next(each for each in (self.root, *self.root.parents) if path_exists(each))))
            problem = "is empty or missing" if self._is_empty() else f"has lost its file {MARKER_FILE}"
            raise Unreachable(
                f"the store {self.root} was in use and now {problem}; its disk may not be mounted",
                next=Advice(
                    f"df -h {parent}",
                    comment="mount the disk; to use the directory as it is",
                    then=Advice(f"mkdir -p {root} && touch {marker}"),
                ),
            )
        elif was_marked is None and not self._is_empty():
            self._write_note(marked=False)

    def mark_store(self) -> None:
        """Write the marker into a store that is about to be written to."""
        if not path_exists(self.marker):
            with suppress(OSError):  # the write that follows reports what is wrong, or needs no right at the root
                replace_file(self.marker, MARKER_TEXT.encode())
            self._write_note(marked=path_exists(self.marker))

    def note_earlier_use(self, has_cached_backups: Callable[[], bool]) -> None:
        """Remember a store that only an older version has used, which wrote no note."""
        if self._read_note() is None and has_cached_backups():
            self._write_note(marked=False)

    def _is_empty(self) -> bool:
        return not is_directory(self.root) or all(each.name == "lost+found" for each in self.root.iterdir())

    def _read_note(self) -> bool | None:
        """Return whether the store had a marker; None if this machine does not know the store."""
        try:
            return bool(json.loads(self.note.read_text())["marked"])
        except FileNotFoundError, NotADirectoryError, ValueError, KeyError, TypeError:
            return None

    def _write_note(self, *, marked: bool) -> None:
        with suppress(OSError):  # a restore must not depend on the state directory; the next use tries again
            replace_file(self.note, json.dumps({"directory": str(self.root), "marked": marked}).encode())
