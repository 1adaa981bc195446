"""The signing key of a machine: Ed25519, in an OpenSSH key file that only its owner can read."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_ssh_private_key,
)

from activities.durable_files import create_file, make_private_directory
from activities.path_checks import path_exists
from quorate.errors import Denied
from quorate.ssh_signatures import SshSignature, format_signature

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
