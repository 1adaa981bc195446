"""Tell whether the files of an inventory have changed, without parsing them."""

import hashlib
from dataclasses import dataclass, replace
from pathlib import Path

from activities.path_checks import is_regular_file
from activities.user_files import read_user_file
from quorate.errors import BadInput
from quorate.text.encoding import decode_file_text
from worker.included_files import list_included

FileVersions = tuple[tuple[int, ...], ...]


@dataclass(frozen=True, slots=True)
class WatchedFiles:
    """The main file, and whatever the patterns of its `include` match at the moment."""

    main: Path
    include: tuple[str, ...]

    def follow_include(self) -> WatchedFiles:
        """Take the patterns that the main file has now. The old ones stay while it cannot be read."""
        from quorate.inventory.assembly import read_main_file  # loads YAML and all models

        try:
            text = decode_file_text(read_user_file(self.main), "") if is_regular_file(self.main) else ""
            return replace(self, include=read_main_file(text, "")[1] if "include" in text else ())
        except OSError, BadInput:
            return self

    def read_versions(self) -> FileVersions:
        """Return what changes with every write, rename, removal or change of permissions."""
        try:
            return tuple(map(read_file_version, self._list_paths()))
        except OSError as error:
            return read_file_version(self.main), (error.errno or 0,)

    def hash_contents(self) -> str:
        """Return the SHA-256 of a single file, or that of the hashes of several; "" if one cannot be read."""
        try:
            paths = self._list_paths()
            if not all(is_regular_file(path) for path in paths):
                return ""
            hashes = [hashlib.sha256(read_user_file(path)).hexdigest() for path in paths]
        except OSError:
            return ""
        return hashlib.sha256("".join(hashes).encode()).hexdigest() if self.include else hashes[0]

    def read_texts(self) -> list[str]:
        """Read all files, the main one first; none if one of them cannot be read."""
        try:
            paths = self._list_paths()
            are_files = all(is_regular_file(path) for path in paths)
            return [decode_file_text(read_user_file(path), "") for path in paths] if are_files else []
        except OSError, BadInput:
            return []

    def _list_paths(self) -> list[Path]:
        return [self.main, *(path for pattern in self.include for path in list_included(self.main, pattern))]


def read_file_version(path: Path) -> tuple[int, ...]:
    try:
        stat = path.stat()
    except OSError:
        return ()
    return stat.st_dev, stat.st_ino, stat.st_size, stat.st_ctime_ns
