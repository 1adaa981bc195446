"""Tell whether a path exists, or raise OSError if that is unknown.

The methods of `Path` answer False after any error. Then a store whose disk fails would look empty, and the file in a
closed directory would look missing.
"""

import errno
import stat
from pathlib import Path

ABSENT = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP})


def path_exists(path: Path) -> bool:
    return _read_mode(path) is not None


def is_regular_file(path: Path) -> bool:
    return stat.S_ISREG(_read_mode(path) or 0)


def is_directory(path: Path) -> bool:
    return stat.S_ISDIR(_read_mode(path) or 0)


def _read_mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except ValueError:  # no file has a null byte in its name
        return None
    except OSError as error:
        if error.errno in ABSENT:
            return None
        raise
