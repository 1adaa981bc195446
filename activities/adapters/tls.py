"""Prepare Python's `ssl`: the trust of `etcdctl` and `kubectl`, and keys that are never on a disk."""

import os
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryFile

from activities.path_checks import is_regular_file


def build_tls_context(authorities: str | Path | None = None, *, is_server: bool = False) -> ssl.SSLContext:
    """Build any TLS context of Quorate. Without `authorities`, a client trusts those of the system.

    As in Go, each authority counts by itself, also an intermediate one or one without extensions. Python's own
    rules differ between its versions.
    """
    purpose = ssl.Purpose.CLIENT_AUTH if is_server else ssl.Purpose.SERVER_AUTH
    file, text = (authorities, None) if isinstance(authorities, Path) else (None, authorities)
    context = ssl.create_default_context(purpose, cafile=file, cadata=text)
    context.verify_flags = (context.verify_flags | ssl.VERIFY_X509_PARTIAL_CHAIN) & ~ssl.VERIFY_X509_STRICT
    return context


class WithOwnContext:
    """Gives a connection of urllib3 our context, with the authorities that its library has chosen."""

    ca_certs: str | None

    def connect(self) -> None:
        if self.ca_certs and is_regular_file(Path(self.ca_certs)):
            self.ssl_context, self.ca_certs = build_tls_context(Path(self.ca_certs)), None
        super().connect()  # type: ignore[misc]


@contextmanager
def open_memory_file(data: bytes) -> Iterator[str]:
    """Return the path of a file in memory that has no name: `ssl` reads certificate chains only from paths."""
    # A Python that was built for an old glibc, as that of conda-forge is, lacks `memfd_create`.
    has_memfd = hasattr(os, "memfd_create")
    with os.fdopen(os.memfd_create("quorate"), "wb") if has_memfd else TemporaryFile(dir="/dev/shm") as file:
        file.write(data)
        file.flush()
        yield f"/proc/self/fd/{file.fileno()}"
