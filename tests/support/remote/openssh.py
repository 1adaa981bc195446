"""OpenSSH's own sshd with sudo, tcsh and fish, out of Debian's packages: on loopback, with accounts of its own.

It sees this machine's files below a copy of /etc, in a mount namespace that ends with it: nothing is installed, and
no account is made.
"""

import os
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from deploy.lab import apt
from deploy.lab.cache import get_cache, lock_cache
from deploy.lab.process import poll_until
from quorate.inventory.machines import Ssh
from quorate.remote.command import Node
from worker.runtime.temporal_server import find_free_port

PACKAGES = ("openssh-server", "sudo", "tcsh", "fish")
FIRST_UID = 61000
SETTINGS = """
Port {port}
ListenAddress 127.0.0.1
HostKey /etc/ssh/host_key
AuthorizedKeysFile /etc/ssh/authorized_keys
UsePAM no
PidFile none
"""
START = """
mount -t tmpfs tmpfs /run && mkdir /run/sshd
mount -t overlay overlay -o lowerdir="$1/usr:/usr" /usr
mount -t overlay overlay -o lowerdir="$2:$1/etc:/etc" /etc
exec /usr/sbin/sshd -D -e
"""


@dataclass(frozen=True)
class OpenSsh:
    """`etc` is what its /etc has before all others."""

    folder: Path
    port: int
    node: Node

    @property
    def etc(self) -> Path:
        return self.folder / "etc"

    def as_user(self, user: str, **settings: object) -> Node:
        return replace(self.node, ssh=self.node.ssh.model_copy(update={"user": user, **settings}))


def packages() -> Path:
    """Where they are unpacked, with the libraries that this machine lacks."""
    unpacked = get_cache() / "openssh"
    with lock_cache("build-openssh"):
        if not all((unpacked / "usr" / name).is_file() for name in ("sbin/sshd", "bin/fish")):
            apt.update_index()
            work = get_cache() / "work" / "openssh"
            apt.unpack_packages(tuple(dict.fromkeys((*PACKAGES, *apt.not_installed(PACKAGES)))), work)
            shutil.copytree(work / "bin", work / "usr/bin", dirs_exist_ok=True)
            shutil.rmtree(unpacked, ignore_errors=True)
            work.rename(unpacked)
    return unpacked


@contextmanager
def openssh(
    folder: Path,
    *settings: str,
    accounts: Mapping[str, str] | None = None,
    sudoers: str = "",
    rule: str = "ALL ALL=(ALL) NOPASSWD: ALL",
    key_options: str = "",
    authority: Path | None = None,
    principals: str = "",
) -> Iterator[OpenSsh]:
    """A server with these lines of sshd_config before all others, and these accounts, each with its login shell.

    With an authority its host key has a certificate for these principals.
    """
    if os.geteuid():
        pytest.skip("only root can give sshd accounts of its own")
    etc = folder / "etc"
    (etc / "ssh").mkdir(parents=True)
    port = find_free_port()
    for name in ("host_key", "id"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", etc / "ssh" / name], check=True)
    (folder / "id").write_bytes((etc / "ssh/id").read_bytes())
    (folder / "id").chmod(0o600)
    public = (etc / "ssh/id.pub").read_text()
    (etc / "ssh/authorized_keys").write_text(f"{key_options} {public}".lstrip())
    if authority:
        signed = ["ssh-keygen", "-q", "-s", authority, "-I", "host", "-h", "-n", principals, etc / "ssh/host_key.pub"]
        subprocess.run(signed, check=True)
        settings = (*settings, "HostCertificate /etc/ssh/host_key-cert.pub")
    (etc / "ssh/sshd_config").write_text("\n".join([*settings, SETTINGS.format(port=port)]))
    users = {"quorate": "/bin/sh"} if accounts is None else accounts
    write_accounts(etc, users)
    (etc / "sudoers").write_text(f"{sudoers}\n{rule}\n")
    (etc / "sudoers").chmod(0o440)
    pinned = (etc / "ssh/host_key.pub").read_text()
    (folder / "known_hosts").write_text(f"[127.0.0.1]:{port} {pinned}")
    log = (folder / "sshd.log").open("wb")
    unshared = ["unshare", "--mount", "--propagation", "private", "sh", "-ec", START, "sshd", packages(), etc]
    running = subprocess.Popen(unshared, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        assert poll_until(lambda: b"Server listening" in (folder / "sshd.log").read_bytes(), 20), said(folder)
        ssh = Ssh(
            user=next(iter(users)), identity=f"file:{folder}/id", known_hosts=f"{folder}/known_hosts", port=port
        )
        yield OpenSsh(folder, port, Node("a", "127.0.0.1", ssh, str(folder / "claims"), "demo"))
    finally:
        running.terminate()
        running.wait()
        log.close()


def said(folder: Path) -> str:
    return (folder / "sshd.log").read_text()


def write_accounts(etc: Path, shells: Mapping[str, str]) -> None:
    """Beside those of this machine; sshd wants one of its own."""
    lines = [f"{name}:x:{FIRST_UID + n}:65534::/:{shell}" for n, (name, shell) in enumerate(shells.items())]
    sshd = f"sshd:x:{FIRST_UID - 1}:65534::/run/sshd:/usr/sbin/nologin"
    (etc / "passwd").write_text("\n".join([Path("/etc/passwd").read_text().strip(), sshd, *lines, ""]))
    passwords = "".join(f"{name}:*:19000:0:99999:7:::\n" for name in shells)
    (etc / "shadow").write_text(Path("/etc/shadow").read_text() + passwords)
    (etc / "shadow").chmod(0o640)
