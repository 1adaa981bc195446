"""Debian's packages: installed on this machine where a program is missing, or unpacked beside it."""

import os
import re
import shutil
import subprocess
from typing import TYPE_CHECKING

from deploy.lab.cache import get_cache
from deploy.lab.errors import LabError
from deploy.lab.process import run_program

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from pathlib import Path

    from deploy.lab.process import Say


def missing_packages(
    packages: Mapping[str, str], find: Callable[[str], str | None] = shutil.which
) -> tuple[str, ...]:
    """Return the packages of the programs that are not there; a package of one that is could be in conflict with it.

    `packages` maps each program to its package.
    """
    return tuple(dict.fromkeys(package for program, package in packages.items() if not find(program)))


def install_packages(packages: tuple[str, ...], say: Say) -> None:
    """Install packages on this machine, and say so."""
    if not shutil.which("apt-get"):
        raise LabError(f"install {', '.join(packages)} with this machine's package manager, then try again")
    if os.geteuid():
        raise LabError(f"{', '.join(packages)} are missing: run `apt-get install {' '.join(packages)}` as root")
    say(f"lab: installing {', '.join(packages)} on this machine with apt-get (about 30 s)")
    quiet = {"DEBIAN_FRONTEND": "noninteractive"}
    apt_log = get_cache() / "logs" / "apt.log"
    run_program(["apt-get", "update"], apt_log, say, env=quiet)
    run_program(["apt-get", "install", "-y", "--no-install-recommends", *packages], apt_log, say, env=quiet)


def unpack_packages(packages: tuple[str, ...], folder: Path) -> None:
    """Download packages and unpack all of them into one folder."""
    downloads = folder.with_name(f"{folder.name}-packages")
    for each in (folder, downloads):
        shutil.rmtree(each, ignore_errors=True)
        each.mkdir(parents=True)
    run_apt(("apt-get", "-qq", "download", *packages), downloads)
    for package in sorted(downloads.glob("*.deb")):
        run_apt(("dpkg-deb", "-x", str(package), str(folder)), downloads)
    shutil.rmtree(downloads)


def update_index() -> None:
    run_apt(("apt-get", "-qq", "update"), get_cache())


def not_installed(packages: tuple[str, ...]) -> tuple[str, ...]:
    """Return these packages and all that they need, as far as this machine has not installed them."""
    said = run_apt(("apt-get", "install", "--simulate", "--no-install-recommends", *packages), get_cache())
    return tuple(re.findall(r"^Inst (\S+)", said, re.MULTILINE))


def run_apt(argv: tuple[str, ...], folder: Path) -> str:
    """Return what a tool of Debian's packages prints."""
    try:
        done = subprocess.run(argv, cwd=folder, capture_output=True, text=True, check=False)
    except FileNotFoundError as error:
        raise LabError(f"this comes from Debian's packages, and there is no {argv[0]} here") from error
    if done.returncode:
        raise LabError(f"`{' '.join(argv)}` exited {done.returncode}: {done.stderr.strip()[-300:]}")
    return done.stdout
