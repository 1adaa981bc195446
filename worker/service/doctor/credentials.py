"""Checks of certificates, kubeconfigs and API servers."""

import shlex
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from quorate.errors import QuorateError

if TYPE_CHECKING:
    from quorate.inventory.models import Cluster
    from worker.runtime.wiring import Wiring

from worker.service.doctor.check import DoctorCheck, format_manual_remedy, run_check

FOR_EVER = 2**64 - 1
EXPIRY = timedelta(days=14)
VALID_UNTIL = "valid until "
RENEW = "issue a new certificate and replace the file"


def check_certificates(wiring: "Wiring", name: str, cluster: "Cluster") -> Iterator[DoctorCheck]:
    from quorate.remote.command import list_ssh_certificates

    if cluster.etcd.tls:
        yield check_certificate_file(wiring, f"{name} ca", cluster.etcd.tls.ca)
        own = cluster.etcd.tls.cert
        yield name_rotation(check_certificate_file(wiring, f"{name} cert", own), own, name)
    if cluster.kubernetes:
        own = cluster.kubernetes.kubeconfig
        yield name_rotation(check_kubeconfig(wiring, f"{name} kubeconfig", own), own, name)
        yield from check_api_servers(wiring, name, cluster, cluster.kubernetes.api_urls)
    for certificate in list_ssh_certificates(cluster):
        about = f"{name} ssh" if certificate == cluster.ssh.certificate else f"{name} ssh {certificate}"
        yield check_ssh_certificate(wiring, about, certificate)


def name_rotation(check: DoctorCheck, reference: str, cluster: str) -> DoctorCheck:
    """Name the command that renews Quorate's own certificates, if one in a file ends soon."""
    ends = not check.ok and check.said.startswith(VALID_UNTIL) and reference.startswith("file:")
    return replace(check, next=f"quorate rotate-certificates {cluster}") if ends else check


def check_api_servers(
    wiring: "Wiring", name: str, cluster: "Cluster", urls: tuple[str, ...]
) -> Iterator[DoctorCheck]:
    """Check all API servers at the same time."""
    from worker.service.doctor.etcd_pin import check_etcd_pin
    from worker.service.doctor.kubernetes import describe_api_rights

    remedy = format_manual_remedy("set the kubeconfig of an administrator in `kubernetes`")

    def asked(url: str) -> DoctorCheck:
        return run_check(
            "kubeconfig", f"{name} {url}", lambda: describe_api_rights(wiring, name, cluster, url), remedy
        )

    with ThreadPoolExecutor(len(urls)) as pool:
        yield from pool.map(asked, urls)
    yield from check_etcd_pin(wiring, name, cluster, urls)


def check_certificate_file(wiring: "Wiring", about: str, reference: str) -> DoctorCheck:
    """Fail if the certificate has expired or will expire within two weeks."""
    try:
        return check_certificate_expiry(about, reference, wiring.secrets.resolve(reference))
    except QuorateError as error:
        return DoctorCheck(
            "certificate",
            about,
            ok=False,
            said=str(error),
            next=format_manual_remedy(f"store a certificate at {reference}"),
        )


def quote_reference(reference: str) -> str:
    return shlex.quote(reference.removeprefix("file:"))


def check_kubeconfig(wiring: "Wiring", about: str, reference: str) -> DoctorCheck:
    """Check the certificate or the token in a kubeconfig."""
    from activities.adapters.kubeconfig_files import read_kubeconfig
    from quorate.kubernetes.kubeconfig import read_token_expiry

    remedy = format_manual_remedy(f"store a kubeconfig at {reference}")
    try:
        found = read_kubeconfig(wiring.secrets, reference)
    except QuorateError as error:
        return DoctorCheck("certificate", about, ok=False, said=str(error), next=remedy)
    if found.certificate:
        return check_certificate_expiry(about, reference, found.certificate.data)
    if (ends := read_token_expiry(found.token.data)) is None:
        return DoctorCheck("certificate", about, ok=True, said="it uses a token that names no expiry date", note=True)
    until = datetime.fromtimestamp(ends, UTC)
    ok = until - datetime.now(UTC) > EXPIRY
    return DoctorCheck(
        "certificate", about, ok=ok, said=f"its token expires at {until:%Y-%m-%d %H:%M}Z", next="" if ok else remedy
    )


def check_certificate_expiry(about: str, reference: str, pem: bytes) -> DoctorCheck:
    from cryptography import x509

    try:
        found = x509.load_pem_x509_certificate(pem)
    except ValueError:
        return DoctorCheck("certificate", about, ok=False, said=f"{reference} is not a PEM certificate")
    until = found.not_valid_after_utc
    ok = until - datetime.now(UTC) > EXPIRY
    look = f"openssl x509 -noout -subject -issuer -enddate -in {quote_reference(reference)}  # {RENEW}"
    remedy = (
        look
        if reference.startswith("file:") and not about.endswith("kubeconfig")
        else format_manual_remedy(f"{RENEW}: {reference}")
    )
    return DoctorCheck("certificate", about, ok=ok, said=f"{VALID_UNTIL}{until:%Y-%m-%d}", next="" if ok else remedy)


def check_ssh_certificate(wiring: "Wiring", about: str, reference: str) -> DoctorCheck:
    """Fail only if the SSH certificate has expired: these are often issued for one day."""
    from cryptography.hazmat.primitives.serialization import SSHCertificate, load_ssh_public_identity

    try:
        found = load_ssh_public_identity(wiring.secrets.resolve(reference).strip())
    except QuorateError as error:
        return DoctorCheck(
            "certificate",
            about,
            ok=False,
            said=str(error),
            next=format_manual_remedy(f"store a certificate at {reference}"),
        )
    except ValueError:
        found = None
    if not isinstance(found, SSHCertificate):
        return DoctorCheck("certificate", about, ok=False, said=f"{reference} is not an OpenSSH certificate")
    if found.valid_before == FOR_EVER:
        return DoctorCheck("certificate", about, ok=True, said="the certificate never expires")
    until = datetime.fromtimestamp(found.valid_before, UTC)
    ok = until > datetime.now(UTC)
    look = f"ssh-keygen -L -f {quote_reference(reference)}  # {RENEW}"
    remedy = look if reference.startswith("file:") else format_manual_remedy(f"{RENEW}: {reference}")
    return DoctorCheck(
        "certificate", about, ok=ok, said=f"valid until {until:%Y-%m-%d %H:%MZ}", next="" if ok else remedy
    )
