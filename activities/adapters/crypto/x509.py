"""Read certificates, and issue or renew one like an old one (cryptography)."""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from hashlib import sha256
from ipaddress import ip_address

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.asymmetric.types import CertificateIssuerPrivateKeyTypes, PublicKeyTypes

from quorate.common.errors import Corrupt, Denied, Refusal
from quorate.node.facts.certificates import (
    KUBEADM_AUTHORITIES,
    Certificate,
    Validity,
    choose_successor_validity,
    choose_validity,
)
from quorate.node.tls.leaf_renewal import RSA_BITS_MIN

# Read certificates.

UNREADABLE_ERRORS = (ValueError, TypeError, x509.InvalidVersion, UnsupportedAlgorithm)
EXTENSION_ERRORS = (
    x509.ExtensionNotFound,
    x509.DuplicateExtension,
    x509.UnsupportedGeneralNameType,
    *UNREADABLE_ERRORS,
)


class X509Reader:
    """Implements the port Certificates."""

    def read(self, pem: str) -> Certificate | None:
        """Parse a certificate; None if it is invalid."""
        try:
            found = x509.load_pem_x509_certificate(pem.encode())
            return Certificate(
                subject=found.subject.rfc4514_string(),
                not_before=found.not_valid_before_utc.timestamp(),
                not_after=found.not_valid_after_utc.timestamp(),
                names=read_alternative_names(found),
                authority=is_authority(found),
                serial=format_serial(found),
                public_key=sha256(encode_public_key(found.public_key())).hexdigest(),
                issuer=found.issuer.rfc4514_string(),
            )
        except UNREADABLE_ERRORS:
            return None

    def find_issuer(self, pem: str, authorities: Iterable[str]) -> str:
        """Return the hash of the public key of the authority that has signed a certificate; "" if none of these."""
        for leaf in parse_certificates((pem.encode(),)):
            for each in parse_certificates(map(str.encode, authorities)):
                if is_authority(each) and has_signed(each, leaf):
                    return sha256(encode_public_key(each.public_key())).hexdigest()
            break
        return ""

    def signs(self, key: bytes, certificates: Iterable[bytes]) -> bool:
        """Whether a file is the private key of a CA whose certificate is among these."""
        if b"PRIVATE KEY-----" not in key:
            return False
        try:
            # Nothing is signed with this key, so the slow check of its primes is not needed.
            private = serialization.load_pem_private_key(key, None, unsafe_skip_rsa_key_validation=True)
            public = encode_public_key(private.public_key())
        except UNREADABLE_ERRORS:
            return False
        return any(
            is_authority(each) and encode_public_key(each.public_key()) == public
            for each in parse_certificates(certificates)
        )


def format_serial(found: x509.Certificate) -> str:
    """Format the serial number as `openssl x509 -serial` does: whole bytes."""
    digits = f"{found.serial_number:X}"
    return digits.zfill(len(digits) + len(digits) % 2)


def has_signed(authority: x509.Certificate, leaf: x509.Certificate) -> bool:
    try:
        leaf.verify_directly_issued_by(authority)
    except (InvalidSignature, *UNREADABLE_ERRORS):
        return False
    return True


def encode_public_key(key: PublicKeyTypes) -> bytes:
    return key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)


def parse_certificates(pems: Iterable[bytes]) -> Iterator[x509.Certificate]:
    for pem in pems:
        with suppress(*UNREADABLE_ERRORS):
            yield from x509.load_pem_x509_certificates(pem)


def read_alternative_names(found: x509.Certificate) -> tuple[str, ...]:
    with suppress(*EXTENSION_ERRORS):
        said = found.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        addresses = said.get_values_for_type(x509.IPAddress)
        return (*said.get_values_for_type(x509.DNSName), *map(str, addresses))
    return ()


def is_authority(found: x509.Certificate) -> bool:
    """Return whether Go takes it for an authority. One of version 1 only has to sign itself."""
    if found.version is x509.Version.v1:
        return has_signed(found, found)
    with suppress(*EXTENSION_ERRORS):
        return bool(found.extensions.get_extension_for_class(x509.BasicConstraints).value.ca)
    return False


# Issue a certificate like an old one, with other names, under an authority whose key is at hand (cryptography).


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


# Compose a certificate like an old one, for a new key, so that any program may sign it (cryptography).

SEQUENCE, BIT_STRING = 0x30, 0x03
UNKNOWN_KEY = "the key is neither RSA nor EC nor Ed25519"
# Both follow from the keys, which are new.
KEY_IDENTIFIERS = (x509.SubjectKeyIdentifier, x509.AuthorityKeyIdentifier)


@dataclass(frozen=True, slots=True)
class UnsignedCertificate:
    """The part of a certificate that is signed, and the algorithm of the signature, both in DER."""

    body: bytes
    algorithm: bytes
    authority: x509.Certificate
    chain: str  # what follows the certificate in its file

    def complete(self, signature: bytes) -> str:
        """Return the certificate with its chain in PEM; Corrupt if the signature is not the authority's."""
        der = encode_der(SEQUENCE, self.body + self.algorithm + encode_der(BIT_STRING, b"\0" + signature))
        try:
            made = x509.load_der_x509_certificate(der)
        except UNREADABLE_ERRORS as error:
            raise Corrupt(f"the new certificate cannot be read: {error}") from error
        if not has_signed(self.authority, made):
            raise Corrupt("the signature on the new certificate is not that of its authority")
        return made.public_bytes(serialization.Encoding.PEM).decode() + self.chain


class X509Composer:
    """Implements the port CertificateComposer."""

    def describe_key(self, pem: str) -> str:
        key = x509.load_pem_x509_certificate(pem.encode()).public_key()
        if isinstance(key, rsa.RSAPublicKey):
            return f"rsa:{key.key_size}"
        if isinstance(key, ec.EllipticCurvePublicKey):
            return f"ec:{key.curve.name}"
        return "ed25519"

    def compose(
        self,
        old: str,
        public_key: bytes,
        authorities: str,
        adds: Iterable[str],
        now: float,
        successor: str = "",
        *,
        kubeadm: bool = False,
    ) -> UnsignedCertificate:
        leaf, *chain = parse_certificates((old.encode(),))
        former = find_authority(leaf, authorities)
        signer = x509.load_pem_x509_certificate(successor.encode()) if successor else former
        valid = choose_validity(
            read_validity(leaf), read_validity(former), now, successor=read_validity(signer), kubeadm=kubeadm
        )
        if valid.ends <= now:
            raise Refusal("the authority itself has expired")
        return compose_certificate(leaf, public_key, signer, tuple(adds), valid, () if successor else chain)

    def make_authority(self, old: str, now: float) -> tuple[bytes, str]:
        former = x509.load_pem_x509_certificate(old.encode())
        key, name, valid = (
            make_key_like(former.public_key()),
            rename_authority(former.subject, now),
            choose_successor_validity(read_validity(former), now),
        )
        builder = (
            x509.CertificateBuilder()
            .subject_name(name)
            .issuer_name(name)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(datetime.fromtimestamp(valid.begins, UTC))
            .not_valid_after(datetime.fromtimestamp(valid.ends, UTC))
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        )
        for extension in former.extensions:
            if not isinstance(extension.value, KEY_IDENTIFIERS):
                builder = builder.add_extension(extension.value, extension.critical)
        if former.version is x509.Version.v1:  # the new one has version 3, in which an authority has to say so
            builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        return encode_private_key(key), sign_with(builder, key).public_bytes(serialization.Encoding.PEM).decode()

    def sign(self, body: bytes, key: bytes) -> bytes:
        try:
            found = serialization.load_pem_private_key(key, None)
        except UNREADABLE_ERRORS as error:
            raise Denied("the authority's key cannot be read: it has to be PEM without a password") from error
        if isinstance(found, rsa.RSAPrivateKey):
            return found.sign(body, PKCS1v15(), hashes.SHA256())
        if isinstance(found, ec.EllipticCurvePrivateKey):
            return found.sign(body, ec.ECDSA(hashes.SHA256()))
        if isinstance(found, ed25519.Ed25519PrivateKey):
            return found.sign(body)
        raise Denied(UNKNOWN_KEY)

    def make_key(self, old: str) -> tuple[bytes, bytes]:
        key = make_key_like(x509.load_pem_x509_certificate(old.encode()).public_key())
        public = key.public_key().public_bytes(
            serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
        )
        return encode_private_key(key), public


def find_authority(leaf: x509.Certificate, authorities: str) -> x509.Certificate:
    """Find the authority that has signed a certificate; of one that was extended, the later certificate."""
    found = [each for each in parse_certificates((authorities.encode(),)) if has_signed(each, leaf)]
    if not found:
        raise Refusal("the authority that has signed the old certificate is not there")
    return max(found, key=lambda each: each.not_valid_after_utc)


def compose_certificate(
    leaf: x509.Certificate,
    public_key: bytes,
    authority: x509.Certificate,
    adds: tuple[str, ...],
    valid: Validity,
    chain: Iterable[x509.Certificate],
) -> UnsignedCertificate:
    """Compose a certificate like `leaf` for another key; `adds` are further names and addresses."""
    dummy = make_key_like(authority.public_key())  # its signature is replaced; the algorithm's name is needed
    builder = (
        x509.CertificateBuilder()
        .subject_name(leaf.subject)
        .issuer_name(authority.subject)
        .public_key(serialization.load_pem_public_key(public_key))  # type: ignore[arg-type]
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.fromtimestamp(valid.begins, UTC))
        .not_valid_after(datetime.fromtimestamp(valid.ends, UTC))
    )
    for extension in leaf.extensions:
        if not isinstance(extension.value, KEY_IDENTIFIERS):
            builder = builder.add_extension(add_names(extension.value, adds), extension.critical)
    if adds and not any(isinstance(each.value, x509.SubjectAlternativeName) for each in leaf.extensions):
        builder = builder.add_extension(x509.SubjectAlternativeName(map(build_general_name, adds)), critical=False)
    builder = builder.add_extension(build_authority_identifier(authority), critical=False)
    made = sign_with(builder, dummy)
    body = made.tbs_certificate_bytes
    rest = made.public_bytes(serialization.Encoding.DER).partition(body)[2]
    return UnsignedCertificate(
        body,
        rest[: 2 + rest[1]],
        authority,
        "".join(each.public_bytes(serialization.Encoding.PEM).decode() for each in chain),
    )


def sign_with(builder: x509.CertificateBuilder, key: CertificateIssuerPrivateKeyTypes) -> x509.Certificate:
    return builder.sign(key, None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256())


def encode_private_key(key: CertificateIssuerPrivateKeyTypes) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def rename_authority(subject: x509.Name, now: float) -> x509.Name:
    """Put the time into the common name: some clients try only the first of two authorities with one subject."""
    common = x509.NameOID.COMMON_NAME
    former = next((str(each.value) for each in subject if each.oid == common), "etcd-ca")
    stem = re.sub(r"@\d+$", "", former).encode()[:50].decode(errors="ignore")  # a common name has 64 bytes
    return x509.Name(
        [*(each for each in subject if each.oid != common), x509.NameAttribute(common, f"{stem}@{now:.0f}")]
    )


def read_validity(found: x509.Certificate) -> Validity:
    return Validity(found.not_valid_before_utc.timestamp(), found.not_valid_after_utc.timestamp())


def make_key_like(key: PublicKeyTypes) -> CertificateIssuerPrivateKeyTypes:
    if isinstance(key, rsa.RSAPublicKey):
        return rsa.generate_private_key(public_exponent=65537, key_size=max(key.key_size, RSA_BITS_MIN))
    if isinstance(key, ec.EllipticCurvePublicKey):
        return ec.generate_private_key(key.curve)
    if isinstance(key, ed25519.Ed25519PublicKey):
        return ed25519.Ed25519PrivateKey.generate()
    raise Refusal(UNKNOWN_KEY)


def add_names(value: x509.ExtensionType, adds: Iterable[str]) -> x509.ExtensionType:
    if not isinstance(value, x509.SubjectAlternativeName):
        return value
    return x509.SubjectAlternativeName([*value, *map(build_general_name, adds)])


def build_general_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def build_authority_identifier(authority: x509.Certificate) -> x509.AuthorityKeyIdentifier:
    try:
        own = authority.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    except x509.ExtensionNotFound:
        return x509.AuthorityKeyIdentifier.from_issuer_public_key(authority.public_key())  # type: ignore[arg-type]
    return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(own)


def encode_der(tag: int, content: bytes) -> bytes:
    """Encode one DER value."""
    size = len(content)
    if size < 0x80:
        return bytes((tag, size)) + content
    length = size.to_bytes((size.bit_length() + 7) // 8, "big")
    return bytes((tag, 0x80 | len(length))) + length + content
