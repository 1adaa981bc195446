"""Renew the certificates that Quorate has copied from a node, after the nodes have renewed their own."""

import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial

from activities.cluster.queries import ForwardedApis, ask_all
from quorate.cluster.discovery.credential_files import PemCredential, choose_renewal, locate_sources, renew_kubeconfig
from quorate.common.errors import Denied, NoAnswer, QuorateError, Refusal
from quorate.common.quantities import DAY_S
from quorate.diagnosis.certificates import diagnose_own_credentials
from quorate.etcd.members import build_etcd_target
from quorate.inventory.models import Cluster
from quorate.monitoring.incidents import format_incident
from quorate.monitoring.notification_messages import (
    EXPIRING_OUTCOME,
    BackupObstacle,
    Notification,
    build_obstacle_notification,
)
from quorate.node.facts.probe import Probe
from quorate.ports import SecretResolver
from quorate.remote.command import Command, Node, Ticket, get_reference_path, list_member_nodes
from quorate.restore.site.credentials import list_credentials, locate_server_credentials
from worker.runtime.own_outcome import seal_outcome
from worker.runtime.wiring import Wiring, build_etcds
from worker.service.inputs import make_operation_id
from worker.state.recorded_facts import read_init_copies

RENEW_BEFORE_S = 90 * DAY_S  # a server of K3s renews at a start within that time, and newer versions earlier
Files = dict[str, bytes]  # by reference


@dataclass(slots=True)
class CredentialWatch:
    """Renews the credentials of one cluster, and notifies of those that end soon all the same."""

    wiring: Wiring
    name: str
    notifications: tuple[Notification, ...] | None = None  # None before the first check
    ending_since: float = 0.0

    def renew_or_notify(self) -> None:
        problems, now = renew_own_credentials(self.wiring, self.name), time.time()
        settings = self.wiring.settings
        expiries = self.wiring.credential_expiry.read_with_stores(settings.inventory, settings.get_cluster(self.name))
        if (finding := next(diagnose_own_credentials(expiries, now), None)) is None:
            self.notifications, self.ending_since = (), 0.0
            return
        self.ending_since = self.ending_since or now
        obstacle = BackupObstacle(finding.id, "; ".join((finding.message, *problems)), finding.advice, self.name)
        incident = format_incident(self.name, finding.id)
        self.notifications = (
            build_obstacle_notification(
                obstacle, incident, since=self.ending_since, now=now, outcome=EXPIRING_OUTCOME
            ),
        )
        raise Refusal(obstacle.message)  # for the daemon's log


@dataclass(frozen=True, slots=True)
class OfferedSecrets:
    """Resolves some references to the files of a node, which are not on this machine's disk yet."""

    own: SecretResolver
    files: Files = field(repr=False)

    def resolve(self, reference: str) -> bytes:
        return self.files[reference] if reference in self.files else self.own.resolve(reference)


@dataclass(frozen=True, slots=True)
class OwnCredential:
    """The files with which Quorate logs in to one kind of server."""

    kinds: tuple[str, ...]  # of `CredentialExpiry`
    references: tuple[str, ...]
    choose_files: Callable[[Files, Files], Files]  # from our own files and those of a node
    servers: tuple[str, ...]
    log_in: Callable[[SecretResolver, str], None]  # raises if that server does not accept the files


def renew_own_credentials(wiring: Wiring, name: str) -> tuple[str, ...]:
    """Ask one node after another while a credential is near its end. Return why one was not renewed."""
    cluster, problems = wiring.settings.get_cluster(name), list[str]()
    for credential in list_own_credentials(wiring, name, cluster):
        if not is_near_end(wiring, cluster, credential):
            continue
        if not (sources := find_sources(wiring, name, cluster, credential.references)):
            problems.append(
                f"`quorate init` has not copied {', '.join(credential.references)}, so you have to renew it"
            )
            continue
        for node in list_member_nodes(name, cluster):
            try:
                renew_from_node(wiring, node, credential, sources)
            except (QuorateError, ValueError) as error:
                problems.append(f"no renewal from {node.name}: {error}")
            if not is_near_end(wiring, cluster, credential):
                break
    return tuple(problems)


def is_near_end(wiring: Wiring, cluster: Cluster, credential: OwnCredential) -> bool:
    expiries = wiring.credential_expiry.read_expiries(cluster)
    return any(expiries[kind] < time.time() + RENEW_BEFORE_S for kind in credential.kinds if kind in expiries)


def list_own_credentials(wiring: Wiring, name: str, cluster: Cluster) -> Iterator[OwnCredential]:
    reader, tls, kubernetes = wiring.certificate_reader, cluster.etcd.tls, cluster.kubernetes

    def choose_etcd_files(own: Files, offered: Files) -> Files:
        assert tls
        old, new = (
            PemCredential(*(each.get(part, b"") for part in (tls.ca, tls.cert, tls.key))) for each in (own, offered)
        )
        chosen = choose_renewal(reader, old, new)
        return {tls.ca: chosen.authority, tls.cert: chosen.certificate, tls.key: chosen.key}

    def log_in_to_etcd(secrets: SecretResolver, member: str) -> None:
        target = build_etcd_target(cluster, cluster.member(member, name))
        with build_etcds(replace(wiring.hosts, secrets=secrets)).at(target) as etcd:
            etcd.look()

    def choose_kubeconfig(own: Files, offered: Files) -> Files:
        return {each: renew_kubeconfig(reader, own[each], offered[each]) for each in own}

    def log_in_to_api(secrets: SecretResolver, url: str) -> None:
        assert kubernetes
        apis = ForwardedApis(replace(wiring.kube_apis, secrets=secrets), wiring.hosts)
        with apis.at(kubernetes.kubeconfig, url, list_member_nodes(name, cluster)) as api:
            if missing := api.missing_rights():
                raise Denied(f"it may not {', '.join(missing)}")

    if tls:
        references, members = tuple(filter(None, (tls.ca, tls.cert, tls.key))), tuple(m.name for m in cluster.members)
        yield OwnCredential(("etcd-client", "etcd-ca"), references, choose_etcd_files, members, log_in_to_etcd)
    if kubernetes:
        yield OwnCredential(
            ("kubeconfig",), (kubernetes.kubeconfig,), choose_kubeconfig, kubernetes.api_urls, log_in_to_api
        )


def find_sources(wiring: Wiring, name: str, cluster: Cluster, references: tuple[str, ...]) -> dict[str, str]:
    """Return by reference the path on the nodes, for the files that are Quorate's copies.

    A server of K3s or RKE2 has fixed paths. They count if no `init` has chosen the files, as after a lost site.
    """
    copies = read_init_copies(wiring.settings.operations)
    if cluster.has_server_token and (name not in copies or cluster.backup.restore_from):
        target = build_etcd_target(cluster, cluster.members[0])
        kubeconfig = cluster.kubernetes.kubeconfig if cluster.kubernetes else ""
        located = locate_server_credentials(list_credentials(target, kubeconfig), target, kubeconfig, cluster)
        has_one_file = target.cert == target.key
        return {
            each: path for each, path in located if each in references and not (has_one_file and each == target.key)
        }
    unlisted = (each for other, each in copies.items() if other not in wiring.settings.inventory.clusters)
    renamed = {local: source for each in unlisted for local, source in each.items()}
    return locate_sources(references, copies.get(name, renamed))


def renew_from_node(wiring: Wiring, node: Node, credential: OwnCredential, sources: Mapping[str, str]) -> None:
    """Replace the files that this node has renewed. Raise if it has none, or if they do not work."""
    if holder := wiring.hosts.survey(node, Probe()).holder:  # a rotation replaces these files too, and may undo that
        raise Refusal(f"{holder} has claimed it")
    own = {each: wiring.secrets.resolve(each) for each in credential.references}
    chosen = credential.choose_files(own, own | read_node_files(wiring, node, sources))
    if not (files := {each: chosen[each] for each in sources if chosen[each] != own[each]}):
        raise Refusal("it has no later certificate of the same user and authority")
    require_logins(credential, OfferedSecrets(wiring.secrets, files))
    if any(wiring.secrets.resolve(each) != data for each, data in own.items()):
        raise Refusal("somebody has changed Quorate's files meanwhile")
    replace_files(wiring, node, files)


def read_node_files(wiring: Wiring, node: Node, sources: Mapping[str, str]) -> Files:
    """Read files of a node, private keys among them."""
    return {
        each: b"".join(wiring.hosts.read(node, Command(("cat", "--", path), is_secret=True)))
        for each, path in sources.items()
    }


def require_logins(credential: OwnCredential, offered: OfferedSecrets) -> None:
    """Refuse new files unless a server accepts them, and so does every server that accepts the old ones."""
    answers = ask_all(credential.servers, partial(credential.log_in, offered))
    refusals = {server: each for server, each in answers.items() if isinstance(each, NoAnswer)}
    with_old_files = ask_all(refusals, partial(credential.log_in, offered.own))
    for server, refusal in refusals.items():
        if len(refusals) == len(answers) or not isinstance(with_old_files[server], NoAnswer):
            raise Refusal(f"its files do not work at {server}: {refusal}")


def replace_files(wiring: Wiring, node: Node, by_reference: Files) -> None:
    files = {get_reference_path(reference): data for reference, data in by_reference.items()}
    ticket, fields = Ticket(make_operation_id("renew"), 1, 1, "renew", "daemon"), {"cluster": node.cluster}
    with seal_outcome(wiring.settings.operations, wiring.journals, ticket.operation, "renewed", fields):
        wiring.record_action(
            ticket, node.name, ("copy", *files), lambda: wiring.credential_files.replace(files, ticket.operation)
        )
