"""Renew Quorate's copies of a distribution's client certificates, after a server has renewed its own."""

import base64
import re
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from quorate.errors import CommandFailed, Refusal, Unreachable
from quorate.etcd.members import build_etcd_target
from quorate.node.facts.certificates import DAY_S
from quorate.ports import Certificates
from quorate.remote.command import Command, Node, Ticket, build_node, get_reference_path
from quorate.site.certificates import find_certificates
from quorate.site.credentials import list_credentials, locate_server_credentials
from worker.runtime.own_outcome import seal_outcome
from worker.runtime.wiring import Wiring
from worker.service.inputs import make_operation_id

RENEW_BEFORE_S = 90 * DAY_S  # a server of K3s renews at a start within that time, and newer versions earlier
KUBECONFIG_DATA = re.compile(rb"(client-certificate|client-key|certificate-authority)-data: *([\w+/=]+)")


def renew_own_credentials(wiring: Wiring, name: str) -> None:
    """Ask one server after another, while a certificate is near its end."""
    cluster = wiring.settings.get_cluster(name)
    for member in cluster.members:
        expiries = wiring.credential_expiry.read_expiries(cluster)
        if all(expiries[each] > time.time() + RENEW_BEFORE_S for each in {"etcd-client", "kubeconfig"} & {*expiries}):
            return
        with suppress(Unreachable, CommandFailed, Refusal):
            if files := read_renewed_files(wiring, build_node(name, cluster, member)):
                replace_files(wiring, name, member.name, files)


def read_renewed_files(wiring: Wiring, node: Node) -> dict[str, bytes]:
    """Return the new content of each file that the server has renewed, by reference."""
    cluster, read_own = wiring.settings.get_cluster(node.cluster), wiring.secrets.resolve
    target = build_etcd_target(cluster, cluster.members[0])
    kubeconfig = cluster.kubernetes.kubeconfig if cluster.kubernetes else ""
    paths = dict(locate_server_credentials(list_credentials(target, kubeconfig), target, kubeconfig, cluster))
    is_renewed, files = partial(is_renewal, wiring.certificate_reader), dict[str, bytes]()

    def read_server_file(reference: str) -> bytes:
        return b"".join(wiring.hosts.read(node, Command(("cat", "--", paths[reference]), is_secret=True)))

    if target.cert in paths and target.cert != target.key:
        certificate = read_server_file(target.cert)
        if is_renewed(read_own(target.cert) + read_own(target.ca), certificate):
            files = {target.cert: certificate, target.key: read_server_file(target.key)}
    if kubeconfig in paths:
        own = read_own(kubeconfig)
        if (new := renew_kubeconfig(own, read_server_file(kubeconfig), is_renewed)) != own:
            files[kubeconfig] = new
    return files


def renew_kubeconfig(own: bytes, of_server: bytes, is_renewed: Callable[[bytes, bytes], bool]) -> bytes:
    """Replace the certificate and its key, and keep the address."""
    old, new = (dict(KUBECONFIG_DATA.findall(each)) for each in (own, of_server))
    if not len(old) == len(new) == 3:
        return own
    chain = base64.b64decode(old[b"client-certificate"]) + base64.b64decode(old[b"certificate-authority"])
    if not is_renewed(chain, base64.b64decode(new[b"client-certificate"])):
        return own
    own = own.replace(old[b"client-certificate"], new[b"client-certificate"])
    return own.replace(old[b"client-key"], new[b"client-key"])


def is_renewal(reader: Certificates, own_chain: bytes, offered: bytes) -> bool:
    """Tell whether a certificate is ours with a later end. One of another user or another authority is not."""
    own_pems, offered_pems = find_certificates(own_chain), find_certificates(offered)
    old, new = (reader.read(pems[0]) if pems else None for pems in (own_pems, offered_pems))
    if not (old and new) or new.subject != old.subject or new.not_after <= old.not_after:
        return False
    return bool(reader.find_issuer(offered_pems[0], own_pems))


def replace_files(wiring: Wiring, cluster: str, server: str, by_reference: dict[str, bytes]) -> None:
    files = {get_reference_path(reference): data for reference, data in by_reference.items()}
    ticket = Ticket(make_operation_id("renew"), 1, 1, "renew", "daemon")
    with seal_outcome(wiring.settings.operations, wiring.journals, ticket.operation, "renewed", {"cluster": cluster}):
        wiring.record_action(
            ticket, server, ("copy", *files), lambda: wiring.credential_files.replace(files, ticket.operation)
        )
