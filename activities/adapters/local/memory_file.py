"""Secrets as files in memory, for libraries that accept only a path. They are never on a disk."""

import os
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def open_memory_file(data: bytes) -> Iterator[str]:
    """Return the path of a file in memory: `ssl` reads certificate chains only from paths."""
    descriptor = os.memfd_create("quorate")
    try:
        os.write(descriptor, data)
        yield f"/proc/self/fd/{descriptor}"
    finally:
        os.close(descriptor)
