"""Newer programs in place of Debian's: uutils and sudo-rs, as Ubuntu 26.04 has them, and containerd 2."""

import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab import apt
from deploy.lab.binaries import CONTAINERD, SUDO_RS, UUTILS, Recipe
from deploy.lab.machine import NodeFile

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.process import Say
    from deploy.lab.spec import LabSpec

OTHER_PACKAGES = {"hostname", "kill", "more", "uptime"}  # uutils has them, and no distribution takes them from there
SHARED_RUN = b"[Service]\nExecStartPre=/bin/mount --make-shared /run\n"  # systemd does that, but not in a container


def list_newer_recipes(spec: LabSpec) -> tuple[Recipe, ...]:
    return (
        *((UUTILS, SUDO_RS) if spec.shape == "uutils" else ()),
        *((CONTAINERD,) if spec.variant == "containerd-2" else ()),
    )


def install_build_needs(spec: LabSpec, say: Say) -> None:
    if spec.shape == "uutils" and not (SUDO_RS.made or Path("/usr/include/security/pam_appl.h").exists()):
        apt.install_packages(("build-essential", "libpam0g-dev"), say)


def list_newer_files(spec: LabSpec) -> Iterator[NodeFile]:
    """List the files that replace Debian's. Each machine has the folders of the recipes under /opt."""
    if spec.shape == "uutils":
        names = set(subprocess.check_output([UUTILS.path("coreutils"), "--list"], text=True).split()) - OTHER_PACKAGES
        yield from (NodeFile(f"/usr/bin/{name}", target="/opt/coreutils/coreutils") for name in sorted(names))
        yield NodeFile("/usr/bin/sudo", SUDO_RS.path("sudo").read_bytes(), 0o4755)
        yield NodeFile("/usr/sbin/visudo", target="/opt/sudo-rs/visudo")
        yield NodeFile("/etc/sudoers.d/quorate", b"quorate ALL=(ALL) NOPASSWD: ALL\n", 0o440)
    if spec.variant == "containerd-2":
        yield from (NodeFile(f"/usr/bin/{name}", target=f"/opt/containerd/{name}") for name, _ in CONTAINERD.programs)
        yield NodeFile("/etc/systemd/system/containerd.service.d/shared-run.conf", SHARED_RUN)
