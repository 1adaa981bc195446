"""Find out whether a store would be lost together with this machine."""

import ipaddress
import os
import re
import socket
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from urllib.parse import urlsplit

from quorate.inventory.stores import Store

MOUNT_TABLE = Path("/proc/self/mounts")
NETWORK_FILE_SYSTEMS = frozenset(
    {"nfs", "nfs4", "cifs", "smb3", "ceph", "lustre", "gpfs", "beegfs", "afs", "glusterfs"}
    | {"sshfs", "ceph-fuse", "s3fs", "gcsfuse"}  # through FUSE
)
# Behind these may be a disk of this machine or a server: a directory of the host, or a mount that is not made yet.
OPAQUE_FILE_SYSTEMS = frozenset({"", "fuse", "9p", "virtiofs", "vboxsf", "autofs"})
_SERVER = re.compile(r"(?://)?(?:[^@/]*@)?(\[[^]]+\]|[^:/]+)[:/]")  # of `host:/path`, `//host/share`, `user@host:`


@dataclass(frozen=True, slots=True)
class StoreLocation:
    """`is_remote` is None if it is unknown. `description` completes the sentence "The store is …"."""

    is_remote: bool | None
    description: str


def locate_store(store: Store) -> StoreLocation:
    if store.s3:
        return locate_endpoint(store.s3.endpoint or "")
    if store.azure:
        return locate_endpoint(store.azure.account_url, server="an Azure emulator", bucket="an Azure container")
    try:
        mounts = MOUNT_TABLE.read_text(errors="replace")
    except OSError:
        mounts = ""
    return locate_directory(os.path.realpath(store.directory or "/"), mounts)


def locate_endpoint(endpoint: str, *, server: str = "an S3 server", bucket: str = "an S3 bucket") -> StoreLocation:
    host = urlsplit(endpoint).hostname or ""
    if is_own_host(host):
        return StoreLocation(is_remote=False, description=f"{server} on this machine ({host})")
    return StoreLocation(is_remote=True, description=f"{bucket} at {host or 'AWS'}")


def locate_directory(directory: str, mounts: str) -> StoreLocation:
    """Judge a directory by its file system. `mounts` has the format of /proc/self/mounts."""
    source, kind = find_mount(directory, mounts)
    if kind.removeprefix("fuse.") in NETWORK_FILE_SYSTEMS:
        if (server := _SERVER.match(source)) and is_own_host(server[1].strip("[]")):
            return StoreLocation(is_remote=False, description=f"a directory that this machine serves ({kind})")
        return StoreLocation(is_remote=True, description=f"a directory on a network file system ({kind})")
    if kind.partition(".")[0] in OPAQUE_FILE_SYSTEMS:
        return StoreLocation(None, f"a directory whose location is unknown ({kind or 'no mount was found'})")
    return StoreLocation(is_remote=False, description="a directory on a disk of this machine")


def find_mount(directory: str, mounts: str) -> tuple[str, str]:
    """Return source and type of the mount that has the directory. A later mount hides an earlier one."""
    mount, depth = ("", ""), 0
    for source, escaped, kind, *_ in (row for row in map(str.split, mounts.splitlines()) if len(row) > 2):
        point = PurePosixPath(re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), escaped))
        if PurePosixPath(directory).is_relative_to(point) and len(point.parts) >= depth:
            mount, depth = (source, kind), len(point.parts)
    return mount


def is_own_host(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        name = host.lower().rstrip(".")
        return name in {"localhost", socket.gethostname().lower()} or name.endswith(".localhost")
    return address.is_loopback or address.is_unspecified
