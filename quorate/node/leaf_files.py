"""Find the certificates that etcd and its clients show on a node, and the keys of authorities beside them."""

import base64
import binascii
import shlex
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import PurePosixPath

from quorate.inventory.models import Cluster
from quorate.node.certificates import Certificate
from quorate.node.leaf_renewal import AuthorityKey
from quorate.node.probe import NodeState, UnitState
from quorate.remote.command import Command

SERVER, PEER, CLIENT = "server", "peer", "client"
# Flags of etcd, and their names in its configuration file.
CLIENT_TLS, PEER_TLS = "client-transport-security", "peer-transport-security"
ETCD_PAIRS = (
    (SERVER, ("cert-file", f"{CLIENT_TLS}.cert-file"), ("key-file", f"{CLIENT_TLS}.key-file")),
    (PEER, ("peer-cert-file", f"{PEER_TLS}.cert-file"), ("peer-key-file", f"{PEER_TLS}.key-file")),
    (
        CLIENT,
        ("client-cert-file", f"{CLIENT_TLS}.client-cert-file"),
        ("client-key-file", f"{CLIENT_TLS}.client-key-file"),
    ),
    (
        CLIENT,
        ("peer-client-cert-file", f"{PEER_TLS}.client-cert-file"),
        ("peer-client-key-file", f"{PEER_TLS}.client-key-file"),
    ),
)
ETCD_AUTHORITIES = (
    ("trusted-ca-file", f"{CLIENT_TLS}.trusted-ca-file"),
    ("peer-trusted-ca-file", f"{PEER_TLS}.trusted-ca-file"),
)
API_SERVER_PAIR = (CLIENT, ("etcd-certfile",), ("etcd-keyfile",))
API_CLIENT_AUTHORITY = "client-ca-file"
HEALTH_CHECK_CLIENT = "healthcheck-client"  # kubeadm keeps it beside etcd's authority


@dataclass(frozen=True, slots=True)
class LeafPlace:
    """The paths of a certificate and its key, and what the pair is used for.

    `certain` means that a flag names them; other pairs need not exist.
    """

    use: str
    cert: str
    key: str
    certain: bool = True


def list_leaf_places(settings: Cluster, node: NodeState) -> tuple[LeafPlace, ...]:
    """List the pairs named by the flags of etcd and of the API server, and kubeadm's client for health checks."""
    found = [*_read_pairs(get_unit(settings.etcd.process, node), ETCD_PAIRS)]
    for process in settings.api_processes:
        found += _read_pairs(get_unit(process, node), (API_SERVER_PAIR,))
    if settings.etcd.manifest:
        stems = {
            f"{PurePosixPath(path).parent}/{HEALTH_CHECK_CLIENT}" for path in list_authority_files(settings, node)
        }
        found += (LeafPlace(CLIENT, f"{stem}.crt", f"{stem}.key", certain=False) for stem in sorted(stems))
    return tuple(dict.fromkeys(found))


def list_authority_files(settings: Cluster, node: NodeState) -> tuple[str, ...]:
    """List the files of etcd's authorities, and of the one that signs for clients of the API server."""
    unit = get_unit(settings.etcd.process, node)
    found = [_read_path(unit, names) for names in ETCD_AUTHORITIES]
    found += (_read_path(get_unit(each, node), ("etcd-cafile",)) for each in settings.api_processes)
    return tuple(dict.fromkeys(filter(None, (*found, *list_kubernetes_authorities(settings, node)))))


def list_kubernetes_authorities(settings: Cluster, node: NodeState) -> tuple[str, ...]:
    found = (_read_path(get_unit(each, node), (API_CLIENT_AUTHORITY,)) for each in settings.api_processes)
    return tuple(filter(None, found))


def list_authority_keys(cert: str) -> tuple[str, ...]:
    """List the places where the key of an authority usually is: `ca.key`, or `ca-key.pem` as cfssl names it."""
    stem = PurePosixPath(cert).with_suffix("")
    return f"{stem}.key", f"{stem}-key.pem"


def list_replaced_files(settings: Cluster, node: NodeState) -> tuple[str, ...]:
    """List the files beside which a rotation keeps the former ones."""
    pairs = (path for each in list_leaf_places(settings, node) for path in (each.cert, each.key))
    return (*pairs, *(key for each in list_authority_files(settings, node) for key in list_authority_keys(each)))


def get_unit(process: str, node: NodeState) -> UnitState:
    return node.units.get(process, UnitState(process))


def _read_pairs(
    unit: UnitState, pairs: Iterable[tuple[str, tuple[str, ...], tuple[str, ...]]]
) -> Iterator[LeafPlace]:
    for use, certs, keys in pairs:
        cert, key = _read_path(unit, certs), _read_path(unit, keys)
        if cert and key:
            yield LeafPlace(use, cert, key)


def _read_path(unit: UnitState, names: Iterable[str]) -> str:
    told = next((unit.flags[name] for name in names if unit.flags.get(name)), "")
    return unit.directory(told) if told else ""


@dataclass(frozen=True, slots=True)
class LeafCertificate:
    """A certificate as it was found. Without one there is nothing that a new one could be like.

    `issuer` is the hash of its authority's public key; "" if that authority is unknown on the node.
    """

    place: LeafPlace
    certificate: Certificate | None = None
    issuer: str = ""


@dataclass(frozen=True, slots=True)
class NodeLeaves:
    """The certificates of one node. `signers` are the authorities whose keys are there, by public key."""

    leaves: tuple[LeafCertificate, ...] = ()
    signers: dict[str, AuthorityKey] = field(default_factory=dict)
    openssl: str = ""  # its version; "" if it is missing
    trusted: dict[str, tuple[str, ...]] = field(default_factory=dict)  # the authorities in each file
    roots: frozenset[str] = frozenset()  # those that have signed themselves


@dataclass(frozen=True, slots=True)
class LeafFiles:
    """Certificates and keys of one node. Of a key only the hash of its public half leaves the node."""

    openssl: str = ""  # its version; "" if it is missing
    reals: dict[str, str] = field(default_factory=dict)  # by path, the path without symbolic links
    pems: dict[str, str] = field(default_factory=dict)
    public_keys: dict[str, str] = field(default_factory=dict)


def build_leaf_listing(certs: Iterable[str], keys: Iterable[str]) -> Command:
    """Print certificates, and the sha256 of each key's public half. A missing file prints nothing."""
    script = r"""
printf 'openssl\t%s\n' "$(openssl version 2>/dev/null)"
real() { r=$(readlink -f -- "$1"); [ -f "$r" ] && printf 'real\t%s\t%s\n' "$1" "$r"; }
cert() { real "$1" && printf 'cert\t%s\t%s\n' "$1" \
  "$(sed -n '/^-----BEGIN CERTIFICATE-----/,/^-----END CERTIFICATE-----/p' "$1" | base64 -w0)"; }
key() { real "$1" && p=$(openssl pkey -in "$1" -passin pass: -pubout 2>/dev/null) && printf 'key\t%s\t%s\n' "$1" \
  "$(printf '%s\n' "$p" | openssl pkey -pubin -outform DER | sha256sum | cut -d' ' -f1)"; }
"""
    calls = (
        *(f"cert {shlex.quote(path)}" for path in dict.fromkeys(certs)),
        *(f"key {shlex.quote(path)}" for path in dict.fromkeys(keys)),
    )
    return Command(("sh", "-c", "\n".join([script.strip(), *calls, "true"])))


def parse_leaf_listing(printed: str) -> LeafFiles:
    rows = [line.split("\t") for line in printed.splitlines()]
    named = {kind: {r[1]: r[2] for r in rows if r[0] == kind and len(r) == 3} for kind in ("real", "cert", "key")}
    return LeafFiles(
        openssl=next((row[1] for row in rows if row[0] == "openssl" and len(row) == 2), ""),
        reals=named["real"],
        pems={path: decode_text(text) for path, text in named["cert"].items() if text},
        public_keys=named["key"],
    )


def decode_text(encoded: str) -> str:
    try:
        return base64.b64decode(encoded).decode(errors="replace")
    except binascii.Error:
        return ""
