"""The files of etcd's certificate authority on a node while it is replaced, and the proof of whom a port trusts."""

import re
from collections.abc import Callable
from dataclasses import dataclass

from quorate.node.tls.leaf_renewal import AuthorityKey
from quorate.remote.command import Command

PEM_BLOCK = re.compile(r"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----\s*", re.DOTALL)
_SWAP_KEY = '[ ! -e "$2" ] || { { [ -e "$3" ] || ln -T "$1" "$3"; } && mv -T "$2" "$1" && sync -d "${1%/*}/"; }'
# With TLS 1.3 a client learns only from its first read that its certificate was refused.
# A port that speaks gRPC alone closes the connection unless HTTP/2 was agreed on; then it sends its settings first.
_HANDSHAKE = r"""to=$1; shift
ask() { printf 'GET /version HTTP/1.0\r\n\r\n' | timeout 20 openssl s_client -quiet -connect "$to" "$@" 2>/dev/null; }
if ask "$@" | grep -aq '^HTTP/' || [ "$(ask -alpn h2 "$@" | wc -c)" -gt 0 ]; then echo accepted; fi"""


@dataclass(frozen=True, slots=True)
class AuthorityPlaces:
    """The present authority by the hash of its public key, where its key is, and a node's files that trust it."""

    public_key: str
    holders: tuple[AuthorityKey, ...]
    files: tuple[str, ...] = ()


def add_authority(text: str, pem: str) -> str:
    """Append a certificate. The present one stays first, because kubeadm takes the first for that of its key."""
    return text if pem in text else f"{text.rstrip()}\n{pem}"


def drop_authority(text: str, is_former: Callable[[str], bool]) -> str:
    """Remove a certificate; those of other authorities stay."""
    return PEM_BLOCK.sub(lambda found: "" if is_former(found[0]) else found[0], text)


def format_staged_key(key: str, operation: str) -> str:
    """Return where the new key is until the end: beside the present one."""
    return f"{key}.quorate-{operation}-new"


def build_key_swap(key: str, operation: str) -> Command:
    staged = format_staged_key(key, operation)
    return Command(("sh", "-c", _SWAP_KEY, "swap", key, staged, f"{key}.before-{operation}"))


def build_handshake(address: str, pair: tuple[str, ...]) -> Command:
    """Print a word if the port answers a client with this certificate and key, or without any."""
    shown = ("-cert", pair[0], "-key", pair[1]) if pair else ()
    return Command(("sh", "-c", _HANDSHAKE, "handshake", address, *shown))
