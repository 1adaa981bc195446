"""The key of the machine on which the activities of tests run, and a key that nobody trusts."""

from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from activities.adapters.crypto.signatures import Ed25519SigningKey, SshSignatures, load_signing_key
from quorate.backup.catalogue import Manifest
from quorate.backup.signatures import sign_manifest
from quorate.backup.signers import TrustedSigners

SIGNING_KEY = Ed25519SigningKey(Ed25519PrivateKey.generate())
FOREIGN_KEY = Ed25519SigningKey(Ed25519PrivateKey.generate())
OWN_SIGNERS = TrustedSigners(SshSignatures(), own=SIGNING_KEY.public_key)


def sign_anew(manifest: Manifest, key: Ed25519SigningKey = SIGNING_KEY) -> Manifest:
    """Replace the signature of a manifest, as a test has to after it has changed a field."""
    return sign_manifest(manifest, key)


def strip_signature(manifest: Manifest) -> Manifest:
    return manifest.model_copy(update={"signature": ""})


def install_signing_key(state: Path) -> Ed25519SigningKey:
    """Return the key of a state directory. One without a key gets that of the tests."""
    path = state / "signing.key"
    if not path.exists():
        state.mkdir(mode=0o700, exist_ok=True)
        path.touch(mode=0o600)
        path.write_bytes(SIGNING_KEY.private.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()))
    return load_signing_key(path)


def sign_on_machine(manifest: Manifest, state: Path) -> Manifest:
    """Sign an unsigned manifest with the key of a state directory."""
    key = install_signing_key(state)
    return manifest if manifest.signature else sign_manifest(manifest, key)
