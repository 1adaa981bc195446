"""Renew the certificates of a node, and replace the files of their authority."""

import base64
import re
import shlex
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import PurePosixPath

from quorate.common.converge import RemainingActs
from quorate.common.operation_ids import ULID_LETTERS
from quorate.node.data.directory_swap import SELINUX_FILE
from quorate.node.facts.probe import NodeState, Probe, merge_probes
from quorate.remote.command import Command
from quorate.remote.disk_sync import build_write_command
from quorate.remote.output import contain_bad_output

# Renew a certificate and its key on a node: build the new pair beside the old one, and swap both by renames.
#
# The old pair stays beside the new one as `FILE.before-OPERATION`. The key is made by openssl on the node and never
# leaves it. The authority's key signs what Quorate has composed: `openssl x509 -req` can neither copy a subject
# exactly nor set a validity in minutes before OpenSSL 3.4.

KEPT_PAIR_NAME = re.compile(
    rf"/.+\.before-((?:rotate-certificates|rotate-authority|update-member)-[0-7][{ULID_LETTERS}]{{25}})"
)
RSA_BITS_MIN = 2048
CURVES = {"secp256r1": "P-256", "secp384r1": "P-384", "secp521r1": "P-521"}  # as openssl calls them


@dataclass(frozen=True, slots=True)
class AuthorityKey:
    """Where an authority's certificate and key are: files on a member's node, or references if `member` is empty."""

    cert: str
    key: str
    member: str = ""


@dataclass(frozen=True, slots=True)
class LeafRenewal:
    """A certificate and its key that are replaced together.

    `serial` identifies the present certificate; `adds` are addresses of the node that it lacks.
    """

    uses: tuple[str, ...]  # as in leaf_files.py: server, peer, client …
    cert: str
    key: str
    serial: str
    signer: AuthorityKey
    adds: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class RenewedPair:
    """The names of one pair during an operation; they tell how far it has come."""

    renewal: LeafRenewal
    operation: str

    @property
    def lives(self) -> tuple[str, str]:
        """The key comes first: only the certificate's name tells that both are in place."""
        return self.renewal.key, self.renewal.cert

    def staged(self, path: str) -> str:
        return f"{path}.quorate-{self.operation}"

    def part(self, path: str) -> str:
        return f"{self.staged(path)}.part"

    def kept(self, path: str) -> str:
        return f"{path}.before-{self.operation}"

    def look(self) -> Probe:
        names = (name for live in self.lives for name in (live, self.staged(live), self.part(live), self.kept(live)))
        return Probe(paths=(*names, SELINUX_FILE))

    def make_key(self, seen: NodeState, kind: str) -> tuple[Command, ...]:
        """Make a new key of the same kind as the old one, unless there is one."""
        key = self.renewal.key
        if self.staged(key) in seen.paths or self.kept(key) in seen.paths:
            return ()
        part = self.part(key)
        return (
            Command(("install", "-m", "0600", "/dev/null", part), given=(key,)),
            Command(("openssl", "genpkey", *list_key_options(kind), "-out", part), given=(part,)),
            *self._finish(key, seen),
        )

    def write_certificate(self, seen: NodeState, pem: str) -> tuple[Command, ...]:
        cert = self.renewal.cert
        if self.staged(cert) in seen.paths or self.kept(cert) in seen.paths:
            return ()
        return (
            build_write_command(self.part(cert), pem, (cert,)),
            *self._finish(cert, seen),
        )

    def _finish(self, live: str, seen: NodeState) -> tuple[Command, ...]:
        """Give the new file the owner, mode and SELinux label of the old one, then its name."""
        part = self.part(live)
        programs = ("chown", "chmod", *(("chcon",) if SELINUX_FILE in seen.paths else ()))
        return (
            *(Command((program, f"--reference={live}", part), given=(live, part)) for program in programs),
            Command(("sync", "-d", part)),
            Command(("mv", "-T", part, self.staged(live)), given=(part,)),
        )

    def place(self, seen: NodeState) -> tuple[Command, ...]:
        """Keep the old pair under a second name, then rename the new key and certificate directly one after another.

        Both are read at each new connection: one that begins between the two renames fails, and is tried again.
        """
        left = tuple(live for live in self.lives if self.staged(live) in seen.paths)
        keeps = tuple(
            Command(("ln", "-T", live, self.kept(live)), given=(live, f"!{self.kept(live)}"))
            for live in left
            if self.kept(live) not in seen.paths
        )
        return (*keeps, *self._rename({self.staged(live): live for live in left}))

    def put_back(self, seen: NodeState) -> tuple[Command, ...]:
        return self._rename({self.kept(live): live for live in self.lives if self.kept(live) in seen.paths})

    def discard(self, seen: NodeState) -> tuple[Command, ...]:
        """Remove a new pair that is not in place."""
        ours = tuple(
            name for live in self.lives for name in (self.staged(live), self.part(live)) if name in seen.paths
        )
        return (Command(("rm", "-f", *ours)),) if ours else ()

    def _rename(self, names: dict[str, str]) -> tuple[Command, ...]:
        if not names:
            return ()
        words = tuple(word for pair in names.items() for word in pair)
        script = 'mv -T "$1" "$2"' + (' && mv -T "$3" "$4"' if len(names) > 1 else "")
        folders = dict.fromkeys(str(PurePosixPath(live).parent) for live in names.values())
        return (Command(("sh", "-c", f"{script} && sync -d {shlex.join(folders)}", "rename", *words), tuple(names)),)


@dataclass(frozen=True, slots=True)
class NodeRenewals:
    """All pairs that an operation renews on one node."""

    renewals: tuple[LeafRenewal, ...]
    operation: str

    @property
    def pairs(self) -> tuple[RenewedPair, ...]:
        return tuple(RenewedPair(each, self.operation) for each in self.renewals)

    def look(self) -> Probe:
        return merge_probes(pair.look() for pair in self.pairs)

    def place(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        return tuple(act for pair in self.pairs for act in pair.place(seen))

    def put_back(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        return tuple(act for pair in self.pairs for act in pair.put_back(seen))

    def discard(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        return tuple(act for pair in self.pairs for act in pair.discard(seen))


def list_key_options(kind: str) -> tuple[str, ...]:
    """List the options of `openssl genpkey` for a key of this kind, such as `rsa:2048` or `ec:secp256r1`."""
    name, _, size = kind.partition(":")
    if name == "rsa":
        return "-algorithm", "RSA", "-pkeyopt", f"rsa_keygen_bits:{max(int(size), RSA_BITS_MIN)}"
    if name == "ec":
        curve = f"ec_paramgen_curve:{CURVES.get(size, size)}"
        return "-algorithm", "EC", "-pkeyopt", curve, "-pkeyopt", "ec_param_enc:named_curve"
    return "-algorithm", name.upper()


def build_public_key_command(key: str) -> Command:
    return Command(("openssl", "pkey", "-in", key, "-pubout"))


def build_signature_command(key: str, body: bytes) -> Command:
    """Sign the body of a certificate. All of it is public, so the audit trail tells what was signed."""
    script = 'printf %s "$1" | base64 -d | openssl dgst -sha256 -sign "$2" -passin pass: | base64 -w0'
    return Command(("sh", "-c", script, "sign", base64.b64encode(body).decode(), key))


@dataclass(frozen=True, slots=True)
class ServedPair:
    """A port of a member, the certificate that it has to show, and the pair to connect with."""

    address: str  # host:port
    cert: str
    client_cert: str
    client_key: str


def build_served_query(ports: Iterable[ServedPair]) -> Command:
    """Ask each port for its certificate, and print those that show another one than is on the disk."""
    script = r"""
serial() { openssl x509 -noout -serial 2>/dev/null; }
served() {
  want=$(serial <"$2")
  got=$(timeout 5 openssl s_client -connect "$1" -cert "$3" -key "$4" </dev/null 2>/dev/null | serial)
  [ -n "$got" ] && [ "$got" = "$want" ] || printf '%s\t%s\t%s\n' "$1" "$2" "${got:-nothing}"
}
"""
    calls = (shlex.join(("served", each.address, each.cert, each.client_cert, each.client_key)) for each in ports)
    return Command(("sh", "-c", "\n".join([script.strip(), *calls, "true"])))


@contain_bad_output
def describe_unserved(printed: str) -> str:
    """Describe the ports that do not show their new certificate; "" if all do."""
    rows = (line.split("\t") for line in printed.splitlines())
    return "; ".join(f"{row[0]} shows {row[2]} instead of {row[1]}" for row in rows if len(row) == 3)


# The files of etcd's certificate authority on a node while it is replaced, and the proof of whom a port trusts.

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
