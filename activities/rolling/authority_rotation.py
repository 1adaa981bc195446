"""Replace etcd's certificate authority. Its new key goes only beside the old one, and to a node by standard input."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from urllib.parse import urlsplit

from activities.engine.step_context import ClusterStep, define_step
from activities.rolling.certificate_rotation import CertificateActivities
from activities.rolling.member_restart import RestartActivities
from activities.rolling.rolling_cluster import RollingActivities, RollingCluster, list_other_clusters
from quorate.common.errors import Failed, Refusal
from quorate.engine.approved_plan import NodePlan
from quorate.engine.step_input import ClusterStepInput
from quorate.node.facts.file_listing import build_file_listing, parse_file_listing
from quorate.node.supervision.process_restart import ProcessRestart, build_file_write
from quorate.node.tls.leaf_files import CLIENT, PEER, PEER_CLIENT, SERVER
from quorate.node.tls.leaf_renewal import (
    PEM_BLOCK,
    AuthorityPlaces,
    LeafRenewal,
    RenewedPair,
    add_authority,
    build_handshake,
    build_key_swap,
    drop_authority,
    format_staged_key,
)
from quorate.remote.command import Command, get_reference_path
from quorate.remote.disk_sync import build_write_command

NEW_CERTIFICATE = "authority.crt"  # in the operation's directory on every node


@dataclass(frozen=True)
class AuthorityActivities(RollingActivities):
    leaves: CertificateActivities
    restarts: RestartActivities

    @define_step("authority.make")
    def make(self, step: ClusterStep) -> None:
        """Make the authority. Every attempt makes another one: nothing uses it yet."""
        cluster = self.rolling.open_cluster(step)
        task, holders = cluster.task, get_places(cluster).holders
        known = self.leaves.read_authorities({each.member: each.node for each in task.shares}, holders[0])
        former = next((each for each in PEM_BLOCK.findall(known) if is_former(cluster, each)), "")
        if not former:
            raise Refusal(f"{holders[0].cert} no longer has the authority that was planned")
        key, pem = self.leaves.composer.make_authority(former, cluster.clock.time())
        for node_plan in task.shares:
            cluster.run_commands(
                node_plan.member,
                build_write_command(f"{cluster.get_home(node_plan.member)}/{NEW_CERTIFICATE}", pem),
            )
        for holder in holders:
            path = holder.key if holder.member else get_reference_path(holder.key)
            staged = format_staged_key(path, task.operation)
            if holder.member:
                cluster.run_commands(holder.member, build_file_write(staged, key, like=path))
            else:
                record_here(cluster, ("write", staged), partial(self.leaves.files.write, staged, key, like=path))

    @define_step("authority.discard")
    def discard(self, step: ClusterStep) -> None:
        self._discard(self.rolling.open_cluster(step))

    @define_step("authority.sign")
    def sign(self, step: ClusterStep) -> None:
        self._open_signer(self.rolling.open_cluster(step)).sign(step.with_task(use_new_key(step.task)))

    @define_step("authority.trust_own")
    def trust_own(self, step: ClusterStep) -> None:
        cluster = self.rolling.open_cluster(step)
        files, paths = self.leaves.files, list_own_authorities(cluster.task)
        texts = {path: add_new(cluster, files.read(path).decode("latin-1")).encode("latin-1") for path in paths}
        record_here(cluster, ("trust", *paths), partial(files.replace, texts, cluster.task.operation))

    @define_step("authority.restore_own")
    def restore_own(self, step: ClusterStep) -> None:
        self.rolling.open_cluster(step)  # this step, too, has to be in the claims
        self.leaves.files.put_back(list_own_authorities(step.task), step.task.operation)

    @define_step("authority.trust")
    def trust(self, step: ClusterStep) -> None:
        self.restarts.restart_node(self.rolling.open_cluster(step), partial(change_trust, add_new))

    @define_step("authority.accepted")
    def accepted(self, step: ClusterStep) -> None:
        cluster = self.rolling.open_cluster(step)
        for name, address, pair in list_ports(cluster):
            if not is_accepted(cluster, name, address, pair.staged(pair.renewal.cert), pair.staged(pair.renewal.key)):
                raise Failed(f"{address} of {name} does not accept a certificate of the new authority")

    @define_step("authority.renew_own")
    def renew_own(self, step: ClusterStep) -> None:
        cluster = self.rolling.open_cluster(step)
        if left := tuple(self._open_signer(cluster).renew_all_own(step.with_task(use_new_key(step.task)))):
            raise Refusal("; ".join(left))
        cluster.settle(0.0)

    @define_step("authority.distrust")
    def distrust(self, step: ClusterStep) -> None:
        self.restarts.restart_node(self.rolling.open_cluster(step), partial(change_trust, drop_former))

    @define_step("authority.refused")
    def refused(self, step: ClusterStep) -> None:
        """See each port take the new pair and refuse the old one, unless it asks no client for a certificate."""
        cluster = self.rolling.open_cluster(step)
        for name, address, pair in list_ports(cluster):
            accepts, live = partial(is_accepted, cluster, name, address), (pair.renewal.cert, pair.renewal.key)
            if not accepts(*live):
                raise Failed(f"{address} of {name} does not accept a certificate of the new authority")
            if accepts(*map(pair.kept, live)) and not accepts():
                raise Failed(f"{address} of {name} still accepts a certificate of the old authority")
        for other in list_other_clusters(cluster):
            other.settle(0.0)

    @define_step("authority.finish")
    def finish(self, step: ClusterStep) -> None:
        """Put the new key into place, and let Quorate trust the new authority alone. The old files stay beside."""
        cluster = self.rolling.open_cluster(step)
        files, operation = self.leaves.files, cluster.task.operation
        holders, last = get_places(cluster).holders, f"{operation}-last"
        for holder in (each for each in holders if each.member):
            cluster.run_commands(holder.member, build_key_swap(holder.key, operation))
        keys = [get_reference_path(each.key) for each in holders if not each.member]
        certs = [
            *list_own_authorities(cluster.task),
            *(get_reference_path(each.cert) for each in holders if not each.member),
        ]
        if not all(files.is_replaced(path, last) for path in (*keys, *certs)):
            texts = {
                path: drop_former(cluster, add_new(cluster, files.read(path).decode("latin-1"))) for path in certs
            }
            new = {path: text.encode("latin-1") for path, text in texts.items()}
            new |= {path: files.read(format_staged_key(path, operation)) for path in keys}
            record_here(cluster, ("replace", *new), partial(files.replace, new, last))
        self._discard(cluster)

    def _discard(self, cluster: RollingCluster) -> None:
        for holder in get_places(cluster).holders:
            staged = format_staged_key(holder.key, cluster.task.operation)
            if holder.member:
                cluster.run_commands(holder.member, Command(("rm", "-f", staged)))
            else:
                record_here(
                    cluster, ("remove", staged), partial(self.leaves.files.remove, get_reference_path(staged))
                )

    def _open_signer(self, cluster: RollingCluster) -> CertificateActivities:
        return replace(self.leaves, successor=read_new_authority(cluster))


def get_places(cluster: RollingCluster) -> AuthorityPlaces:
    assert cluster.task.detail.authority, "the plan gives it to every step of this file"
    return cluster.task.detail.authority


def record_here(cluster: RollingCluster, argv: tuple[str, ...], act: Callable[[], None]) -> None:
    cluster.services.open_audit(cluster.ticket, "this machine").record_call(argv, act)


def list_own_authorities(task: ClusterStepInput) -> tuple[str, ...]:
    return tuple(filter(None, (get_reference_path(task.shares[0].target.ca),)))


def read_new_authority(cluster: RollingCluster) -> str:
    name = cluster.task.member or cluster.task.members[0]
    return cluster.read_output(name, Command(("cat", f"{cluster.get_home(name)}/{NEW_CERTIFICATE}")))


def use_new_key(task: ClusterStepInput) -> ClusterStepInput:
    """Let the new key sign in place of the present one. Another authority signs the kubeconfig."""

    def redirect(each: LeafRenewal) -> LeafRenewal:
        return replace(each, signer=replace(each.signer, key=format_staged_key(each.signer.key, task.operation)))

    node_plans = tuple(replace(node_plan, renews=tuple(map(redirect, node_plan.renews))) for node_plan in task.shares)
    return replace(task, shares=node_plans, kubeconfig="")


def is_former(cluster: RollingCluster, pem: str) -> bool:
    found = cluster.services.certificates.read(pem)
    return found is not None and found.public_key == get_places(cluster).public_key


def add_new(cluster: RollingCluster, text: str) -> str:
    return add_authority(text, read_new_authority(cluster))


def drop_former(cluster: RollingCluster, text: str) -> str:
    return drop_authority(text, partial(is_former, cluster))


def change_trust(
    change: Callable[[RollingCluster, str], str], cluster: RollingCluster, restart: ProcessRestart
) -> Iterator[Command]:
    listing = build_file_listing(*get_places(cluster).files)
    for path, text in parse_file_listing(cluster.read_output(cluster.task.member, listing)).items():
        yield from restart.write(path, change(cluster, text))


def list_ports(cluster: RollingCluster) -> Iterator[tuple[str, str, RenewedPair]]:
    """List every port with TLS: its member, its address, and a pair on that node which is valid for a client."""
    for name, node_plan in cluster.node_plans.items():
        client = choose_pair(node_plan, CLIENT, PEER_CLIENT, PEER, SERVER)
        ports = [(node_plan.target.url, client), (node_plan.peer_urls[0], choose_pair(node_plan, PEER_CLIENT, PEER))]
        for other in (each for each in cluster.task.detail.other_etcds if each.node == name):
            peer = next((each for each in node_plan.renews if each.cert == other.peer_cert), None)
            ports += [(other.client_url, client), (other.peer_url, peer)]
        for url, pair in ports:
            if pair and url.startswith("https:"):
                yield name, urlsplit(url).netloc, RenewedPair(pair, cluster.task.operation)


def choose_pair(node_plan: NodePlan, *uses: str) -> LeafRenewal | None:
    return next((each for use in uses for each in node_plan.renews if use in each.uses), None)


def is_accepted(cluster: RollingCluster, name: str, address: str, *pair: str) -> bool:
    return bool(cluster.read_output(name, build_handshake(address, pair)).strip())
