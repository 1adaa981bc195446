"""Find the members of a cluster through the API of etcd, and the URL at which this machine reaches each of them."""

from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from typing import cast

from activities.cluster.queries import ask_all, try_asking
from quorate.discovery.addressed_cluster import AddressedCluster, assign_urls, list_advertised_urls
from quorate.discovery.node_survey import CLIENT_PORT, PEER_PORT
from quorate.errors import BadInput, LoginRefused, QuorateError, TlsRefused, Unreachable
from quorate.etcd.members import EtcdStatus, EtcdTarget
from quorate.inventory.fields import split_url
from quorate.ports import EtcdClients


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
