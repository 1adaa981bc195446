"""Read the certificates of etcd's members and clients on every node, and find the keys of their authorities."""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass

from activities.cluster.node_certificates import NodeCertificateReader
from activities.cluster.queries import ask_all, try_asking
from quorate.cluster.state import ClusterState
from quorate.engine.operation import OperationRequest
from quorate.errors import BadInput, NoAnswer, QuorateError, Unreachable
from quorate.etcd.members import EtcdStatus, build_etcd_target
from quorate.inventory.models import Cluster
from quorate.kubernetes.kubeconfig import parse_kubeconfig
from quorate.node.facts.certificates import Certificate
from quorate.node.tls.authority_files import PEM_BLOCK
from quorate.node.tls.leaf_files import (
    NodeLeaves,
)
from quorate.node.tls.leaf_renewal import AuthorityKey
from quorate.node.tls.other_etcd import OtherEtcd
from quorate.ports import Certificates, EtcdClients, RemoteNodes, SecretResolver
from quorate.remote.command import build_node, get_reference_path, list_machines


@dataclass(frozen=True, slots=True)
class CertificateSurveyor:
    hosts: RemoteNodes
    certificates: Certificates
    secrets: SecretResolver

    def survey(self, name: str, settings: Cluster, seen: ClusterState) -> dict[str, NodeLeaves]:
        """Read the files of every reachable node; Unreachable if one has stopped answering."""
        nodes = {each.name: each for each in list_machines(name, settings)}

        given = self._read_given_pems(settings)

        def read(member: str) -> NodeLeaves:
            return NodeCertificateReader(self.hosts, self.certificates, nodes[member]).read(
                settings, seen.reachable[member], given
            )

        found = ask_all(seen.reachable, read)
        if silent := [each.reason for each in found.values() if isinstance(each, NoAnswer)]:
            raise Unreachable("; ".join(silent))
        return {member: each for member, each in found.items() if isinstance(each, NodeLeaves)}

    def read_own(self, settings: Cluster) -> dict[str, Certificate]:
        """Return Quorate's own certificates that are in files of this machine, by path."""
        found = {}
        if settings.etcd.tls:
            found[settings.etcd.tls.cert] = self._resolve(settings.etcd.tls.cert)
        if settings.kubernetes:
            with suppress(ValueError):
                kubeconfig = settings.kubernetes.kubeconfig
                found[kubeconfig] = parse_kubeconfig(self._resolve(kubeconfig)).certificate.data
        read = {
            get_reference_path(each): self.certificates.read(pem.decode(errors="replace"))
            for each, pem in found.items()
        }
        return {path: each for path, each in read.items() if path and each}

    def read_given(self, settings: Cluster) -> dict[str, AuthorityKey]:
        """Return the inventory's authorities by their public keys. The private key is read only to sign."""
        if (given := settings.etcd.authority) is None:
            return {}
        pems = PEM_BLOCK.findall(self.secrets.resolve(given.cert).decode(errors="replace"))
        found = [each for each in map(self.certificates.read, pems) if each and each.authority]
        if not found:
            raise BadInput(f"{given.cert} is not the certificate of an authority")
        return {each.public_key: AuthorityKey(given.cert, given.key) for each in found}

    def _read_given_pems(self, settings: Cluster) -> str:
        given = settings.etcd.authority
        return self._resolve(given.cert).decode(errors="replace") if given else ""

    def _resolve(self, reference: str) -> bytes:
        try:
            return self.secrets.resolve(reference)
        except QuorateError:
            return b""


def ask_other_etcds(
    etcds: EtcdClients, request: OperationRequest, others: Iterable[OtherEtcd]
) -> dict[OtherEtcd, EtcdStatus | NoAnswer]:
    """Ask each second etcd on a member's node for a read and its status, with the member's credentials."""
    settings = request.settings

    def ask(other: OtherEtcd) -> EtcdStatus:
        member = settings.member(other.node, request.cluster)
        node = build_node(request.cluster, settings, member)
        with etcds.at(other.build_target(build_etcd_target(settings, member), node)) as etcd:
            etcd.linearizable_revision()
            return etcd.look()

    members = {each.name for each in settings.members}
    return {other: try_asking(ask, other) for other in others if other.node in members}
