"""A snapshot file that another program has saved: where it lies, and what it tells about itself."""

import re
from dataclasses import dataclass

from quorate.digest_fields import NotApproved
from quorate.etcd.members import ListedMember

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
