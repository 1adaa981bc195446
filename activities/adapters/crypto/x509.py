"""Read certificates with cryptography."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from hashlib import sha256

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes

from quorate.node.facts.certificates import Certificate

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
