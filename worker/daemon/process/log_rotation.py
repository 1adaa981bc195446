"""Keep the logs in the state directory small."""

import os
import shutil
from contextlib import suppress
from pathlib import Path

LOG_FILES = ("daemon.log", "temporal.log")  # relative to the state directory
LOG_MAX_BYTES = 10 << 20
OLD_LOGS = 3


def rotate_logs(state: Path, max_bytes: int = LOG_MAX_BYTES) -> None:
    for name in LOG_FILES:
        with suppress(OSError):  # there is no such log, or no space for its copy: the next turn tries again
            if (state / name).stat().st_size > max_bytes:
                rotate_log(state / name)


def rotate_log(path: Path) -> None:
    """Copy the log to `NAME.1` and empty it. It is not renamed, because other processes append to it."""
    old_copies = [path.with_name(f"{path.name}.{number}") for number in range(1, OLD_LOGS + 1)]
    temporary = path.with_name(f"{path.name}.part")
    try:
        shutil.copy(path, temporary)
        os.truncate(path, 0)
    except OSError:
        temporary.unlink(missing_ok=True)
        raise
    for source, target in reversed(tuple(zip((temporary, *old_copies), old_copies, strict=False))):
        if source.exists():
            source.replace(target)
