"""Read the certificates of etcd's members and clients on every node, and find the keys of their authorities."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace

from activities.cluster.queries import ask_all
from quorate.cluster.state import ClusterState
from quorate.errors import BadInput, NoAnswer, QuorateError, Unreachable
from quorate.inventory.models import Cluster
from quorate.kubernetes.kubeconfig import parse_kubeconfig
from quorate.node.authority_files import PEM_BLOCK
from quorate.node.certificates import Certificate
from quorate.node.leaf_files import (
    LeafCertificate,
    LeafFiles,
    LeafPlace,
    NodeLeaves,
    build_leaf_listing,
    list_authority_files,
    list_authority_keys,
    list_leaf_places,
    parse_leaf_listing,
)
from quorate.node.leaf_renewal import AuthorityKey
from quorate.ports import Certificates, RemoteNodes, SecretResolver
from quorate.remote.command import get_reference_path, list_machines


@dataclass(frozen=True, slots=True)
class CertificateSurveyor:
    hosts: RemoteNodes
    certificates: Certificates
    secrets: SecretResolver

    def survey(self, name: str, settings: Cluster, seen: ClusterState) -> dict[str, NodeLeaves]:
        """Read the files of every reachable node; Unreachable if one has stopped answering."""
        nodes = {each.name: each for each in list_machines(name, settings)}

        def read(member: str) -> NodeLeaves:
            node = seen.reachable[member]
            places, authorities = list_leaf_places(settings, node), list_authority_files(settings, node)
            listing = build_leaf_listing(
                (*authorities, *(each.cert for each in places)),
                (*(key for each in authorities for key in list_authority_keys(each)), *(each.key for each in places)),
            )
            files = parse_leaf_listing(b"".join(self.hosts.read(nodes[member], listing)).decode())
            return self._understand(member, files, places, authorities)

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
        read = {get_reference_path(each): self.certificates.read(pem.decode()) for each, pem in found.items()}
        return {path: each for path, each in read.items() if path and each}

    def read_given(self, settings: Cluster) -> dict[str, AuthorityKey]:
        """Return the authority in the inventory by its public key. Its private key is read only to sign."""
        if (given := settings.etcd.authority) is None:
            return {}
        found = self.certificates.read(self.secrets.resolve(given.cert).decode(errors="replace"))
        if found is None or not found.authority:
            raise BadInput(f"{given.cert} is not the certificate of an authority")
        return {found.public_key: AuthorityKey(given.cert, given.key)}

    def _resolve(self, reference: str) -> bytes:
        try:
            return self.secrets.resolve(reference)
        except QuorateError:
            return b""

    def _understand(
        self, member: str, files: LeafFiles, places: tuple[LeafPlace, ...], paths: tuple[str, ...]
    ) -> NodeLeaves:
        authorities = {path: files.pems[path] for path in paths if path in files.pems}
        leaves = tuple(
            LeafCertificate(
                replace(each, cert=files.reals.get(each.cert, each.cert), key=files.reals.get(each.key, each.key)),
                self.certificates.read(files.pems.get(each.cert, "")) if each.key in files.public_keys else None,
                self.certificates.find_issuer(files.pems.get(each.cert, ""), authorities.values()),
            )
            for each in places
            if each.cert in files.reals or each.certain
        )
        blocks = {path: PEM_BLOCK.findall(pems) for path, pems in authorities.items()}
        return NodeLeaves(
            leaves,
            dict(self._find_signers(member, files, authorities)),
            files.openssl,
            trusted={
                path: tuple(each.public_key for each in map(self.certificates.read, pems) if each)
                for path, pems in blocks.items()
            },
            roots=frozenset(self.certificates.find_issuer(pem, [pem]) for pems in blocks.values() for pem in pems),
        )

    def _find_signers(
        self, member: str, files: LeafFiles, authorities: dict[str, str]
    ) -> Iterator[tuple[str, AuthorityKey]]:
        """Yield each authority whose key is on the node, by the hash of its public key."""
        for path, pems in authorities.items():
            keys = {
                files.public_keys[key]: files.reals.get(key, key)
                for key in list_authority_keys(path)
                if key in files.public_keys
            }
            for pem in PEM_BLOCK.findall(pems):
                found = self.certificates.read(pem)
                if found and found.public_key in keys:
                    yield found.public_key, AuthorityKey(path, keys[found.public_key], member)
