"""Read what a snapshot tells about the cluster that it is from."""

import re
from dataclasses import dataclass

from quorate.database.last_revision import ReadAt
from quorate.database.tree_reader import TreeReader
from quorate.etcd.members import ListedMember
from quorate.etcd.members_in_database import read_members


@dataclass(frozen=True, slots=True)
class SnapshotOrigin:
    """The members, the minor version of the cluster, and whether clients had to log in. What is missing is empty."""

    members: tuple[ListedMember, ...]
    version: str
    auth: bool


def read_snapshot_origin(read: ReadAt) -> SnapshotOrigin:
    """Read the small buckets; Corrupt if one is damaged. Source in etcd: server/storage/schema/bucket.go."""
    tree = TreeReader(read)
    buckets = tree.read_buckets()
    cluster, auth = (tree.read_elements(buckets[name]) if name in buckets else {} for name in (b"cluster", b"auth"))
    version = re.match(rb"3\.[0-9]{1,3}(?=\.)", cluster.get(b"clusterVersion", b""))
    return SnapshotOrigin(
        members=read_members(read) if b"members" in buckets else (),
        version=version[0].decode() if version else "",
        auth=auth.get(b"authEnabled") == b"\1",
    )
