"""Rotate the certificates of a node: new keys are made there, signed by their authority, and put into place."""

import base64
import binascii
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from urllib.parse import urlsplit

from temporalio import activity

from activities.engine.audited import AuditWriter
from activities.engine.services import Services
from activities.restore.node_activities import build_node_ticket, define_activity
from quorate.converge import Decide, Heartbeat, Receipt, converge, require_success
from quorate.engine.approved_plan import NodePlan
from quorate.engine.step_input import ClusterStepInput, NodeStepInput
from quorate.engine.step_results import Leftover
from quorate.errors import CommandFailed, Corrupt, Denied, DidNotConverge, QuorateError, Refusal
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

    @activity.defn(name="certificates.sign", no_thread_cancel_exception=True)
    def sign(self, task: ClusterStepInput) -> Receipt:
        """Make and sign the new pairs of all nodes beside the old ones."""
        started, began, ticket = self.services.clock.time(), self.services.clock.monotonic(), build_node_ticket(task)
        self.sign_all(task, ticket, self.services.tick)
        return Receipt(started=started, duration_s=self.services.clock.monotonic() - began)

    @activity.defn(name="certificates.discard", no_thread_cancel_exception=True)
    def discard(self, task: ClusterStepInput) -> Receipt:
        """Remove the pairs that are not in place."""
        started, began = self.services.clock.time(), self.services.clock.monotonic()
        for node_plan in task.shares:
            left = NodeRenewals(node_plan.renews, task.operation)
            host = self.services.hosts.at(node_plan.node, left.look(), build_node_ticket(task))
            converge(host, left.discard, task.patience_s, self.services.clock, self.services.tick)
        return Receipt(started=started, duration_s=self.services.clock.monotonic() - began)

    @activity.defn(name="certificates.renew_own", no_thread_cancel_exception=True)
    def renew_own(self, task: ClusterStepInput) -> Receipt:
        """Renew Quorate's own certificates in files of this machine. One that cannot be renewed here is reported."""
        started, began, ticket = self.services.clock.time(), self.services.clock.monotonic(), build_node_ticket(task)
        left = tuple(self.renew_all_own(task, ticket))
        facts = Leftover("; ".join(left) or None).encode()
        return Receipt(started=started, duration_s=self.services.clock.monotonic() - began, facts=facts)

    @activity.defn(name="certificates.restore_own", no_thread_cancel_exception=True)
    def restore_own(self, task: ClusterStepInput) -> Receipt:
        started, began = self.services.clock.time(), self.services.clock.monotonic()
        for credential in list_own_credentials(task):
            self.files.put_back(credential, task.operation)
        return Receipt(started=started, duration_s=self.services.clock.monotonic() - began)

    def renew_all_own(self, task: ClusterStepInput, ticket: Ticket) -> Iterator[str]:
        """Renew each credential, and describe those that stay as they are."""
        journal = self.services.journals(task.operation)
        for paths in list_own_credentials(task):
            pen = AuditWriter(journal, ticket, "this machine", self.services.clock)
            try:
                if not all(self.files.is_replaced(path, task.operation) for path in paths):
                    made = self._make_own(task, paths, ticket)
                    pen.record_call(("renew", *paths), partial(self.files.replace, made, task.operation))
            except (Refusal, Denied, ValueError) as error:
                yield f"{paths[-1]} was not renewed: {error}"

    def _make_own(self, task: ClusterStepInput, paths: tuple[str, ...], ticket: Ticket) -> dict[str, bytes]:
        """Make the new content of a key and its certificate, or of a kubeconfig with both."""
        text = self.files.read(paths[-1])
        old = text if len(paths) > 1 else parse_kubeconfig(text).certificate.data
        if (found := self.services.certificates.read(old.decode(errors="replace"))) is None:
            raise Refusal("it holds no certificate")
        private, public = self.composer.make_key(old.decode())
        signed = self._issue(task, old.decode(), public, ticket, kubeadm=is_kubeadm(task, found)).encode()
        return (
            dict(zip(paths, (private, signed), strict=True))
            if len(paths) > 1
            else {paths[0]: replace_client_pair(text, signed, private)}
        )

    def _issue(self, task: ClusterStepInput, old: str, public: bytes, ticket: Ticket, *, kubeadm: bool) -> str:
        """Let the authority on a node sign that has signed the old certificate."""
        nodes = {node_plan.member: node_plan.node for node_plan in task.shares}
        known = (*(each for node_plan in task.shares for each in node_plan.authorities), *list_signers(task))
        now = self.services.clock.time()
        for signer in dict.fromkeys(known):
            authorities = self.read_authorities(nodes, signer)
            if self.services.certificates.find_issuer(old, [authorities]):
                unsigned = self.composer.compose(old, public, authorities, (), now, self.successor, kubeadm=kubeadm)
                with suppress(Corrupt):  # the key is that of another authority in the same file
                    return unsigned.complete(self._sign(nodes, signer, unsigned, ticket))
        raise Refusal("neither a node nor the inventory has the key of its authority")

    @define_activity("certificates.place")
    def place(self, task: NodeStepInput) -> Receipt:
        return self._converge(task, task.renewals.place)

    @define_activity("certificates.put_back")
    def put_back(self, task: NodeStepInput) -> Receipt:
        return self._converge(task, task.renewals.put_back)

    @define_activity("certificates.check")
    def check(self, task: NodeStepInput) -> Receipt:
        """Wait until both ports of the member show the new certificates, and it serves a linearizable read."""
        started, began, ticket = self.services.clock.time(), self.services.clock.monotonic(), build_node_ticket(task)
        self._await_served(task, ticket, self.services.tick)
        return Receipt(started=started, duration_s=self.services.clock.monotonic() - began)

    def _await_served(self, task: NodeStepInput, ticket: Ticket, tick: Heartbeat) -> None:
        query, began = build_served_query(list_served_pairs(task.share)), self.services.clock.monotonic()
        while wrong := self._find_defect(task.share, query, ticket):
            if self.services.clock.monotonic() - began >= task.patience_s:
                raise DidNotConverge(f"{task.share.member}: {wrong}")
            tick(wrong)
            self.services.clock.sleep(POLL_S)

    def sign_all(self, task: ClusterStepInput, ticket: Ticket, tick: Heartbeat) -> None:
        for node_plan in task.shares:
            for renewal in node_plan.renews:
                tick(f"{node_plan.member}: {renewal.cert}")
                self._renew(task, node_plan.node, RenewedPair(renewal, task.operation), ticket, tick)

    def _renew(self, task: ClusterStepInput, node: Node, pair: RenewedPair, ticket: Ticket, tick: Heartbeat) -> None:
        """Make one new pair. Its key stays on the node; Quorate reads the public half."""
        renewal, nodes = pair.renewal, {node_plan.member: node_plan.node for node_plan in task.shares}
        host = self.services.hosts.at(node, pair.look(), ticket)
        old = self._read_certificates(node, renewal.cert)
        found = self.services.certificates.read(old)
        if found is None or found.serial != renewal.serial:
            raise Refusal(f"{renewal.cert} on {node.name} is another certificate than the one that was planned")
        seen = host.look()
        if acts := pair.make_key(seen, self.composer.describe_key(old)):
            seen = require_success(host.do(acts, tick)).seen or host.look()
        if pair.staged(renewal.cert) in seen.paths:
            return
        key = b"".join(self.services.hosts.read(node, build_public_key_command(pair.staged(renewal.key))))
        authorities = self.read_authorities(nodes, renewal.signer)
        now = self.services.clock.time()
        unsigned = self.composer.compose(
            old, key, authorities, renewal.adds, now, self.successor, kubeadm=is_kubeadm(task, found)
        )
        signed = unsigned.complete(self._sign(nodes, renewal.signer, unsigned, ticket))
        require_success(host.do(pair.write_certificate(seen, signed), tick))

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
            why = str(error).rpartition(" exited ")[2]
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

    def _converge(self, task: NodeStepInput, decide: Decide[NodeState, Command]) -> Receipt:
        host = self.services.hosts.at(task.share.node, task.renewals.look(), build_node_ticket(task))
        return converge(host, decide, task.patience_s, self.services.clock, self.services.tick).receipt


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
