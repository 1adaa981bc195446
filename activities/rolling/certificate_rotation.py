"""Rotate the certificates of a node: new keys are made there, signed by their authority, and put into place."""

import base64
import binascii
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from urllib.parse import urlsplit

from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, Facts, NodeStep, define_step
from quorate.common.converge import Decide, Receipt, require_success
from quorate.common.errors import CommandFailed, Corrupt, Denied, DidNotConverge, QuorateError, Refusal
from quorate.engine.approved_plan import NodePlan
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.step_results import Leftover
from quorate.kubernetes.kubeconfig import parse_kubeconfig, replace_client_pair
from quorate.node.facts.certificates import Certificate, is_from_kubeadm
from quorate.node.facts.probe import NodeState
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.tls.leaf_files import CLIENT, PEER, SERVER, build_leaf_listing, parse_leaf_listing
from quorate.node.tls.leaf_renewal import (
    AuthorityKey,
    NodeRenewals,
    RenewedPair,
    ServedPair,
    build_public_key_command,
    build_served_query,
    build_signature_command,
    describe_unserved,
)
from quorate.ports import CertificateComposer, CredentialFiles, SecretResolver, UnsignedCertificate
from quorate.remote.command import Command, Node, Ticket, get_reference_path

POLL_S = 1.0


@dataclass(frozen=True)
class CertificateActivities:
    services: Services
    composer: CertificateComposer
    files: CredentialFiles
    secrets: SecretResolver
    successor: str = ""  # the certificate of a new authority that signs instead of the present one

    @define_step("certificates.sign")
    def sign(self, step: ClusterStep) -> None:
        """Make and sign the new pairs of all nodes beside the old ones."""
        for node_plan in step.task.shares:
            for renewal in node_plan.renews:
                step.tick(f"{node_plan.member}: {renewal.cert}")
                self._renew(step, node_plan.node, RenewedPair(renewal, step.task.operation))

    @define_step("certificates.discard")
    def discard(self, step: ClusterStep) -> None:
        """Remove the pairs that are not in place."""
        for node_plan in step.task.shares:
            left = NodeRenewals(node_plan.renews, step.task.operation)
            host = self.services.hosts.at(node_plan.node, left.look(), step.ticket)
            step.converge_host(host, left.discard, step.task.patience_s)

    @define_step("certificates.renew_own")
    def renew_own(self, step: ClusterStep) -> Facts:
        """Renew Quorate's own certificates in files of this machine. One that cannot be renewed here is reported."""
        left = tuple(self.renew_all_own(step))
        return Leftover("; ".join(left) or None).encode()

    @define_step("certificates.restore_own")
    def restore_own(self, step: ClusterStep) -> None:
        for credential in list_own_credentials(step.task):
            self.files.put_back(credential, step.task.operation)

    def renew_all_own(self, step: ClusterStep) -> Iterator[str]:
        """Renew each credential, and describe those that stay as they are."""
        task = step.task
        pen = self.services.open_audit(step.ticket, "this machine")
        for paths in list_own_credentials(task):
            try:
                if not all(self.files.is_replaced(path, task.operation) for path in paths):
                    made = self._make_own(step, paths)
                    pen.record_call(("renew", *paths), partial(self.files.replace, made, task.operation))
            except (Refusal, Denied, ValueError) as error:
                yield f"{paths[-1]} was not renewed: {error}"

    def _make_own(self, step: ClusterStep, paths: tuple[str, ...]) -> dict[str, bytes]:
        """Make the new content of a key and its certificate, or of a kubeconfig with both."""
        text = self.files.read(paths[-1])
        old = text if len(paths) > 1 else parse_kubeconfig(text).certificate.data
        if (found := self.services.certificates.read(old.decode(errors="replace"))) is None:
            raise Refusal("it holds no certificate")
        private, public = self.composer.make_key(old.decode())
        signed = self._issue(step, old.decode(), public, kubeadm=is_kubeadm(step.task, found)).encode()
        return (
            dict(zip(paths, (private, signed), strict=True))
            if len(paths) > 1
            else {paths[0]: replace_client_pair(text, signed, private)}
        )

    def _issue(self, step: ClusterStep, old: str, public: bytes, *, kubeadm: bool) -> str:
        """Let the authority on a node sign that has signed the old certificate."""
        task = step.task
        nodes = {node_plan.member: node_plan.node for node_plan in task.shares}
        known = (*(each for node_plan in task.shares for each in node_plan.authorities), *list_signers(task))
        now = step.clock.time()
        for signer in dict.fromkeys(known):
            authorities = self.read_authorities(nodes, signer)
            if self.services.certificates.find_issuer(old, [authorities]):
                unsigned = self.composer.compose(old, public, authorities, (), now, self.successor, kubeadm=kubeadm)
                with suppress(Corrupt):  # the key is that of another authority in the same file
                    return unsigned.complete(self._sign(nodes, signer, unsigned, step.ticket))
        raise Refusal("neither a node nor the inventory has the key of its authority")

    @define_step("certificates.place")
    def place(self, step: NodeStep) -> Receipt:
        return self._converge(step, step.task.renewals.place)

    @define_step("certificates.put_back")
    def put_back(self, step: NodeStep) -> Receipt:
        return self._converge(step, step.task.renewals.put_back)

    @define_step("certificates.check")
    def check(self, step: NodeStep) -> None:
        """Wait until both ports of the member show the new certificates, and it serves a linearizable read."""
        node_plan, deadline = step.task.share, step.start_deadline(step.task.patience_s)
        query = build_served_query(list_served_pairs(node_plan))
        if wrong := deadline.wait_until(lambda: self._find_defect(node_plan, query, step.ticket), POLL_S):
            raise DidNotConverge(f"{node_plan.member}: {wrong}")

    def _renew(self, step: ClusterStep, node: Node, pair: RenewedPair) -> None:
        """Make one new pair. Its key stays on the node; Quorate reads the public half."""
        renewal, nodes = pair.renewal, {node_plan.member: node_plan.node for node_plan in step.task.shares}
        host = self.services.hosts.at(node, pair.look(), step.ticket)
        old = self._read_certificates(node, renewal.cert)
        found = self.services.certificates.read(old)
        if found is None or found.serial != renewal.serial:
            raise Refusal(f"{renewal.cert} on {node.name} is another certificate than the one that was planned")
        seen = host.look()
        if acts := pair.make_key(seen, self.composer.describe_key(old)):
            seen = require_success(host.do(acts, step.tick)).seen or host.look()
        if pair.staged(renewal.cert) in seen.paths:
            return
        key = b"".join(self.services.hosts.read(node, build_public_key_command(pair.staged(renewal.key))))
        authorities = self.read_authorities(nodes, renewal.signer)
        now = step.clock.time()
        unsigned = self.composer.compose(
            old, key, authorities, renewal.adds, now, self.successor, kubeadm=is_kubeadm(step.task, found)
        )
        signed = unsigned.complete(self._sign(nodes, renewal.signer, unsigned, step.ticket))
        require_success(host.do(pair.write_certificate(seen, signed), step.tick))

    def _read_certificates(self, node: Node, path: str) -> str:
        """Read the certificates of a file, and nothing else that may be in it."""
        printed = b"".join(self.services.hosts.read(node, build_leaf_listing((path,), ())))
        return parse_leaf_listing(printed.decode(errors="replace")).pems.get(path, "")

    def read_authorities(self, nodes: dict[str, Node], signer: AuthorityKey) -> str:
        if signer.member:
            return self._read_certificates(nodes[signer.member], signer.cert)
        return self.secrets.resolve(signer.cert).decode(errors="replace")

    def _sign(
        self, nodes: dict[str, Node], signer: AuthorityKey, unsigned: UnsignedCertificate, ticket: Ticket
    ) -> bytes:
        """Let an authority's key sign on its own node, or in this process if the inventory names it.

        The audit trail records the body that is signed on a node.
        """
        if not signer.member:
            return self.composer.sign(unsigned.body, self.secrets.resolve(signer.key))
        node = nodes[signer.member]
        command = build_signature_command(signer.key, unsigned.body)
        try:
            return base64.b64decode(self.services.hosts.read_output(node, command, ticket), validate=True)
        except (CommandFailed, binascii.Error) as error:
            why = str(error)
            if isinstance(error, CommandFailed) and error.exit_status is not None:
                why = f"{error.exit_status}: {error.output}"
            raise Refusal(f"{signer.key} on {node.name} does not sign: {why}") from error

    def _find_defect(self, node_plan: NodePlan, query: Command, ticket: Ticket) -> str:
        if wrong := describe_unserved(
            b"".join(self.services.hosts.read(node_plan.node, query)).decode(errors="replace")
        ):
            return wrong
        try:
            with self.services.etcds.at(node_plan.target, ticket) as etcd:
                etcd.linearizable_revision()
        except QuorateError as error:
            return str(error)
        return ""

    def _converge(self, step: NodeStep, decide: Decide[NodeState, Command]) -> Receipt:
        host = self.services.hosts.at(step.task.share.node, step.task.renewals.look(), step.ticket)
        return step.converge_host(host, decide, step.task.patience_s).receipt


def list_served_pairs(node_plan: NodePlan) -> tuple[ServedPair, ...]:
    """List the ports of a member with the certificates that they have to show.

    A client's pair is used to connect, if there is one: a server's may not be valid for that.
    """
    client = next((each for each in node_plan.renews if CLIENT in each.uses), None)
    urls = {SERVER: node_plan.target.url, PEER: node_plan.peer_urls[0]}
    return tuple(
        ServedPair(urlsplit(urls[use]).netloc, each.cert, shown.cert, shown.key)
        for each in node_plan.renews
        for use in each.uses
        if urls.get(use, "").startswith("https:")
        for shown in [client if client and use == SERVER else each]
    )


def is_kubeadm(task: ClusterStepInput, old: Certificate) -> bool:
    """Tell whether kubeadm may have made this certificate."""
    apis = (each for node_plan in task.shares for each in node_plan.control if each.role == API_SERVER_PROGRAM)
    return is_from_kubeadm(
        old,
        static_etcd=any(node_plan.etcd.may_be_from_kubeadm for node_plan in task.shares),
        static_api=any(each.may_be_from_kubeadm for each in apis),
    )


def list_signers(task: ClusterStepInput) -> tuple[AuthorityKey, ...]:
    return tuple(each.signer for node_plan in task.shares for each in node_plan.renews)


def list_own_credentials(task: ClusterStepInput) -> tuple[tuple[str, ...], ...]:
    """List Quorate's own credentials in files: the key and the certificate for etcd, and the kubeconfig."""
    target = task.shares[0].target
    pair = get_reference_path(target.key), get_reference_path(target.cert)
    kubeconfig = get_reference_path(task.kubeconfig)
    return (*((pair,) if all(pair) else ()), *(((kubeconfig,),) if kubeconfig else ()))
