"""Prepare Python's `ssl`: the trust of etcd's own clients, and keys that are never on a disk."""

import os
import ssl
from collections.abc import Iterator
from contextlib import contextmanager


def build_etcd_context(authorities: str | None) -> ssl.SSLContext:
    """Trust each of these authorities by itself, also an intermediate one or one without extensions."""
    context = ssl.create_default_context(cadata=authorities)
    context.verify_flags = (context.verify_flags | ssl.VERIFY_X509_PARTIAL_CHAIN) & ~ssl.VERIFY_X509_STRICT
    return context


@contextmanager
def open_memory_file(data: bytes) -> Iterator[str]:
    """Return the path of a file in memory: `ssl` reads certificate chains only from paths."""
    descriptor = os.memfd_create("quorate")
    try:
        os.write(descriptor, data)
        yield f"/proc/self/fd/{descriptor}"
    finally:
        os.close(descriptor)
