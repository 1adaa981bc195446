"""Read from a database or a snapshot which cluster and which members it is from."""

import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from quorate.common.errors import Corrupt
from quorate.etcd.database.bbolt import (
    BRANCH_ELEMENT,
    BRANCH_PAGE,
    PAGE_HEADER,
    read_element_table,
    read_leaf_elements,
)
from quorate.etcd.database.last_revision import ReadAt, find_last_revision, read_bucket_page, read_buckets
from quorate.etcd.database.tree_reader import TreeReader
from quorate.etcd.members import ListedMember

# Read the members of a cluster from a stopped member's database, for `quorate init` when no member answers.


@dataclass(frozen=True, slots=True)
class StoredMembers:
    """The members in a database and its last WAL entry. Of two lists the one with the higher index is newer."""

    members: tuple[ListedMember, ...]
    index: int


def read_stored_members(read: ReadAt) -> StoredMembers:
    """Read the members, which etcd stores with every change; raise Corrupt if they cannot be read."""
    if not (members := read_members(read)):
        raise Corrupt("the database lists no member")
    return StoredMembers(members, find_last_revision(read).index)


def read_members(read: ReadAt) -> tuple[ListedMember, ...]:
    buckets, page = read_buckets(read)
    if b"members" not in buckets:
        raise Corrupt("the database has no member list")
    try:
        return tuple(
            _parse_member(value) for value in _read_values(read_bucket_page(buckets[b"members"], page), page)
        )
    except (ValueError, KeyError, TypeError) as error:
        raise Corrupt(f"the member list in the database cannot be read: {error}") from error


def _read_values(at: bytes, page: Callable[[int], bytes]) -> Iterator[bytes]:
    _, flags, count, _ = PAGE_HEADER.unpack_from(at)
    if flags != BRANCH_PAGE:
        yield from (value for _, value in read_leaf_elements(at))
        return
    for _, _, child in BRANCH_ELEMENT.iter_unpack(read_element_table(at, 0, count, len(at))):
        yield from (value for _, value in read_leaf_elements(page(child)))


def _parse_member(text: bytes) -> ListedMember:
    """Parse etcd's JSON: server/etcdserver/api/membership/member.go."""
    found = json.loads(text)
    return ListedMember(
        id=f"{found['id']:x}",
        name=found.get("name", ""),
        peer_urls=tuple(found["peerURLs"]),
        client_urls=tuple(found.get("clientURLs") or ()),
        learner=bool(found.get("isLearner")),
    )


# Read what a snapshot tells about the cluster that it is from.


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
