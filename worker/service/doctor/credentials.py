"""Checks of certificates, kubeconfigs and API servers, and of the version of etcd that kubeadm pins."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import UTC, datetime, timedelta

lazy from cryptography import x509
lazy from cryptography.hazmat.primitives.serialization import SSHCertificate, load_ssh_public_identity

from activities.adapters.local.credential_files import read_kubeconfig
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.errors import QuorateError, Refusal, Unreachable
from quorate.common.times import format_utc_minute
from quorate.inventory.models import Cluster
from quorate.kubernetes.kubeconfig import read_token_expiry
from quorate.node.supervision.supervised_processes import build_process_probe, get_etcd_process
from quorate.remote.command import Node, build_node, list_ssh_certificates
from quorate.remote.sudo_log import describe_sudo_log
from quorate.rolling import upgrade_gates
from worker.runtime.wiring import Wiring
from worker.service.doctor.check import DoctorCheck, WarningText, advise_editing_inventory, run_check
lazy from worker.runtime.credential_expiry import FOR_EVER

EXPIRY = timedelta(days=14)
RENEW = "issue a new certificate and replace the file"


def check_certificates(wiring: Wiring, name: str, cluster: Cluster) -> Iterator[DoctorCheck]:
    from_server = advise("page", "distributions", comment="says how Quorate gets the newer certificates of a server")
    renewal = from_server if cluster.distribution else advise("rotate-certificates", name)
    if cluster.etcd.tls and cluster.etcd.tls.ca:
        yield check_certificate_file(wiring, f"{name} ca", cluster.etcd.tls.ca)
    if cluster.etcd.tls and (reference := cluster.etcd.tls.cert):
        yield advise_rotation(check_certificate_file(wiring, f"{name} cert", reference), reference, renewal)
    if cluster.kubernetes:
        reference = cluster.kubernetes.kubeconfig
        yield advise_rotation(check_kubeconfig(wiring, f"{name} kubeconfig", reference), reference, renewal)
        yield from check_api_servers(wiring, name, cluster, cluster.kubernetes.api_urls)
    for certificate in list_ssh_certificates(cluster):
        subject = (
            f"{name} ssh" if cluster.ssh and certificate == cluster.ssh.certificate else f"{name} ssh {certificate}"
        )
        yield check_ssh_certificate(wiring, subject, certificate)


def advise_rotation(check: DoctorCheck, reference: str, renewal: Advice) -> DoctorCheck:
    """Advise the renewal of Quorate's own certificates, if one in a file ends soon."""
    return replace(check, advice=renewal) if check.ends_soon and reference.startswith("file:") else check


def check_api_servers(wiring: Wiring, name: str, cluster: Cluster, urls: tuple[str, ...]) -> Iterator[DoctorCheck]:
    """Check all API servers at the same time."""
    remedy = advise_editing_inventory("set the kubeconfig of an administrator in `kubernetes`")

    def check_rights(url: str) -> DoctorCheck:
        return run_check(
            "kubeconfig", f"{name} {url}", lambda: describe_api_rights(wiring, name, cluster, url), remedy
        )

    with ThreadPoolExecutor(len(urls)) as pool:
        yield from pool.map(check_rights, urls)
    yield from check_etcd_pin(wiring, name, cluster, urls)


def check_certificate_file(wiring: Wiring, subject: str, reference: str) -> DoctorCheck:
    """Fail if the certificate has expired or will expire within two weeks."""
    try:
        return check_certificate_expiry(subject, reference, wiring.secrets.resolve(reference))
    except QuorateError as error:
        return report_unreadable_certificate(subject, reference, error)


def report_unreadable_certificate(subject: str, reference: str, error: QuorateError) -> DoctorCheck:
    advice = advise_editing_inventory(f"store a certificate at {reference}")
    return DoctorCheck("certificate", subject, ok=False, evidence=str(error), advice=advice)


def check_kubeconfig(wiring: Wiring, subject: str, reference: str) -> DoctorCheck:
    """Check the certificate or the token in a kubeconfig."""
    remedy = advise_editing_inventory(f"store a kubeconfig at {reference}")
    try:
        kubeconfig = read_kubeconfig(wiring.secrets, reference)
    except QuorateError as error:
        return DoctorCheck("certificate", subject, ok=False, evidence=str(error), advice=remedy)
    if kubeconfig.certificate:
        return check_certificate_expiry(subject, reference, kubeconfig.certificate.data, is_embedded=True)
    if (expires_at := read_token_expiry(kubeconfig.token.data)) is None:
        return DoctorCheck(
            "certificate", subject, ok=True, evidence="it uses a token that names no expiry date", is_note=True
        )
    until = datetime.fromtimestamp(expires_at, UTC)
    ok = until - datetime.now(UTC) > EXPIRY
    return DoctorCheck(
        "certificate",
        subject,
        ok=ok,
        evidence=f"its token expires at {format_utc_minute(until)}",
        advice=NO_ADVICE if ok else remedy,
    )


def check_certificate_expiry(subject: str, reference: str, pem: bytes, *, is_embedded: bool = False) -> DoctorCheck:
    """Check the last day of a certificate. `openssl` cannot show one that is embedded in a kubeconfig."""
    try:
        certificate = x509.load_pem_x509_certificate(pem)
    except ValueError:
        return DoctorCheck("certificate", subject, ok=False, evidence=f"{reference} is not a PEM certificate")
    until = certificate.not_valid_after_utc
    ok = until - datetime.now(UTC) > EXPIRY
    show_certificate = Advice(
        "openssl x509 -noout -subject -issuer -enddate -in", (reference.removeprefix("file:"),), RENEW
    )
    remedy = (
        show_certificate
        if reference.startswith("file:") and not is_embedded
        else advise_editing_inventory(f"{RENEW}: {reference}")
    )
    return DoctorCheck(
        "certificate",
        subject,
        ok=ok,
        evidence=f"valid until {until:%Y-%m-%d}",
        advice=NO_ADVICE if ok else remedy,
        ends_soon=not ok,
    )


def check_ssh_certificate(wiring: Wiring, subject: str, reference: str) -> DoctorCheck:
    """Fail only if the SSH certificate has expired: these are often issued for one day."""
    try:
        certificate = load_ssh_public_identity(wiring.secrets.resolve(reference).strip())
    except QuorateError as error:
        return report_unreadable_certificate(subject, reference, error)
    except ValueError:
        certificate = None
    if not isinstance(certificate, SSHCertificate):
        return DoctorCheck("certificate", subject, ok=False, evidence=f"{reference} is not an OpenSSH certificate")
    if certificate.valid_before == FOR_EVER:
        return DoctorCheck("certificate", subject, ok=True, evidence="the certificate never expires")
    until = datetime.fromtimestamp(certificate.valid_before, UTC)
    ok = until > datetime.now(UTC)
    show_certificate = Advice("ssh-keygen -L -f", (reference.removeprefix("file:"),), RENEW)
    remedy = show_certificate if reference.startswith("file:") else advise_editing_inventory(f"{RENEW}: {reference}")
    return DoctorCheck(
        "certificate",
        subject,
        ok=ok,
        evidence=f"valid until {format_utc_minute(until)}",
        advice=NO_ADVICE if ok else remedy,
    )


# Checks of Kubernetes: our rights, machines with only an API server, and the version of etcd that kubeadm pins.


def describe_api_rights(wiring: Wiring, name: str, cluster: Cluster, url: str) -> str:
    """Describe our rights. Refusal if one is missing. A server that is down is no fault of the kubeconfig."""
    try:
        wiring.api_rights.check(name, cluster, url, for_changes=True)
    except Unreachable as error:
        if not error.retryable:
            raise
        return WarningText(f"the permissions are unknown: {error}")
    return "the kubeconfig has the permissions to verify a restore"


def check_api_machine(wiring: Wiring, node: Node, process: str) -> str:
    """Log in to a machine that has an API server and no member, and find that server."""
    seen = wiring.hosts.survey(node, build_process_probe(process))
    unit = seen.units.get(process)
    if unit is None or unit.load != "loaded":
        raise Refusal(f"{node.name} has no {process}")
    if seen.is_sudo_logged:
        return WarningText(f"backups get no files of this machine: {describe_sudo_log(node.name)}")
    description = f"{process} is {unit.state}"
    return description if unit.state == "active" else WarningText(f"the API server does not run: {description}")


def check_etcd_pin(wiring: Wiring, name: str, cluster: Cluster, urls: tuple[str, ...]) -> Iterator[DoctorCheck]:
    """Ask the first API server that answers. The check `kubeconfig` reports those that do not."""
    if not (get_etcd_process(cluster).may_be_from_kubeadm and cluster.kubernetes):
        return
    nodes = [build_node(name, cluster, member) for member in cluster.members]
    for url in urls:
        try:
            with wiring.api_rights.apis.at(cluster.kubernetes.kubeconfig, url, nodes) as api:
                config = api.read_kubeadm_config()
        except QuorateError:
            continue
        yield from judge_etcd_pin(name, config)
        return


def judge_etcd_pin(name: str, config: str) -> Iterator[DoctorCheck]:
    """Fail if a node could not join today. Any other pin is a note."""
    if not (tag := upgrade_gates.read_pinned_tag(config)):
        return
    if failure := upgrade_gates.explain_unstartable_etcd(upgrade_gates.read_kubernetes_minor(config), tag):
        message = f"kubeadm's configuration pins etcd to {tag}, so every join and upgrade fails: {failure}"
        yield DoctorCheck("etcd-pin", name, ok=False, evidence=message, advice=advise("page", "upgrade"))
    else:
        yield DoctorCheck("etcd-pin", name, ok=True, evidence=upgrade_gates.describe_pin(config, tag), is_note=True)
