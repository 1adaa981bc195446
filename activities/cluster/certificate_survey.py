"""Read the certificates of etcd's members and clients on every node, and find the keys of their authorities."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace

from activities.cluster.queries import ask_all, read_node_text, try_asking
from quorate.cluster.state import ClusterState
from quorate.common.errors import BadInput, NoAnswer, QuorateError, Unreachable
from quorate.engine.operation import OperationRequest
from quorate.etcd.members import EtcdStatus, build_etcd_target
from quorate.inventory.models import Cluster
from quorate.kubernetes.kubeconfig import parse_kubeconfig
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.processes import ETCD_PROGRAM
from quorate.node.facts.running_services import FileUser, build_user_listing, parse_file_users
from quorate.node.tls.leaf_files import (
    OTHER,
    PEER,
    PEER_CLIENT,
    LeafCertificate,
    LeafFiles,
    LeafPlace,
    NodeLeaves,
    OtherEtcd,
    build_etcdctl_query,
    build_leaf_listing,
    build_other_etcd,
    get_unit,
    list_authority_files,
    list_authority_keys,
    list_etcd_pairs,
    list_leaf_places,
    list_other_users,
    list_trusted_files,
    parse_etcdctl_pair,
    parse_leaf_listing,
)
from quorate.node.tls.leaf_renewal import PEM_BLOCK, AuthorityKey
from quorate.ports import Certificates, EtcdClients, RemoteNodes, SecretResolver
from quorate.remote.command import Command, Node, build_node, get_reference_path, list_machines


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


# Read the certificates of one node: who has signed them, which keys can sign there, and who else uses them.


@dataclass(frozen=True, slots=True)
class NodeCertificateReader:
    hosts: RemoteNodes
    certificates: Certificates
    node: Node

    def read(self, settings: Cluster, seen: NodeState, given: str) -> NodeLeaves:
        """Read the member's files and their directories, then the files of whoever shares them.

        `given` is the text of the inventory's authority, which may be on no node.
        """
        places, trusted = list_leaf_places(settings, seen), list_authority_files(settings, seen)
        named = (*trusted, *(each.cert for each in places))
        files = parse_leaf_listing(self._run(build_leaf_listing(named, (), beside=named)))
        user_listing = self._run(build_user_listing(sorted({*files.pems, *files.reals.values()})))
        users = list_other_users(settings, seen, parse_file_users(user_listing))
        etcds = self._read_other_etcds(users)
        trusted = tuple(dict.fromkeys((*trusted, *(path for each in etcds for path in list_trusted_files(each)))))
        further = (
            *self._find_etcdctl_pair(get_unit(settings.etcd.process, seen)),
            *(replace(pair, use=OTHER) for each in etcds for pair in list_etcd_pairs(each)),
        )
        holders = (*trusted, *(path for path, pems in files.pems.items() if self._is_authority(pems)))
        keys = (
            *(key for path in holders for key in list_authority_keys(path)),
            *(each.key for each in (*places, *further)),
        )
        files |= parse_leaf_listing(self._run(build_leaf_listing((*trusted, *(each.cert for each in further)), keys)))
        found = self._understand(files, places, further, trusted, given)
        return replace(found, users=users, other_etcds=tuple(self._describe_etcd(each, files) for each in etcds))

    def _run(self, command: Command) -> str:
        return read_node_text(self.hosts, self.node, command)

    def _find_etcdctl_pair(self, unit: UnitState) -> tuple[LeafPlace, ...]:
        return parse_etcdctl_pair(unit, self._run(build_etcdctl_query(unit.pid))) if unit.pid else ()

    def _read_other_etcds(self, users: tuple[FileUser, ...]) -> tuple[UnitState, ...]:
        units = tuple(sorted({each.unit for each in users if each.unit and each.program == ETCD_PROGRAM}))
        seen = self.hosts.survey(self.node, Probe(units=units, spaces=("/",))) if units else NodeState()
        return tuple(unit for name in units if (unit := get_unit(name, seen)).flags.get("advertise-client-urls"))

    def _describe_etcd(self, unit: UnitState, files: LeafFiles) -> OtherEtcd:
        certs = {each.use: files.reals.get(each.cert, each.cert) for each in list_etcd_pairs(unit)}
        return build_other_etcd(self.node.name, unit, certs.get(PEER_CLIENT) or certs.get(PEER, ""))

    def _is_authority(self, pems: str) -> bool:
        return bool((first := self.certificates.read(pems)) and first.authority)

    def _understand(
        self,
        files: LeafFiles,
        places: tuple[LeafPlace, ...],
        further: tuple[LeafPlace, ...],
        trusted: tuple[str, ...],
        given: str,
    ) -> NodeLeaves:
        """Match certificates with authorities and keys. `further` pairs need an issuer of `places`."""
        known = {
            path: self._list_authorities(files.pems[path]) for path in (*trusted, *files.pems) if path in files.pems
        }
        pems = {
            pem: each for found in (*known.values(), self._list_authorities(given)) for pem, each in found.items()
        }
        leaves = [self._read_leaf(each, files, pems) for each in places if each.cert in files.reals or each.certain]
        for leaf in (self._read_leaf(each, files, pems) for each in further):
            is_new = all(leaf.place.cert != each.place.cert for each in leaves)
            if is_new and leaf.certificate and leaf.issuer in {each.issuer for each in leaves if each.issuer}:
                leaves.append(leaf)
        trusting = {
            path: tuple(each.public_key for each in known[path].values()) for path in trusted if path in known
        }
        used = {*(each.issuer for each in leaves), *(key for keys in trusting.values() for key in keys)}
        planned = {*(each.place.cert for each in leaves), *(files.reals.get(path) for path in trusted)}
        return NodeLeaves(
            tuple(leaves),
            {key: signer for key, signer in reversed(list(self._find_signers(files, known))) if key in used},
            files.openssl,
            trusted=trusting,
            roots=frozenset(self.certificates.find_issuer(pem, [pem]) for path in trusting for pem in known[path]),
            authorities={
                each.public_key: each
                for each in sorted(pems.values(), key=lambda each: each.not_after)
                if each.public_key in used
            },
            beside={
                path: self.certificates.find_issuer(text, pems)
                for path, text in sorted(files.pems.items())
                if files.reals.get(path) not in planned
            },
        )

    def _list_authorities(self, text: str) -> dict[str, Certificate]:
        """List the authorities in a file by their PEM. An intermediate one often follows a pair's certificate."""
        found = {pem: self.certificates.read(pem) for pem in PEM_BLOCK.findall(text)}
        return {pem: each for pem, each in found.items() if each and each.authority}

    def _read_leaf(self, place: LeafPlace, files: LeafFiles, authorities: Iterable[str]) -> LeafCertificate:
        text = files.pems.get(place.cert, "")
        return LeafCertificate(
            replace(place, cert=files.reals.get(place.cert, place.cert), key=files.reals.get(place.key, place.key)),
            self.certificates.read(text) if place.key in files.public_keys else None,
            self.certificates.find_issuer(text, authorities),
        )

    def _find_signers(
        self, files: LeafFiles, known: dict[str, dict[str, Certificate]]
    ) -> Iterator[tuple[str, AuthorityKey]]:
        """Yield each authority whose key is on the node, by its public key; trusted files first."""
        keys = {public: files.reals.get(path, path) for path, public in reversed(files.public_keys.items())}
        for path, authorities in known.items():
            for each in authorities.values():
                if each.public_key in keys:
                    yield each.public_key, AuthorityKey(path, keys[each.public_key], self.node.name)
