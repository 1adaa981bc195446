"""Status and identity of members, including ids that can be computed before etcd runs."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from hashlib import sha1

from quorate.common.digest_fields import Added, NotApproved
from quorate.common.errors import Denied, NoAnswer
from quorate.inventory.distributions import locate_files
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.remote.command import Node, build_node

# Members may hold different data after a crash under load (fixed in 3.5.3): etcd's CHANGELOG-3.5.md.
CORRUPTING_VERSIONS = ("3.5.0", "3.5.1", "3.5.2")


@dataclass(frozen=True, slots=True)
class ListedMember:
    """A row of MemberList; ids are hexadecimal, as etcd prints them."""

    id: str
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    learner: bool = False
    own_name: str = ""  # the name in etcd, if `name` is another one from the inventory


@dataclass(frozen=True, slots=True)
class EtcdStatus:
    """Status of one member, its alarms and its own (not linearizable) member list."""

    cluster_id: str
    member_id: str
    version: str
    revision: int
    raft_term: int
    raft_index: int
    raft_applied: int
    leader: str  # "" = it knows no leader
    db_bytes: int
    db_in_use_bytes: int
    learner: bool = False
    quota_bytes: int = 0  # 0 = unknown (before 3.6)
    errors: tuple[str, ...] = ()
    alarms: tuple[tuple[str, str], ...] = ()  # (member id, NOSPACE | CORRUPT)
    members: tuple[ListedMember, ...] = ()
    storage_version: str = ""  # of its files; reported from 3.6 on
    downgrade_target: str = ""  # the version at which an enabled downgrade holds the cluster; from 3.6 on
    shares_address: bool = False  # it has answered at an address of all members

    @property
    def leads(self) -> bool:
        return self.leader == self.member_id


MemberStatuses = Mapping[str, EtcdStatus | NoAnswer]


@dataclass(frozen=True, slots=True)
class KeyValue:
    """The value of a key and the revision of its last write."""

    value: bytes
    revision: int


@dataclass(frozen=True, slots=True)
class HashKV:
    """The hash of all keys at `revision`; comparable only at the same compact revision."""

    hash: int
    revision: int
    compact_revision: int

    def describe(self) -> str:
        """Describe the hash for a person. etcd reports the compact revision -1 before the first compaction."""
        compacted = (
            f"compacted at revision {self.compact_revision}" if self.compact_revision > 0 else "never compacted"
        )
        return f"hash {self.hash} ({compacted})"


@dataclass(frozen=True, slots=True)
class MetricsEndpoint:
    """A URL of etcd's metrics that only the member's own node reaches."""

    node: Node
    url: str


@dataclass(frozen=True, slots=True)
class EtcdTarget:
    """How to reach one member; secrets are references only."""

    name: str
    url: str
    ca: str = ""
    cert: str = ""
    key: str = ""
    dial: str = ""  # host:port to connect to instead of the URL's, which is still the name in the certificate
    through: NotApproved[Node | None] = None  # node through which to connect
    user: Added[str] = ""  # if authentication is enabled and the certificate's name is not the user
    password: Added[str] = ""
    # (peer URL, name), if a distribution names the members itself.
    member_names: NotApproved[tuple[tuple[str, str], ...]] = ()
    metrics: NotApproved[MetricsEndpoint | None] = None  # if `url` serves none
    # The peer URLs of the member that has to answer at `url`. Empty if any member may; None for a cluster with SSH.
    expected_peer_urls: NotApproved[tuple[str, ...] | None] = None


def build_etcd_target(settings: Cluster, member: Member) -> EtcdTarget:
    """Build the target of a member from the inventory: its first client URL."""
    tls = settings.etcd.tls
    ca, cert, key = (tls.ca, tls.cert, tls.key) if tls else ("", "", "")
    through = build_node("", settings, member) if settings.is_forwarded else None
    user, password = (settings.etcd.auth.user, settings.etcd.auth.password) if settings.etcd.auth else ("", "")
    metrics_url = locate_files(settings.distribution, settings.etcd.data_dir).metrics_url
    return EtcdTarget(
        member.name,
        member.client_urls[0],
        ca,
        cert,
        key,
        through=through,
        user=user,
        password=password,
        member_names=list_member_names(settings),
        metrics=MetricsEndpoint(build_node("", settings, member), metrics_url) if metrics_url else None,
        expected_peer_urls=None if settings.has_nodes else member.peer_urls,
    )


def identify_member(status: EtcdStatus, target: EtcdTarget) -> EtcdStatus:
    """Look up the member id of an answer in its member list. Denied if that is not the member that was asked."""
    if not (expected := target.expected_peer_urls):
        return status if expected is None else replace(status, shares_address=True)
    row = next((each for each in status.members if each.id == status.member_id), None)
    if row and row.name != target.name and set(row.peer_urls).isdisjoint(expected):
        raise Denied(f"{target.url} answers as the member {row.name} ({row.id}), and not as {target.name}")
    return status


def list_member_names(settings: Cluster) -> tuple[tuple[str, str], ...]:
    """List the inventory's name of each peer URL, if a distribution chooses the names in etcd."""
    members = settings.members if settings.distribution else ()
    return tuple((url, member.name) for member in members for url in member.peer_urls)


def rename_members(rows: Iterable[ListedMember], names: Iterable[tuple[str, str]]) -> tuple[ListedMember, ...]:
    """Give each member the name of its peer URL. One that never started keeps its empty name.

    K3s and RKE2 give a member a new name whenever it joins, so only its peer URL says which one it is.
    """
    names_by_url = dict(names)

    def rename(row: ListedMember) -> ListedMember:
        name = next((names_by_url[url] for url in row.peer_urls if url in names_by_url), row.name)
        return replace(row, name=name, own_name=row.own_name or row.name) if row.name not in {"", name} else row

    return tuple(map(rename, rows))


def compute_member_id(peer_urls: Iterable[str], token: str) -> str:
    """Compute the id that a restore gives to a member: computeMemberID in etcd's membership/member.go."""
    digest = sha1("".join(sorted(peer_urls)).encode() + token.encode(), usedforsecurity=False).digest()
    return f"{int.from_bytes(digest[:8], 'big'):x}"


def compute_cluster_id(member_ids: Iterable[str]) -> str:
    """Compute the id of a cluster of these members: genID in etcd's membership/cluster.go."""
    ids = sorted(int(each, 16) for each in member_ids)
    digest = sha1(b"".join(each.to_bytes(8, "big") for each in ids), usedforsecurity=False).digest()
    return f"{int.from_bytes(digest[:8], 'big'):x}"


def parse_version(version: str) -> tuple[int, int, int]:
    parts = [int(part) for part in version.partition("-")[0].split(".")[:3]]
    major, minor, patch = (*parts, 0, 0, 0)[:3]
    return major, minor, patch


def parse_vendor_version(version: str) -> tuple[int, int, int]:
    """Parse a version to which a vendor has added words; a part without digits is 0."""
    digits = ["".join(filter(str.isdigit, part)) or "0" for part in version.partition("-")[0].split(".")[:3]]
    return parse_version(".".join(digits))


def get_minor_version(version: str) -> str:
    """Return `3.6` for `3.6.4`."""
    return ".".join(version.split(".")[:2])


def compute_quorum(voters: int) -> int:
    return voters // 2 + 1
