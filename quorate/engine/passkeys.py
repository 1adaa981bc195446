"""Passkeys as SSH keys: turn what a browser returns (WebAuthn) into a signature that `ssh-keygen -Y verify` accepts.

The format is that of OpenSSH's PROTOCOL.u2f. A passkey's application is the host name of the console.

The browser's challenge is the data that `ssh-keygen` would sign. It comes with the page that shows the plan, and is
not fetched again at the touch. The counter is ignored: a passkey that devices share keeps none, and each message is
valid only once.
"""

import base64
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from urllib.parse import urlsplit

from quorate.common.errors import BadInput, NotApproved
from quorate.common.ssh_signatures import (
    PASSKEY_ALGORITHM,
    PASSKEY_TYPE,
    Signer,
    SshSignature,
    build_checked_signature,
    build_signed_data,
    decode_public_key,
    pack_string,
    unpack_strings,
)
from quorate.ports import SignatureVerifier

PASSKEY_HASH = "sha512"
FLAGS_OFFSET, EXTENSIONS_OFFSET = 32, 37  # authenticator data: hash of the host name, flags, counter, extensions
DER_SEQUENCE, DER_INTEGER = 0x30, 0x02


@dataclass(frozen=True, slots=True)
class PasskeyAssertion:
    """The three parts that a browser returns when a passkey has signed, each in base64. Nothing is checked yet."""

    authenticator_data: str
    client_data: str
    signature: str


def build_challenge(namespace: str, message: str) -> str:
    """Return, in base64, the challenge by which a passkey signs the message."""
    return base64.b64encode(build_signed_data(namespace, PASSKEY_HASH, message.encode())).decode()


def is_passkey_for(key: str, origin: str) -> bool:
    """Tell whether a browser can sign with this public key on the pages of the origin."""
    host = (urlsplit(origin).hostname or "").encode()
    return key.startswith(f"{PASSKEY_TYPE} ") and unpack_strings(decode_public_key(key))[-1] == host


def find_passkey_signer(
    assertion: PasskeyAssertion,
    signers: Iterable[Signer],
    verifier: SignatureVerifier,
    *,
    origin: str,
    namespace: str,
    message: str,
) -> tuple[Signer, SshSignature] | None:
    """Try each key, since an assertion names none. NotApproved if the assertion is invalid with any key."""
    for signer in signers:
        if is_passkey_for(signer.key, origin):
            signature = convert_assertion(assertion, key=signer.key, origin=origin, namespace=namespace)
            signature.covers(message.encode())  # a wrong challenge or origin is not the fault of the key
            with suppress(NotApproved):
                verifier.prove(signature, message.encode())
                return signer, signature
    return None


def convert_assertion(assertion: PasskeyAssertion, *, key: str, origin: str, namespace: str) -> SshSignature:
    """Build the SSH signature. BadInput for a damaged part, NotApproved for flags that are not accepted."""
    authenticator_data = decode_part(assertion.authenticator_data)
    if len(authenticator_data) < EXTENSIONS_OFFSET:
        raise BadInput("the answer of the passkey is incomplete")
    # Some browsers on Android escape the slashes, and OpenSSH compares the origin byte by byte.
    client_data, escaped_origin = decode_part(assertion.client_data), origin.replace("/", "\\/").encode()
    fields = (
        pack_string(PASSKEY_ALGORITHM.encode()),
        pack_string(convert_der_signature(decode_part(assertion.signature))),
        authenticator_data[FLAGS_OFFSET:EXTENSIONS_OFFSET],
        pack_string(escaped_origin if b'"origin":"%s"' % escaped_origin in client_data else origin.encode()),
        pack_string(client_data),
        pack_string(authenticator_data[EXTENSIONS_OFFSET:]),
    )
    return build_checked_signature(
        decode_public_key(key), namespace.encode(), PASSKEY_HASH.encode(), b"".join(fields)
    )


def decode_part(text: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except ValueError:
        raise BadInput("the answer of the passkey is not base64") from None


def convert_der_signature(der: bytes) -> bytes:
    """Convert the two numbers of an ECDSA signature. DER and SSH differ only in how they write the lengths."""
    numbers, _ = take_der_value(der, DER_SEQUENCE)
    r, rest = take_der_value(numbers, DER_INTEGER)
    s, _ = take_der_value(rest, DER_INTEGER)
    return pack_string(r) + pack_string(s)


def take_der_value(data: bytes, tag: int) -> tuple[bytes, bytes]:
    """Return the first value and the remaining bytes. With P-256, every length fits into one byte."""
    if len(data) < 2 or data[0] != tag or len(data) < 2 + data[1]:
        raise BadInput("the answer of the passkey has no ECDSA signature")
    return data[2 : 2 + data[1]], data[2 + data[1] :]
