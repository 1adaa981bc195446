"""Read a file that a user names, up to a limit: a wrong path may lead to a snapshot or a device."""

import errno
from functools import partial
from pathlib import Path
from typing import IO

from quorate.common.input_files import join_chunks

FILE_BYTES_MAX = 64 << 20
CHUNK_BYTES = 64 << 10  # `read` allocates all that it is asked for


def read_user_file(path: Path, limit_bytes: int = FILE_BYTES_MAX) -> bytes:
    """Return the content. A file that is too large raises OSError, like one that cannot be read."""
    with path.open("rb") as file:
        return read_open_file(file, str(path), limit_bytes)


def read_open_file(file: IO[bytes], name: str, limit_bytes: int = FILE_BYTES_MAX) -> bytes:
    chunks = iter(partial(file.read, CHUNK_BYTES), b"")
    return join_chunks(chunks, limit_bytes, "File", lambda message: OSError(errno.EFBIG, message, name))
