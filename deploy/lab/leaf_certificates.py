"""A node's own certificates of etcd, signed again with another end."""

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from deploy.lab import cfssl
from deploy.lab.pki import LIFE, SKEW
from deploy.lab.units import KUBE_PKI, get_tls_paths

if TYPE_CHECKING:
    from pathlib import Path

    from deploy.lab.spec import LabSpec, Node


def leaf_certificates(spec: LabSpec, node: Node) -> tuple[str, ...]:
    """Where a node has them."""
    if spec.control_plane == "static-pods":
        return f"{KUBE_PKI}/etcd/server.crt", f"{KUBE_PKI}/etcd/peer.crt"
    if spec.shape == "cfssl":
        return (cfssl.resolve_path(cfssl.CERT),)
    return tuple(dict.fromkeys(get_tls_paths(spec, node, pair).cert for pair in ("server", "peer")))


def sign_again(folder: Path, cert: str, ends: datetime | None = None) -> str:
    """The same certificate for the same key, by the authority in this folder; for a year if not told."""
    old, issuer = (x509.load_pem_x509_certificate(pem) for pem in (cert.encode(), (folder / "ca.crt").read_bytes()))
    key = serialization.load_pem_private_key((folder / "ca.key").read_bytes(), None)
    ends = ends or datetime.now(UTC) + LIFE
    builder = (
        x509.CertificateBuilder()
        .subject_name(old.subject)
        .issuer_name(issuer.subject)
        .public_key(old.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(ends - LIFE - SKEW)
        .not_valid_after(ends)
    )
    for extension in old.extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    signed = builder.sign(key, hashes.SHA256())  # type: ignore[arg-type]
    return signed.public_bytes(serialization.Encoding.PEM).decode()
