"""The token of a K3s or RKE2 server, and the key of etcd that is named after it.

Sources in K3s: `parseToken` in pkg/clientaccess/token.go, and `storageKey` in pkg/cluster/encrypt.go.
"""

import hashlib
import re

BOOTSTRAP_PREFIX = b"/bootstrap"
FULL_TOKEN_PREFIX = "K10"  # noqa: S105 - only the beginning of every full token
CA_HASH_LENGTH, KEY_HASH_LENGTH = 64, 12
AGENT_BOOTSTRAP_TOKEN = re.compile(r"[a-z0-9]{6}\.[a-z0-9]{16}")  # from `k3s token create`; no server accepts it


def parse_token_password(token: str) -> str:
    """Return the password of `PASSWORD` or of `K10CA-HASH::USER:PASSWORD`; "" if a server rejects the token."""
    if not token.startswith(FULL_TOKEN_PREFIX):
        return "" if AGENT_BOOTSTRAP_TOKEN.fullmatch(token) else token
    *ca_hashes, credentials = token.removeprefix(FULL_TOKEN_PREFIX).split("::", 1)
    has_valid_hash = all(len(each) in {0, CA_HASH_LENGTH} for each in ca_hashes)
    return credentials.partition(":")[2] if has_valid_hash else ""


def compute_bootstrap_key(password: str) -> bytes:
    """Return the key of etcd whose value is encrypted with this password."""
    digest = hashlib.sha256(password.encode()).hexdigest()
    return b"%b/%b" % (BOOTSTRAP_PREFIX, digest[:KEY_HASH_LENGTH].encode())
