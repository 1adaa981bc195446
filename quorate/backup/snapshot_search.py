"""Search the usual places of a node for snapshots that a distribution or a cron job has saved."""

import posixpath
import re

from quorate.backup.snapshot_file import FileLocation, FoundSnapshot
from quorate.database.snapshot_check import SECTOR_BYTES, TRAILER_BYTES
from quorate.inventory.models import Cluster
from quorate.remote.command import Command

# The shell expands these patterns. Each place is searched with its folders, down to SEARCH_DEPTH.
USUAL_PLACES = (
    "/var/lib/rancher/*/server/db/snapshots",
    "/var/lib/k0s/*backup*",
    "/var/lib/k0s/*snapshot*",
    *("/backup*", "/var/backup*", "/opt/*backup*", "/srv/*backup*", "/data/*backup*", "/var/lib/*backup*"),
    *("/opt/*snapshot*", "/var/lib/etcd*snapshot*", "/etc/kubernetes/*backup*"),
    *("/root/*backup*", "/root/*snapshot*", "/root/etcd*", "/home/*/*backup*", "/home/*/*snapshot*"),
)
SEARCH_DEPTH = 3
SEARCH_S = 3  # a place may be a network file system that hangs
EXAMINED_FILES_MAX = 40

# It prints time, size, the first 20 bytes and path of the newest files. A `member/snap/db` is no snapshot.
SEARCH = (
    f'timeout {SEARCH_S} sh -c \'find -H "$@" {" ".join(USUAL_PLACES)} -maxdepth {SEARCH_DEPTH} -type f '
    r'\( -ipath "*etcd*" -o -ipath "*snap*" -o -name "*.db" -o -name "*.db.*" \) ! -path "*/member/*" '
    r"""! -name "*.part" ! -name "*.tar*" ! -name "*.tgz" ! -name "*[[:cntrl:]]*" -printf "%T@ %s %p\n"' """
    f'search "$@" 2>/dev/null | sort -rn | uniq | head -n {EXAMINED_FILES_MAX} | while read -r time size path; do '
    r"""printf '%s %s %s %s\n' "$time" "$size" "$(od -An -v -tx1 -N20 "$path" | tr -d ' \n')" "$path"; done"""
)
FOUND_LINE = re.compile(r"([0-9]{1,11})(?:\.[0-9]*)? ([0-9]{1,15}) ([0-9a-f]{40}) (/.+)")
BBOLT_START = re.compile(r".{32}edda0ced")
COMPRESSED_START = re.compile(r"1f8b|504b0304|28b52ffd")
SNAPSHOT_NAME = re.compile(r"etcd|snap", re.IGNORECASE)
LOG_NAME = re.compile(r"\.log\b")


def build_snapshot_search(cluster: Cluster) -> Command:
    """Build the search. K3s and RKE2 save their snapshots beside etcd's data, also in a moved `data-dir`."""
    own = (f"{posixpath.dirname(cluster.etcd.data_dir)}/snapshots",) if cluster.has_server_token else ()
    return Command(("sh", "-c", SEARCH, "search", *own))


def parse_found_snapshots(member: str, output: bytes) -> tuple[FoundSnapshot, ...]:
    """Return the files that look like snapshots, the last modified first."""
    lines = filter(None, map(FOUND_LINE.fullmatch, output.decode(errors="replace").splitlines()))
    return tuple(
        FoundSnapshot(FileLocation(path, member), int(size), float(time))
        for time, size, start, path in (line.groups() for line in lines)
        if "\ufffd" not in path and looks_like_snapshot(path, int(size), start)
    )


def looks_like_snapshot(path: str, size_bytes: int, start: str) -> bool:
    """A plain snapshot is a database and a checksum. Of a compressed file only the name tells what it holds."""
    if BBOLT_START.match(start):
        return size_bytes % SECTOR_BYTES == TRAILER_BYTES
    return bool(COMPRESSED_START.match(start) and SNAPSHOT_NAME.search(path) and not LOG_NAME.search(path))
