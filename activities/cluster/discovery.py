"""Discover a cluster that has no inventory: the first node leads to the others."""

from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, field, replace
from typing import cast
from urllib.parse import urlsplit

from activities.cluster.outage_survey import build_database_reader
from activities.cluster.queries import (
    PARALLEL,
    Tunnels,
    ask_all,
    read_node_text,
    read_secret,
    try_asking,
    tunnel_or_connect,
)
from activities.engine.audited import AuditedHosts
from quorate.cluster.discovery import installation
from quorate.cluster.discovery.addressed_cluster import AddressedCluster, assign_urls, list_advertised_urls
from quorate.cluster.discovery.node_survey import (
    CLIENT_PORT,
    FIRST_PROBE,
    LOCAL_ETCD_URL,
    PEER_PORT,
    ClientCredential,
    VisitedNode,
    build_second_probe,
    find_distribution,
    find_installation,
    is_etcd_running,
    list_client_credentials,
    list_client_urls,
    list_servers_as_members,
    list_unvisited_members,
    may_lack_members,
)
from quorate.common.errors import BadInput, LoginRefused, NoAnswer, QuorateError, TlsRefused, Unreachable
from quorate.etcd.members import EtcdStatus, EtcdTarget, ListedMember
from quorate.etcd.members_in_database import StoredMembers, read_stored_members
from quorate.inventory.fields import split_url
from quorate.inventory.machines import LOOPBACK_HOSTS
from quorate.node.distributions.server_state import read_server_state
from quorate.node.facts.processes import ETCD_PROGRAM
from quorate.ports import EtcdClients, RemoteNodes, SecretResolver
from quorate.remote.command import Command, Node, Ticket, format_root_ssh

# Called before the login to these hosts, each with the member that is expected there; raises if one is not trusted.
TrustHosts = Callable[[Mapping[str, str]], None]
# Called with the members that are known so far; returns the hosts of further ones, or None if nobody can be asked.
AskForHosts = Callable[[tuple[str, ...]], tuple[str, ...] | None]
CertificateFiles = tuple[str, str, str]  # references to a CA, a certificate and its key
NODE_PREFIX = "node:"


@dataclass(frozen=True, slots=True)
class NodeFileSecrets:
    """References to files on nodes, `node:HOST:/path`.

    They are read when needed, recorded, and kept only in memory.
    """

    hosts: AuditedHosts
    ticket: Ticket
    node: Callable[[str], Node]
    own: SecretResolver
    held: dict[str, bytes] = field(default_factory=dict)

    def resolve(self, reference: str) -> bytes:
        if not reference.startswith(NODE_PREFIX):
            return self.own.resolve(reference)
        if reference not in self.held:
            host, _, path = reference.removeprefix(NODE_PREFIX).partition(":/")
            command = Command(("cat", "--", f"/{path}"), is_secret=True)
            self.held[reference] = self.hosts.read_output(self.node(host), command, self.ticket)
        return self.held[reference]


def format_node_reference(host: str, path: str) -> str:
    return f"{NODE_PREFIX}{host}:{path}"


def name_members(met: VisitedNode, rows: tuple[ListedMember, ...]) -> tuple[ListedMember, ...]:
    """Give the members the names that the inventory will have."""
    found = find_installation(met)
    return found.remove_random_endings(rows) if found else rows


@dataclass(frozen=True, slots=True)
class ClusterDiscovery:
    """Discovers a cluster. `own` is the operator's client certificate; without one those on the nodes are tried."""

    hosts: RemoteNodes
    etcds: EtcdClients
    tunnels: Tunnels
    node: Callable[[str], Node]
    own: CertificateFiles | None = None
    require_log_consent: Callable[[str], None] = lambda _host: None  # before keys pass through the log of sudo
    add_login: Callable[[EtcdTarget], EtcdTarget] = lambda target: target

    def walk(
        self,
        first: str,
        elsewhere: Mapping[str, str],
        trust: TrustHosts,
        chosen: str = "",
        ask_for_hosts: AskForHosts = lambda _: None,
    ) -> tuple[VisitedNode, ...]:
        """Visit every node that a visited one knows.

        The first has to answer; the silence of others is part of the result.

        `chosen` is the unit or manifest of this cluster's etcd, if nodes run several.
        """
        trust({first: ""})
        met = self._visit_known((self._visit_node(first, "", None, chosen),), elsewhere, trust, chosen)
        if not may_lack_members(met):
            return met
        hosts = () if elsewhere else ask_for_hosts(tuple(each.name for each in met))
        if hosts is None:
            return met
        if new_hosts := dict.fromkeys((host for host in hosts if host not in {each.host for each in met}), ""):
            trust(new_hosts)
            named = (self._visit_node(host, "", None, chosen) for host in new_hosts)
            met += tuple(replace(each, expected=each.name) for each in named)
        return list_servers_as_members(self._visit_known(met, elsewhere, trust, chosen))

    def _visit_known(
        self, met: tuple[VisitedNode, ...], elsewhere: Mapping[str, str], trust: TrustHosts, chosen: str
    ) -> tuple[VisitedNode, ...]:
        while waiting := list_unvisited_members(met, elsewhere):
            trust({host: member for member, host in waiting.items()})
            opened = next((each.credential for each in met if each.credential), None)
            with ThreadPoolExecutor(PARALLEL) as pool:
                asked = [pool.submit(self._met, host, member, opened, chosen) for member, host in waiting.items()]
            met += tuple(each.result() for each in asked)
        return met

    def _met(self, host: str, expected: str, opened: ClientCredential | None, chosen: str) -> VisitedNode:
        found = try_asking(self._visit_node, host, expected, opened, chosen)
        return VisitedNode(host, found, expected=expected) if isinstance(found, NoAnswer) else found

    def _visit_node(self, host: str, expected: str, opened: ClientCredential | None, chosen: str) -> VisitedNode:
        node = self.node(host)
        seen = self.hosts.survey(node, FIRST_PROBE)
        if seen.is_sudo_logged and (not self.own or installation.may_have_distribution(seen)):
            self.require_log_consent(host)
            node = self.node(host)
        met = VisitedNode(host, seen, expected=expected, chosen=chosen, shell=format_root_ssh(node))
        if installation.may_have_distribution(seen):
            met = replace(met, installed=self._read_installation(node, chosen))
        met = replace(met, seen=self.hosts.survey(node, build_second_probe(met)))
        met = self._ask_member(node, met, opened)
        return met if isinstance(met.etcd, EtcdStatus) else self._add_recorded_members(node, met)

    def _read_installation(self, node: Node, chosen: str) -> installation.Installation | None:
        """Read the unit of a distribution's server, and its settings; None if the node has no such unit."""

        def read(command: Command) -> bytes:
            return read_secret(self.hosts, node, command)

        units = self.hosts.survey(node, installation.UNITS_PROBE)
        for usual, unit in installation.list_server_units(units, chosen):
            if not installation.build_installation(usual).files.token:
                return installation.read_k0s_installation(usual, unit, read)
            server = read_server_state(read, unit.unit, usual.id)
            return installation.read_server_installation(usual, unit.unit, server)
        return None

    def _add_recorded_members(self, node: Node, met: VisitedNode) -> VisitedNode:
        """Add the member list of the node's database, else that of the newest snapshot of its distribution."""
        unit, own = met.unit(ETCD_PROGRAM), find_installation(met)
        data_dir = own.distribution.data_dir if own else unit.data_dir if unit else ""
        if data_dir and (recorded := self._read_members(node, met, f"{data_dir}/member/snap/db")):
            return replace(met, recorded=recorded)
        if not (own and own.is_etcd_member):
            return met
        query = installation.build_newest_snapshot_query(own.snapshot_dir)
        name = read_node_text(self.hosts, node, query).strip()
        if name and (recorded := self._read_members(node, met, f"{own.snapshot_dir}/{name}")):
            return replace(
                met, recorded=replace(recorded, index=0), recorded_in="a snapshot"
            )  # any database is newer
        return met

    def _read_members(self, node: Node, met: VisitedNode, db: str) -> StoredMembers | None:
        found = try_asking(read_stored_members, build_database_reader(self.hosts, node, db))
        return None if isinstance(found, NoAnswer) else replace(found, members=name_members(met, found.members))

    def _ask_member(self, node: Node, met: VisitedNode, opened: ClientCredential | None) -> VisitedNode:
        """Add the member's own list, the certificate that it accepted, and whether it answers from here too."""
        own = find_distribution(met)
        if not is_etcd_running(met) and not own:
            return replace(met, etcd=NoAnswer("it does not run"))
        url = LOCAL_ETCD_URL if own else list_client_urls(met)[0]
        said: EtcdStatus | NoAnswer = NoAnswer("no certificate on the node gives access to it")
        for credential, files in self._files(met, url, opened):
            said = try_asking(self._through, node, url, files)
            if isinstance(said, EtcdStatus):
                met = replace(met, etcd=replace(said, members=name_members(met, said.members)))
                outside = list_client_urls(met)[0]  # a loopback address would be this machine's own
                at_home = urlsplit(outside).hostname in LOOPBACK_HOSTS
                direct = not at_home and isinstance(try_asking(self._look, node, outside, files), EtcdStatus)
                return replace(met, credential=credential, direct=direct)
        is_refused = isinstance(said, NoAnswer) and said.kind == LoginRefused.kind
        if is_refused and self.add_login(EtcdTarget(node.name, url)).user:
            raise LoginRefused(f"{said}. Correct ETCDCTL_USER and ETCDCTL_PASSWORD; no inventory was written")
        return replace(met, etcd=said)

    def _files(
        self, met: VisitedNode, url: str, opened: ClientCredential | None
    ) -> Iterator[tuple[ClientCredential | None, CertificateFiles]]:
        """Yield certificates to try; one that another member has accepted comes first."""
        if urlsplit(url).scheme == "http" or self.own:
            yield None, self.own or ("", "", "")
            return
        for each in (*([opened] if opened else ()), *list_client_credentials(met)):
            ca, cert, key = (format_node_reference(each.host, path) for path in each.files)
            yield each, (ca, cert, key)

    def _through(self, node: Node, url: str, files: CertificateFiles) -> EtcdStatus:
        """Query the member through its node, because the client port may be closed to other machines."""
        with (
            tunnel_or_connect(self.tunnels, node, self.add_login(EtcdTarget(node.name, url, *files))) as target,
            self.etcds.at(target) as etcd,
        ):
            return etcd.look()

    def _look(self, node: Node, url: str, files: CertificateFiles) -> EtcdStatus:
        with self.etcds.at(self.add_login(EtcdTarget(node.name, url, *files))) as etcd:
            return etcd.look()


# Find the members of a cluster through the API of etcd, and the URL at which this machine reaches each of them.


@dataclass(frozen=True, slots=True)
class AddressDiscovery:
    """`access` has the certificates and the login. Its name and its URL are replaced for each question."""

    etcds: EtcdClients
    access: EtcdTarget
    detect_scheme: Callable[[str, int], str]
    read_client_urls_from_peer: Callable[[EtcdTarget], tuple[str, ...]]
    has_v2_keys: Callable[[EtcdTarget], bool]

    def find_cluster(self, urls: Sequence[str], urls_by_member: Mapping[str, str]) -> AddressedCluster:
        """Ask the URLs that a person has named, each of which has to answer, and then those that etcd advertises."""
        named = {url: self._require_status(url) for url in dict.fromkeys((*urls, *urls_by_member.values()))}
        first = named[urls[0]]
        check_named_urls(named, urls_by_member)
        self._require_snapshot_right(urls[0])
        advertised = ask_all(
            (url for url in list_advertised_urls(first, urls[0]) if url not in named), self._read_status
        )
        has_v2_keys = try_asking(self.has_v2_keys, self._build_target(urls[0]))
        return assign_urls(named, advertised, urls_by_member, has_v2_keys=has_v2_keys)

    def _build_target(self, url: str) -> EtcdTarget:
        return replace(self.access, name="etcd", url=url)

    def _read_status(self, url: str) -> EtcdStatus:
        with self.etcds.at(self._build_target(url)) as etcd:
            return etcd.look()

    def _require_status(self, url: str) -> EtcdStatus:
        try:
            return self._read_status(url)
        except LoginRefused as error:
            raise self._explain_login(error) from error
        except QuorateError as error:
            raise self._explain_silence(url, error) from error

    def _require_snapshot_right(self, url: str) -> None:
        """Begin a snapshot. Only the role `root` may take one."""
        try:
            with (
                self.etcds.at(self._build_target(url)) as etcd,
                closing(cast("Generator[bytes]", etcd.snapshot())) as chunks,
            ):
                next(chunks)
        except LoginRefused as error:
            raise self._explain_login(error) from error

    def _explain_login(self, error: LoginRefused) -> LoginRefused:
        who = f"the user {self.access.user}" if self.access.user else "a client without a user"
        return LoginRefused(
            f"etcd does not let {who} log in and take snapshots: {error}. Set ETCDCTL_USER and ETCDCTL_PASSWORD "
            "to a user with the role `root`; no file was written"
        )

    def _explain_silence(self, url: str, error: QuorateError) -> QuorateError:
        (host, port), scheme = split_url(url), url.partition(":")[0]
        if (spoken := self.detect_scheme(host, port or CLIENT_PORT)) not in {"", scheme}:
            cause = "uses TLS" if spoken == "https" else "does not use TLS"
            return BadInput(f"{url} {cause}: write {spoken}{url.removeprefix(scheme)}; no file was written")
        if spoken and (clients := self.read_client_urls_from_peer(self._build_target(url))):
            return BadInput(
                f"{url} is the port for etcd's peers. Name the one for clients; the members advertise "
                f"{', '.join(dict.fromkeys(clients))}; no file was written"
            )
        hint = ""
        if port == PEER_PORT:
            hint = f". {PEER_PORT} is the usual port for etcd's peers, and clients use {CLIENT_PORT}"
        elif isinstance(error, TlsRefused):
            hint = ". Name etcd's authority with --ca, and a client certificate with --cert and --key"
        return (type(error) if isinstance(error, Unreachable) else Unreachable)(f"{error}{hint}; no file was written")


def check_named_urls(answers: Mapping[str, EtcdStatus], urls_by_member: Mapping[str, str]) -> None:
    if len({each.cluster_id for each in answers.values()}) > 1:
        found = ", ".join(f"{url} to {each.cluster_id}" for url, each in answers.items())
        raise BadInput(f"the URLs belong to different clusters: {found}; no file was written")
    for member, url in urls_by_member.items():
        name = next((row.name for row in answers[url].members if row.id == answers[url].member_id), "")
        if name != member:
            raise BadInput(f"{url} answers as the member {name}, and not as {member}; no file was written")
