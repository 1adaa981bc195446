"""Read an SSH private key in any form that OpenSSH reads (paramiko, cryptography), and explain unusable ones."""

import base64
import binascii
import io
import re
import shlex
from collections.abc import Iterator

import paramiko
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

from quorate.advice import Advice
from quorate.errors import Denied
from quorate.text.pem import find_pem_block

FIDO_KEY_TYPES = (b"sk-ssh-ed25519@openssh.com", b"sk-ecdsa-sha2-nistp256@openssh.com")
PKCS8 = "-----BEGIN PRIVATE KEY-----"
PKCS8_ENCRYPTED = "-----BEGIN ENCRYPTED PRIVATE KEY-----"


def load_private_key(data: bytes, identity: str) -> paramiko.PKey:
    """Load the key that `identity` refers to. Denied if it is unusable, with a remedy."""
    text = data.decode("utf-8-sig", errors="replace")
    text = find_pem_block(text, "PRIVATE KEY") or text.strip()
    if any(kind in decode_key_body(text) for kind in FIDO_KEY_TYPES):
        raise Denied(
            f"{identity} only refers to a key in a FIDO device, which needs an SSH agent to sign",
            next=Advice(
                f"ssh-add {format_identity_path(identity)}",
                comment="with the device plugged in, and set `identity: agent`",
            ),
        )
    try:
        for each in list_key_forms(text):
            if key := parse_private_key(each):
                return key
    except paramiko.PasswordRequiredException as error:
        raise Denied(
            f"{identity} is encrypted, and the daemon cannot enter its passphrase",
            next=Advice(
                f"ssh-add {format_identity_path(identity)}",
                comment="and set `identity: agent`; or make a copy without a passphrase",
                then=Advice("ssh-keygen -p -N '' -f COPY"),
            ),
        ) from error
    raise explain_unusable_key(text, identity)


def list_key_forms(text: str) -> Iterator[str]:
    """Yield the key as it is, and a key in OpenSSL's form converted to OpenSSH's."""
    yield text
    if PKCS8_ENCRYPTED in text:
        raise paramiko.PasswordRequiredException
    if PKCS8 not in text:
        return
    try:
        key = load_pem_private_key(text.encode(), None)
    except ValueError, TypeError, UnsupportedAlgorithm:
        return
    if isinstance(key, RSAPrivateKey | EllipticCurvePrivateKey | Ed25519PrivateKey):
        yield key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()).decode()


def parse_private_key(text: str) -> paramiko.PKey | None:
    for kind in (paramiko.Ed25519Key, paramiko.ECDSAKey, paramiko.RSAKey):
        try:
            return kind.from_private_key(io.StringIO(text))
        except paramiko.PasswordRequiredException:
            raise
        except paramiko.SSHException, ValueError, IndexError:
            continue
    return None


def explain_unusable_key(text: str, identity: str) -> Denied:
    """Explain what kind of key it is, if that can be found out."""
    if not text:
        return Denied(f"{identity} is not an SSH private key: it is empty")
    if text.startswith("PuTTY-User-Key-File"):
        return Denied(
            f"{identity} is a PuTTY key",
            next=Advice(
                f"puttygen {format_identity_path(identity)} -O private-openssh -o KEY", comment="and use that file"
            ),
        )
    if re.match(r"\s*(ssh-|ecdsa-|sk-)\S+ AAAA", text):
        return Denied(f"{identity} is a public key: the private key has the same name without .pub")
    if "BEGIN DSA PRIVATE KEY" in text or b"ssh-dss" in decode_key_body(text):
        return Denied(
            f"{identity} is a DSA key, which sshd no longer accepts", next=Advice("ssh-keygen -t ed25519 -f KEY")
        )
    return Denied(f"{identity} is not an SSH private key")


def decode_key_body(text: str) -> bytes:
    """Decode the text between the first and the last line."""
    try:
        return base64.b64decode("".join(line for line in text.splitlines() if "-" not in line))
    except binascii.Error, ValueError:
        return b""


def format_identity_path(identity: str) -> str:
    return shlex.quote(identity.removeprefix("file:")) if identity.startswith("file:") else "KEY"
