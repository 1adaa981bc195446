"""The key of the machine on which the activities of tests run, and a key that nobody trusts."""

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from activities.adapters.crypto.signature_check import SshSignatures
from activities.adapters.crypto.signing_key import Ed25519SigningKey
from quorate.backup.signers import TrustedSigners

SIGNING_KEY = Ed25519SigningKey(Ed25519PrivateKey.generate())
FOREIGN_KEY = Ed25519SigningKey(Ed25519PrivateKey.generate())
OWN_SIGNERS = TrustedSigners(SshSignatures(), own=SIGNING_KEY.public_key)
