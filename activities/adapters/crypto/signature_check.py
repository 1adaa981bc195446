"""Verify SSH signatures with `cryptography`, so that a worker needs no ssh-keygen."""

from collections.abc import Callable
from dataclasses import dataclass

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature

from quorate.errors import NotApproved
from quorate.ssh_signatures import SshSignature, decode_public_key, unpack_strings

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
