"""List the operations that are recorded in the state directory, without reading their records."""

import os
import time
from dataclasses import dataclass
from pathlib import Path

from activities.path_checks import is_directory

SETTLED_S = 2.0  # a second change within the resolution of the file system leaves the directory's time as it is


def list_record_names(root: Path) -> list[str]:
    """Return the ids in no particular order."""
    try:
        with os.scandir(root) as entries:
            return [each.name for each in entries if each.is_dir()]
    except FileNotFoundError, NotADirectoryError:
        return []


@dataclass(slots=True)
class RecordNames:
    """The ids that begin with one of `prefixes`, for callers that ask often. Only a changed directory is listed."""

    root: Path
    prefixes: tuple[str, ...] = ("",)
    cache: tuple[float | None, frozenset[str]] = (None, frozenset())  # with the directory's time, once that is safe

    def read(self) -> frozenset[str]:
        modified_at = self.root.stat().st_mtime if is_directory(self.root) else 0.0
        listed_at, names = self.cache
        if modified_at != listed_at:
            is_settled = abs(time.time() - modified_at) > SETTLED_S
            names = frozenset(name for name in list_record_names(self.root) if name.startswith(self.prefixes))
            self.cache = modified_at if is_settled else None, names
        return names
