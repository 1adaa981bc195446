"""Issue a certificate like an old one, with other names, under an authority whose key is at hand (cryptography)."""

from datetime import UTC, datetime

from cryptography import x509
from cryptography.hazmat.primitives import serialization

from activities.adapters.crypto.x509 import UNREADABLE_ERRORS
from activities.adapters.crypto.x509_renewal import (
    KEY_IDENTIFIERS,
    X509Composer,
    build_authority_identifier,
    build_general_name,
    find_authority,
    read_validity,
    sign_with,
)
from quorate.errors import Refusal
from quorate.node.facts.certificates import KUBEADM_AUTHORITIES, choose_validity


class X509Issuer:
    """Implements the port CertificateIssuer."""

    def make_key(self, old: str) -> tuple[bytes, bytes]:
        return X509Composer().make_key(old)

    def issue_like(
        self,
        old: str,
        authority: str,
        key: bytes,
        *,
        names: tuple[str, ...],
        common_name: str,
        public_key: bytes,
        now: float,
    ) -> str:
        leaf = x509.load_pem_x509_certificate(old.encode())
        signer = find_authority(leaf, authority)
        signer_name = signer.subject.rfc4514_string()
        valid = choose_validity(
            read_validity(leaf), read_validity(signer), now, kubeadm=signer_name in KUBEADM_AUTHORITIES
        )
        if valid.ends <= now:
            raise Refusal(f"the certificate authority {signer_name} has expired, so it cannot sign for new machines")
        try:
            builder = (
                x509.CertificateBuilder()
                .subject_name(replace_common_name(leaf.subject, common_name))
                .issuer_name(signer.subject)
                .public_key(serialization.load_pem_public_key(public_key) if public_key else leaf.public_key())  # type: ignore[arg-type]
                .serial_number(x509.random_serial_number())
                .not_valid_before(datetime.fromtimestamp(valid.begins, UTC))
                .not_valid_after(datetime.fromtimestamp(valid.ends, UTC))
                .add_extension(build_authority_identifier(signer), critical=False)
            )
            for extension in leaf.extensions:
                if not isinstance(extension.value, (*KEY_IDENTIFIERS, x509.SubjectAlternativeName)):
                    builder = builder.add_extension(extension.value, extension.critical)
            if alternative_names := [*map(build_general_name, names), *list_other_names(leaf)]:
                builder = builder.add_extension(x509.SubjectAlternativeName(alternative_names), critical=False)
            certificate = sign_with(builder, serialization.load_pem_private_key(key, None))  # type: ignore[arg-type]
        except UNREADABLE_ERRORS as error:
            raise Refusal(f"no certificate like {leaf.subject.rfc4514_string()} can be issued: {error}") from error
        return certificate.public_bytes(serialization.Encoding.PEM).decode()


def replace_common_name(subject: x509.Name, common_name: str) -> x509.Name:
    if not common_name:
        return subject
    others = (each for each in subject if each.oid != x509.NameOID.COMMON_NAME)
    return x509.Name([*others, x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)])


def list_other_names(leaf: x509.Certificate) -> list[x509.GeneralName]:
    """List the alternative names that are no host, such as a URI."""
    lists = (each.value for each in leaf.extensions if isinstance(each.value, x509.SubjectAlternativeName))
    return [name for names in lists for name in names if not isinstance(name, x509.DNSName | x509.IPAddress)]
