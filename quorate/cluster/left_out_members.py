"""Members that a restore has left out, read from operation records, until they rejoin."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from quorate.errors import NoAnswer
from quorate.etcd.members import EtcdStatus
from quorate.etcd.membership import find_member_row
from quorate.inventory.models import Cluster
from quorate.runbook_table import RUNBOOKS

MEMBERSHIP_OPERATIONS = tuple(f"{each.name}-" for each in RUNBOOKS if each.rebuilds_members)  # prefixes of ids


@dataclass(frozen=True, slots=True)
class LeftOutMember:
    """The restore that left a member out, and the cluster id that the member still has; "" if it is unknown."""

    operation: str
    cluster_id: str = ""


@dataclass(frozen=True, slots=True)
class MembershipChange:
    """How one operation changed the membership."""

    operation: str
    members: tuple[str, ...]  # restored or brought in again
    left_out: tuple[str, ...] = ()
    cluster_id: str = ""  # before the operation


def find_left_out_members(changes: Iterable[MembershipChange]) -> dict[str, LeftOutMember]:
    """Apply the changes, the oldest first, and return the members still left out."""
    found: dict[str, LeftOutMember] = {}
    for change in changes:
        found |= {name: LeftOutMember(change.operation, change.cluster_id) for name in change.left_out}
        found = {name: each for name, each in found.items() if name not in change.members}
    return found


def drop_returned_members(
    known: Mapping[str, LeftOutMember], settings: Cluster, heard: Mapping[str, EtcdStatus | NoAnswer]
) -> dict[str, LeftOutMember]:
    """Drop members that the restored cluster lists: a person has added them by hand."""
    staying = (each for name, each in heard.items() if isinstance(each, EtcdStatus) and name not in known)
    rows = tuple(row for each in staying for row in each.members)
    members = {member.name: member for member in settings.members if member.name in known}
    return {
        name: known[name] for name, member in members.items() if find_member_row(rows, name, member.peer_urls) is None
    }
