"""A snapshot file that another program has saved: where it lies, and what it tells about itself."""

import posixpath
import re
from dataclasses import dataclass

from quorate.common.digest_fields import NotApproved
from quorate.etcd.database.snapshot_check import SECTOR_BYTES, TRAILER_BYTES
from quorate.etcd.members import ListedMember
from quorate.inventory.models import Cluster
from quorate.remote.command import Command

LOCATION = re.compile(r"(?:([^/:]+):)?(/.*)", re.DOTALL)


@dataclass(frozen=True, slots=True)
class FileLocation:
    """An absolute path on the node of a member, or on this machine if `member` is empty."""

    path: str
    member: str = ""

    def __str__(self) -> str:
        return f"{self.member}:{self.path}" if self.member else self.path


def parse_file_location(text: str) -> FileLocation | None:
    """Parse `/PATH` or `MEMBER:/PATH`; None for all else, such as the id of a backup."""
    found = LOCATION.fullmatch(text)
    return FileLocation(found[2], found[1] or "") if found else None


@dataclass(frozen=True, slots=True)
class SnapshotFile:
    """A file that was read and found whole. Sizes and checksums are those of the decompressed snapshot.

    An etcd database records neither its cluster id nor its time.
    """

    location: FileLocation
    size_bytes: int
    sha256: str
    db_sha256: str
    revision: int
    version: str  # of the cluster, such as 3.5; "" if the file has none
    members: tuple[ListedMember, ...]
    auth: bool  # clients had to log in
    modified_at: NotApproved[float] = 0.0  # only a guess of its time, because a copy has the time of the copying


@dataclass(frozen=True, slots=True)
class FoundSnapshot:
    """A file on a node that begins like a snapshot. It is checked when a restore is planned."""

    location: FileLocation
    size_bytes: int
    modified_at: float


# Search the usual places of a node for snapshots that a distribution or a cron job has saved.

# The shell expands these patterns. Each place is searched with its folders, down to SEARCH_DEPTH.
USUAL_PLACES = (
    "/var/lib/rancher/*/server/db/snapshots",
    "/var/lib/k0s/*backup*",
    "/var/lib/k0s/*snapshot*",
    *("/backup*", "/var/backup*", "/opt/*backup*", "/srv/*backup*", "/data/*backup*", "/var/lib/*backup*"),
    *("/opt/*snapshot*", "/var/lib/etcd*snapshot*", "/etc/kubernetes/*backup*"),
    *("/root/*backup*", "/root/*snapshot*", "/root/etcd*", "/home/*/*backup*", "/home/*/*snapshot*"),
)
RANCHER_CONFIGS = ("/etc/rancher/*/config.yaml", "/etc/rancher/*/config.yaml.d/*.yaml")
SEARCH_DEPTH = 3
SEARCH_S = 3  # a place may be a network file system that hangs
EXAMINED_FILES_MAX = 40
FIRST_USER_ID = 1000  # lower ids belong to root and to services
CLOCK_ERROR_S = 3600

# Each place has its own `find`, so that one that hangs hides no other. A file of another person's account is left
# out, and so is one that everybody can change: whoever can write it would choose what Quorate advises.
LIST_FILES = rf"""
own=$(sed -n 's/^etcd-snapshot-dir: *//p' {" ".join(RANCHER_CONFIGS)} | tr -d \"\')
for place in "$@" $own {" ".join(USUAL_PLACES)}; do
  case $place in /*) ;; *) continue ;; esac
  find -H "$place" -maxdepth {SEARCH_DEPTH} -type f \
    \( -uid -{FIRST_USER_ID} -o -uid "${{SUDO_UID:-$(id -u)}}" \) ! -perm -o+w \
    \( -ipath '*etcd*' -o -ipath '*snap*' -o -name '*.db' -o -name '*.db.*' \) \
    ! -path '*/member/*' ! -path '*[[:cntrl:]]*' ! -name '*.part' ! -name '*.tar*' ! -name '*.log*' \
    -printf '%T@ %s %p\n' &
done
wait
"""
# It prints time, size, the first 20 bytes and path of the newest files. A time in the future would always win.
SEARCH = rf"""
timeout {SEARCH_S} sh -c "$0" search "$@" 2>/dev/null |
  awk -v now="$(date +%s)" \
    '$1 < now + {CLOCK_ERROR_S} && ($2 % {SECTOR_BYTES} == {TRAILER_BYTES} || /[.](gz|zip|zst|zstd)$/)' |
  sort -rn | uniq | head -n {EXAMINED_FILES_MAX} | while read -r time size path; do
    printf '%s %s %s %s\n' "$time" "$size" "$(od -An -v -tx1 -N20 "$path" | tr -d ' \n')" "$path"
  done
"""
FOUND_LINE = re.compile(r"([0-9]{1,11})(?:\.[0-9]*)? ([0-9]{1,15}) ([0-9a-f]{40}) (/.+)")
BBOLT_START = re.compile(r".{32}edda0ced")
COMPRESSED_START = re.compile(r"1f8b|504b0304|28b52ffd")
SNAPSHOT_NAME = re.compile(r"etcd|snap", re.IGNORECASE)


def build_snapshot_search(cluster: Cluster) -> Command:
    """Build the search. K3s and RKE2 save their snapshots beside etcd's data, also in a moved `data-dir`."""
    own = (f"{posixpath.dirname(cluster.etcd.data_dir)}/snapshots",) if cluster.has_server_token else ()
    return Command(("sh", "-c", SEARCH, LIST_FILES, *own))


def parse_found_snapshots(member: str, output: bytes) -> tuple[FoundSnapshot, ...]:
    """Return the files that look like snapshots, the last modified first."""
    lines = filter(None, map(FOUND_LINE.fullmatch, output.decode(errors="replace").split("\n")))
    return tuple(
        FoundSnapshot(FileLocation(path, member), int(size), float(time))
        for time, size, start, path in (line.groups() for line in lines)
        if "\ufffd" not in path and looks_like_snapshot(path, int(size), start)
    )


def looks_like_snapshot(path: str, size_bytes: int, start: str) -> bool:
    """A plain snapshot is a database and a checksum. Of a compressed file only the name tells what it holds."""
    if BBOLT_START.match(start):
        return size_bytes % SECTOR_BYTES == TRAILER_BYTES
    return bool(COMPRESSED_START.match(start) and SNAPSHOT_NAME.search(path))
