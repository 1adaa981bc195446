"""Read a file that a user names, up to a limit: a wrong path may lead to a snapshot or a device."""

import errno
from pathlib import Path

FILE_BYTES_MAX = 64 << 20
SMALL_FILE_BYTES = 64 << 10


def read_user_file(path: Path) -> bytes:
    """Return the content. A file that is too large raises OSError, like one that cannot be read."""
    with path.open("rb") as file:
        data = file.read(SMALL_FILE_BYTES)  # `read` allocates all that it is asked for
        if len(data) == SMALL_FILE_BYTES:
            data += file.read(FILE_BYTES_MAX + 1 - len(data))
    if len(data) > FILE_BYTES_MAX:
        raise OSError(errno.EFBIG, f"File is larger than the limit of {FILE_BYTES_MAX >> 20} MiB", str(path))
    return data
