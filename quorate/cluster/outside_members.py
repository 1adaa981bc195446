"""Members that a restore does not stop: those that the inventory lacks, and those that it has left out."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from urllib.parse import urlsplit

from quorate.backup.catalogue import UNKNOWN_CLUSTER_ID, Manifest
from quorate.common.errors import NoAnswer
from quorate.etcd.members import EtcdStatus, ListedMember, compute_quorum
from quorate.etcd.membership import find_member_row
from quorate.inventory.machines import Member, bracket_ipv6
from quorate.inventory.models import Cluster
from quorate.inventory.same_cluster import is_loopback
from quorate.runbooks.table import RUNBOOKS

# Members that some list names and the inventory lacks. A restore does not stop them, so they must not run.
# The inventory may be older than the cluster, and so may each other list. Therefore every list counts: those of the
# source, of the newest backup, of the members that answer, and of the databases on the nodes.

PLAIN_HOST = re.compile(r"[\w.:-]+", re.ASCII)  # a list may come from any file


@dataclass(frozen=True, slots=True)
class MemberList:
    """The members as one piece of evidence names them."""

    where: str  # completes "named by …"
    members: tuple[ListedMember, ...]
    revision: int = 0
    cluster_id: str = UNKNOWN_CLUSTER_ID


@dataclass(frozen=True, slots=True)
class OutsideMember:
    """A member outside the inventory, and what has answered at its address."""

    row: ListedMember
    where: str
    status: EtcdStatus | NoAnswer
    dials: frozenset[str]  # the results of the nodes at its peer ports

    @property
    def is_listening(self) -> bool:
        return isinstance(self.status, EtcdStatus) or "open" in self.dials

    @property
    def is_silent(self) -> bool:
        """Whether nothing tells if it runs. A closed port tells that it does not."""
        return not self.is_listening and "refused" not in self.dials

    def describe(self) -> str:
        return f"{self.row.name or self.row.id} at {', '.join(list_peer_ports(self.row))}, named by {self.where},"


@dataclass(frozen=True, slots=True)
class OutsideSurvey:
    """All lists, the more reliable ones first, and the members in them that the inventory lacks."""

    lists: tuple[MemberList, ...] = ()
    members: tuple[OutsideMember, ...] = ()

    def list_silent_ports(self) -> tuple[str, ...]:
        """List the ports at which nothing listened. The nodes try them again right before etcd starts."""
        return tuple(port for each in self.members if not each.is_listening for port in list_peer_ports(each.row))

    def list_running(self, inventory: Sequence[Member]) -> tuple[OutsideMember, ...]:
        """List those that run in this cluster, or in one that was restored from it and so has other ids."""
        rows = [row for each in self.lists for row in each.members]
        ids, places = {row.id for row in rows}, {(row.name, port) for row in rows for port in list_peer_ports(row)}

        def is_related(status: EtcdStatus) -> bool:
            return any(each.cluster_id == status.cluster_id for each in self.lists) or any(
                row.id in ids
                or find_entry(row, inventory)
                or any((row.name, port) in places for port in list_peer_ports(row))
                for row in status.members
            )

        return tuple(each for each in self.members if isinstance(each.status, EtcdStatus) and is_related(each.status))


def build_backup_list(backup: Manifest) -> MemberList:
    """Build the list of a backup. Only the recorded flags have the client URLs."""
    urls = {name: flags.get("advertise-client-urls", "").split(",") for name, flags in backup.flags.items()}
    rows = tuple(
        ListedMember(each.id, each.name, each.peer_urls, tuple(urls.get(each.name, ())), each.learner)
        for each in backup.members
    )
    return MemberList(backup.id, rows, backup.revision, backup.cluster_id)


def split_urls(urls: Iterable[str]) -> Iterator[tuple[str, str, int]]:
    """Yield scheme, host and port of each URL that is valid."""
    for url in urls:
        with suppress(ValueError):
            parts = urlsplit(url)
            if parts.scheme in {"http", "https"} and parts.port and PLAIN_HOST.fullmatch(parts.hostname or ""):
                yield parts.scheme, parts.hostname or "", parts.port


def list_peer_ports(member: ListedMember | Member) -> tuple[str, ...]:
    """List `host:port` of a member's peer URLs. A loopback address names no other machine."""
    return tuple(f"{host}:{port}" for _, host, port in split_urls(member.peer_urls) if not is_loopback(host))


def find_entry(row: ListedMember, inventory: Sequence[Member]) -> Member | None:
    """Find the member of the inventory that has this address. A name alone may have moved to another machine."""
    addresses = {(host, port) for _, host, port in split_urls(row.peer_urls)}
    for member in inventory:
        if addresses & {(host, port) for _, _, port in split_urls(member.peer_urls) for host in member.hosts}:
            return member
    return None


def select_outside_rows(lists: Iterable[MemberList], inventory: Sequence[Member]) -> dict[ListedMember, str]:
    """Return one row for each address outside the inventory, with the first list that names it."""
    found: dict[tuple[str, ...], tuple[ListedMember, str]] = {}
    for each in lists:
        for row in each.members:
            if (ports := list_peer_ports(row)) and not find_entry(row, inventory):
                found.setdefault(ports, (row, each.where))
    return dict(found.values())


def choose_client_url(row: ListedMember, like: Member) -> str:
    """Choose where to ask a member: its own client URL, or else its peer host with the port of another member."""
    peer_host = list_peer_ports(row)[0].rpartition(":")[0]
    own = list(split_urls(row.client_urls))
    remote = (each for each in own if not is_loopback(each[1]))
    local = ((scheme, peer_host, port) for scheme, _, port in (*own, *split_urls(like.client_urls)))
    scheme, host, port = next(remote, None) or next(local)
    return f"{scheme}://{bracket_ipv6(host)}:{port}"


def describe_running_members(survey: OutsideSurvey, inventory: Sequence[Member]) -> str:
    found = "; ".join(
        f"{each.describe()} {'serves' if status.leader else 'runs without a leader'} at revision {status.revision}"
        for each in survey.list_running(inventory)
        if isinstance(status := each.status, EtcdStatus)
    )
    return found and (
        f"{found}. The inventory lacks these members, so a restore would start a second cluster beside them: "
        "add them to the inventory, and inspect the cluster again"
    )


def describe_unchecked_members(survey: OutsideSurvey, inventory: Sequence[Member], hidden: Collection[str]) -> str:
    """Describe members that may serve unseen. `hidden` has the members of the inventory that may do so too.

    Silence counts only if a majority of the newest list is silent. Older lists name machines that are long gone.
    """
    found = [
        f"{each.describe()} accepts connections, but its etcd cannot be read ({each.status.reason})"
        for each in survey.members
        if each.is_listening and isinstance(each.status, NoAnswer)
    ]
    newest = max(survey.lists, key=lambda each: each.revision, default=MemberList("", ()))
    voters = [row for row in newest.members if not row.learner]
    ports = {list_peer_ports(row) for row in voters}
    silent = [each for each in survey.members if each.is_silent and list_peer_ports(each.row) in ports]
    hidden_count = sum(entry.name in hidden for row in voters if (entry := find_entry(row, inventory)))
    if silent and len(silent) + hidden_count >= compute_quorum(len(voters)):
        found += (f"{each.describe()} does not answer" for each in silent)
        found.append(f"so a majority of the {len(voters)} voters may still serve")
    return "; ".join(found)


def describe_opened_ports(node: str, dials: Mapping[str, str]) -> str:
    """Describe the ports that were silent at the plan and are open now; "" if there is none."""
    opened = ", ".join(sorted(port for port, how in dials.items() if how == "open"))
    return opened and (
        f"will not start a second cluster: since the plan was made, a member at {opened} has begun to accept "
        f"connections from {node}, and the restore does not stop it"
    )


# Members that a restore has left out, read from operation records, until they rejoin.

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
