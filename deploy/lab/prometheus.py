"""Prometheus and promtool, from Debian's package: unpacked into the cache, not installed."""

import shutil
from typing import TYPE_CHECKING

from deploy.lab import apt
from deploy.lab.cache import get_cache, lock_cache

if TYPE_CHECKING:
    from pathlib import Path

    from deploy.lab.process import Say

PACKAGE = "prometheus"
PROGRAMS = ("prometheus", "promtool")


def get_folder() -> Path:
    return get_cache() / PACKAGE


def is_unpacked() -> bool:
    return all((get_folder() / program).is_file() for program in PROGRAMS)


def make_prometheus(say: Say) -> Path:
    """The folder of both, fetched unless the cache has them; LabError says what is missing."""
    with lock_cache(f"build-{PACKAGE}"):
        if not is_unpacked():
            say("lab: unpacking Debian's package prometheus (usually 10 s)")
            unpack_programs()
    return get_folder()


def unpack_programs() -> None:
    unpacked = get_cache() / "work" / PACKAGE
    apt.update_index()
    apt.unpack_packages((PACKAGE,), unpacked)
    get_folder().mkdir(parents=True, exist_ok=True)
    for program in PROGRAMS:
        (unpacked / "usr" / "bin" / program).replace(get_folder() / program)
    shutil.rmtree(unpacked)
