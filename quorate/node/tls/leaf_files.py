"""Find the certificates that etcd and its clients show on a node, and the keys of authorities beside them."""

import base64
import binascii
import shlex
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath
from urllib.parse import urlsplit

from quorate.etcd.members import EtcdTarget
from quorate.inventory.machines import LOOPBACK_HOSTS
from quorate.inventory.models import Cluster
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.etcd_settings import CLIENT_SIDE, PEER_SIDE, get_tls_setting
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.facts.processes import ETCD_PROGRAM, ETCD_TOOLS
from quorate.node.facts.running_services import FileUser
from quorate.node.supervision.supervised_processes import get_etcd_process, get_process
from quorate.node.supervision.systemd import SystemdUnit
from quorate.node.tls.leaf_renewal import AuthorityKey
from quorate.remote.command import Command, Node
from quorate.remote.output import contain_bad_output

# Other processes of a node that use the member's certificates; above all a second etcd, such as one for events.

ETCDCTL_PREFIX = "ETCDCTL_"


@dataclass(frozen=True, slots=True)
class OtherEtcd:
    """A member of another cluster, which a unit runs on the node of one of ours."""

    node: str
    unit: str
    client_url: str
    peer_url: str
    peer_cert: str = ""  # the certificate with which it connects to its peers
    cluster_id: str = ""  # "" until it was asked

    @property
    def process(self) -> SystemdUnit:
        return SystemdUnit(ETCD_PROGRAM, self.unit, tuple(filter(None, (urlsplit(self.client_url).port,))))

    def build_target(self, member: EtcdTarget, node: Node) -> EtcdTarget:
        """Reach it as the member beside it is reached; at a loopback address, through its node."""
        is_local = urlsplit(self.client_url).hostname in LOOPBACK_HOSTS
        through = node if is_local else member.through
        return replace(member, name=f"{self.unit} on {self.node}", url=self.client_url, through=through)


def build_other_etcd(node: str, unit: UnitState, peer_cert: str) -> OtherEtcd:
    client, peer = (
        unit.flags.get(name, "").partition(",")[0].strip()
        for name in ("advertise-client-urls", "initial-advertise-peer-urls")
    )
    return OtherEtcd(node, unit.unit, client, peer, peer_cert)


def list_other_users(settings: Cluster, node: NodeState, users: Iterable[FileUser]) -> tuple[FileUser, ...]:
    """Leave out the member, its API server, and etcdctl, which reads its files anew at each run."""
    own = [get_process(each) for each in (settings.etcd.process, *settings.api_processes)]
    return tuple(
        user
        for user in users
        if not any(is_process_of(user, process.seen(node)) for process in own)
        if user.program not in ETCD_TOOLS and not all(use.setting.startswith(ETCDCTL_PREFIX) for use in user.uses)
    )


def is_process_of(user: FileUser, state: UnitState) -> bool:
    """Return whether a process of the operating system belongs to the supervised process with this state."""
    return get_process(state.unit).includes(user, state)


# Find the files by the flags that name them.

SERVER, PEER, CLIENT = "server", "peer", "client"
PEER_CLIENT = "peer-client"  # with which a member connects to its peers, if that is not its peer pair
OTHER = "other"  # a pair of a second etcd on the node
# The use of each pair of etcd, its port, and the settings that name certificate and key.
ETCD_PAIRS = (
    (SERVER, CLIENT_SIDE, "cert-file", "key-file"),
    (PEER, PEER_SIDE, "cert-file", "key-file"),
    (CLIENT, CLIENT_SIDE, "client-cert-file", "client-key-file"),
    (PEER_CLIENT, PEER_SIDE, "client-cert-file", "client-key-file"),
)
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
    places = [*list_etcd_pairs(get_unit(settings.etcd.process, node))]
    for unit in (get_unit(process, node) for process in settings.api_processes):
        places += _build_place(unit, CLIENT, unit.flags.get("etcd-certfile", ""), unit.flags.get("etcd-keyfile", ""))
    if get_etcd_process(settings).may_be_from_kubeadm:
        stems = {
            f"{PurePosixPath(path).parent}/{HEALTH_CHECK_CLIENT}" for path in list_authority_files(settings, node)
        }
        places += (LeafPlace(CLIENT, f"{stem}.crt", f"{stem}.key", certain=False) for stem in sorted(stems))
    return tuple(dict.fromkeys(places))


def list_authority_files(settings: Cluster, node: NodeState) -> tuple[str, ...]:
    """List the files of etcd's authorities, and of the one that signs for clients of the API server."""
    found = [*list_trusted_files(get_unit(settings.etcd.process, node))]
    found += (_read_path(get_unit(each, node), "etcd-cafile") for each in settings.api_processes)
    return tuple(dict.fromkeys(filter(None, (*found, *list_kubernetes_authorities(settings, node)))))


def list_kubernetes_authorities(settings: Cluster, node: NodeState) -> tuple[str, ...]:
    found = (_read_path(get_unit(each, node), API_CLIENT_AUTHORITY) for each in settings.api_processes)
    return tuple(filter(None, found))


def list_etcd_pairs(unit: UnitState) -> Iterator[LeafPlace]:
    for use, side, cert, key in ETCD_PAIRS:
        yield from _build_place(unit, use, *(get_tls_setting(unit.flags, name, side) for name in (cert, key)))


def list_trusted_files(unit: UnitState) -> Iterator[str]:
    named = (get_tls_setting(unit.flags, "trusted-ca-file", side) for side in (CLIENT_SIDE, PEER_SIDE))
    return filter(None, (unit.directory(path) for path in named if path))


def build_etcdctl_query(pid: int) -> Command:
    """Print the pair for etcdctl that installers name in etcd's own variables, and no other variable."""
    script = r"tr '\0' '\n' </proc/$1/environ | grep -E '^ETCDCTL_(CERT|KEY)(_FILE)?='; true"
    return Command(("sh", "-c", script, "etcdctl", str(pid)))


@contain_bad_output
def parse_etcdctl_pair(unit: UnitState, printed: str) -> tuple[LeafPlace, ...]:
    named = {
        name.removesuffix("_FILE"): path for name, _, path in (each.partition("=") for each in printed.split("\n"))
    }
    return _build_place(unit, CLIENT, named.get("ETCDCTL_CERT", ""), named.get("ETCDCTL_KEY", ""))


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


def _build_place(unit: UnitState, use: str, cert: str, key: str) -> tuple[LeafPlace, ...]:
    paths = [unit.directory(each) if each else "" for each in (cert, key)]
    return (LeafPlace(use, paths[0], paths[1]),) if all(paths) else ()


def _read_path(unit: UnitState, flag: str) -> str:
    return unit.directory(unit.flags[flag]) if unit.flags.get(flag) else ""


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
    authorities: dict[str, Certificate] = field(default_factory=dict)  # trusted or issuing, by public key
    beside: dict[str, str] = field(default_factory=dict)  # issuers of the other certificates in the same directories
    users: tuple[FileUser, ...] = ()  # of any of these files, other than the member and its API server
    other_etcds: tuple[OtherEtcd, ...] = ()  # those of the users that are an etcd in a system unit

    def list_files_of(self, public_key: str) -> frozenset[str]:
        """List the files that have this authority, or a certificate that it has signed."""
        return frozenset(
            (
                *(path for path, keys in self.trusted.items() if public_key in keys),
                *(each.place.cert for each in self.leaves if each.issuer == public_key),
                *(path for path, issuer in self.beside.items() if issuer == public_key),
            )
        )


@dataclass(frozen=True, slots=True)
class LeafFiles:
    """Certificates and keys of one node. Of a key only the hash of its public half leaves the node."""

    openssl: str = ""  # its version; "" if it is missing
    reals: dict[str, str] = field(default_factory=dict)  # by path, the path without symbolic links
    pems: dict[str, str] = field(default_factory=dict)
    public_keys: dict[str, str] = field(default_factory=dict)

    def __or__(self, other: LeafFiles) -> LeafFiles:
        return LeafFiles(
            self.openssl, self.reals | other.reals, self.pems | other.pems, self.public_keys | other.public_keys
        )


def build_leaf_listing(certs: Iterable[str], keys: Iterable[str], beside: Iterable[str] = ()) -> Command:
    """Print certificates, and the sha256 of each key's public half. A missing file prints nothing.

    Of the directories of the files in `beside`, all certificates are printed that Quorate has not put there.
    """
    script = r"""
printf 'openssl\t%s\n' "$(openssl version 2>/dev/null)"
real() { r=$(readlink -f -- "$1"); [ -f "$r" ] && printf 'real\t%s\t%s\n' "$1" "$r"; }
cert() { real "$1" && printf 'cert\t%s\t%s\n' "$1" \
  "$(sed -n '/^-----BEGIN CERTIFICATE-----/,/^-----END CERTIFICATE-----/p' "$1" | base64 -w0)"; }
key() { real "$1" && p=$(openssl pkey -in "$1" -passin pass: -pubout 2>/dev/null) && printf 'key\t%s\t%s\n' "$1" \
  "$(printf '%s\n' "$p" | openssl pkey -pubin -outform DER | sha256sum | cut -d' ' -f1)"; }
beside() { readlink -f -- "$@" | sed 's,[^/]*$,,' | sort -u | while read -r d; do
  find "$d" -maxdepth 1 -type f -size -256k ! -name '*.before-*' ! -name '*.quorate*' \
    -exec grep -ls '^-----BEGIN CERTIFICATE-----' {} + | sort | head -n 1000 | while read -r f; do cert "$f"; done
done 2>/dev/null; }
"""
    calls = (
        *(f"cert {shlex.quote(path)}" for path in dict.fromkeys(certs)),
        *(f"key {shlex.quote(path)}" for path in dict.fromkeys(keys)),
        *([shlex.join(("beside", *paths))] if (paths := tuple(beside)) else []),
    )
    return Command(("sh", "-c", "\n".join([script.strip(), *calls, "true"])))


@contain_bad_output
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
