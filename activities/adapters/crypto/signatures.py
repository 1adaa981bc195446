"""Sign with the key of this machine, and verify SSH signatures (cryptography)."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_ssh_private_key,
)

from activities.durable_files import create_file, make_private_directory
from activities.path_checks import path_exists
from quorate.common.errors import Denied, NotApproved
from quorate.common.ssh_signatures import SshSignature, decode_public_key, format_signature, unpack_strings

# The signing key of a machine: Ed25519, in an OpenSSH key file that only its owner can read.

KIND, HASHED = "ssh-ed25519", "sha512"


@dataclass(frozen=True, slots=True)
class Ed25519SigningKey:
    private: Ed25519PrivateKey

    @property
    def public_key(self) -> str:
        return self.private.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()

    def sign(self, namespace: str, message: bytes) -> str:
        to_sign = SshSignature(self.public_key, namespace, HASHED, KIND, b"")
        return format_signature(replace(to_sign, raw=self.private.sign(to_sign.covers(message))))


def generate_signing_key() -> Ed25519SigningKey:
    return Ed25519SigningKey(Ed25519PrivateKey.generate())


def find_public_key(path: Path, load_key: Callable[[], Ed25519SigningKey]) -> str:
    """Return the public key; "" if there is none. No key is created."""
    try:
        return load_key().public_key if path_exists(path) else ""
    except Denied, OSError:
        return ""  # `doctor` names the cause; a restore must not depend on this key


def load_signing_key(path: Path) -> Ed25519SigningKey:
    """Load the key, or create it if there is none. Denied if it cannot be read, written or trusted."""
    try:
        text = path.read_bytes() if path_exists(path) else create_signing_key(path)
        private = load_ssh_private_key(text, None)
    except (OSError, ValueError, TypeError) as error:
        raise Denied(f"the signing key for manifests, {path}, cannot be used: {error}") from error
    if not isinstance(private, Ed25519PrivateKey):
        raise Denied(f"the signing key for manifests, {path}, is not of the type {KIND}")
    return Ed25519SigningKey(private)


def create_signing_key(path: Path) -> bytes:
    """Create the file completely or not at all. If two processes create it, the first one wins."""
    make_private_directory(path.parent)
    text = Ed25519PrivateKey.generate().private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption())
    try:
        create_file(path, text)
    except FileExistsError:
        return path.read_bytes()
    return text


# Verify SSH signatures with `cryptography`, so that a worker needs no ssh-keygen.

CURVES: dict[bytes, tuple[ec.EllipticCurve, hashes.HashAlgorithm]] = {
    b"nistp256": (ec.SECP256R1(), hashes.SHA256()),
    b"nistp384": (ec.SECP384R1(), hashes.SHA384()),
    b"nistp521": (ec.SECP521R1(), hashes.SHA512()),
}
LIBRARY_ERRORS = (InvalidSignature, UnsupportedAlgorithm, ValueError, TypeError, KeyError, IndexError, OverflowError)


@dataclass(frozen=True, slots=True)
class SshSignatures:
    def prove(self, signature: SshSignature, message: bytes) -> None:
        try:
            VERIFIERS[signature.key.split()[0]](
                unpack_strings(decode_public_key(signature.key)), signature, signature.covers(message)
            )
        except LIBRARY_ERRORS as error:
            raise NotApproved("the signature does not match: it is for other data or from another key") from error


def verify_ed25519(key: list[bytes], signature: SshSignature, data: bytes) -> None:
    ed25519.Ed25519PublicKey.from_public_bytes(key[1]).verify(signature.raw, data)


def verify_ecdsa(key: list[bytes], signature: SshSignature, data: bytes) -> None:
    curve, hashed = CURVES[key[1]]
    r, s = (int.from_bytes(each, signed=True) for each in unpack_strings(signature.raw))
    if min(r, s) < 0:  # OpenSSH refuses a number that lacks its leading zero
        raise InvalidSignature
    ec.EllipticCurvePublicKey.from_encoded_point(curve, key[2]).verify(
        encode_dss_signature(r, s), data, ec.ECDSA(hashed)
    )


def verify_rsa(key: list[bytes], signature: SshSignature, data: bytes) -> None:
    exponent, modulus = (int.from_bytes(each) for each in key[1:])
    hashed = hashes.SHA512() if signature.algorithm.endswith("512") else hashes.SHA256()
    raw = signature.raw.rjust((modulus.bit_length() + 7) // 8, b"\0")  # leading zeros may be missing
    rsa.RSAPublicNumbers(exponent, modulus).public_key().verify(raw, data, padding.PKCS1v15(), hashed)


VERIFIERS: dict[str, Callable[[list[bytes], SshSignature, bytes], None]] = {
    "ssh-ed25519": verify_ed25519,
    "sk-ssh-ed25519@openssh.com": verify_ed25519,
    "ecdsa-sha2-nistp256": verify_ecdsa,
    "ecdsa-sha2-nistp384": verify_ecdsa,
    "ecdsa-sha2-nistp521": verify_ecdsa,
    "sk-ecdsa-sha2-nistp256@openssh.com": verify_ecdsa,
    "ssh-rsa": verify_rsa,
}
