"""The rules of the drill `site-loss`: what it takes from a kit, which machines it assumes, and what it checks."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath
from urllib.parse import urlsplit

from quorate.backup.catalogue import LATEST, BackupIndex, Manifest, find_backup
from quorate.backup.recovery_kit import explain_missing_keys, find_references
from quorate.backup.signatures import find_signature_problem
from quorate.common.errors import Refusal
from quorate.drill.prove import ProveRequest, build_sandbox_request
from quorate.drill.runbook import DrillRequest
from quorate.drill.sandbox.api_server import API_SERVER_PORT
from quorate.drill.sandbox.etcd_server import (
    PRIVATE_NETWORK_CHECK,
    SANDBOX_CLIENT_URL,
    SANDBOX_PEER_URL,
    SandboxTrial,
)
from quorate.engine.approved_plan import SiteMachine
from quorate.engine.recovery_times import Check
from quorate.inventory.machines import DEFAULT_API_SERVER
from quorate.inventory.models import Cluster, Inventory
from quorate.inventory.stores import Store
from quorate.node.facts.etcd_settings import CLIENT_SIDE, PEER_SIDE, get_tls_setting
from quorate.ports import SignatureVerifier
from quorate.remote.command import Command
from quorate.restore.site.bundle_contents import BundleContents
from quorate.restore.site.new_entry import BlankMachine, build_new_entry, has_own_api_servers
from quorate.restore.site.node_files import SiteFiles

NETWORK = "198.51.100"  # reserved for documentation, and used only in the private network of the sandbox
OWN_CREDENTIALS = ("file:/ca.crt", "file:/client.crt", "file:/client.key")  # they are made in memory

# In the order in which the drill finds them out.
SITE_CHECKS = {
    "kit": "the kit is undamaged, and has this cluster",
    "signer": "the kit's inventory finds the newest backup, and trusts its signer",
    "bundle": "a key that the kit names opens the bundle",
    "files": "the bundle gives every new machine its files and certificates",
    "data": "etcd in the sandbox has the data of the manifest",
    "authorities": "new machines have credentials under the old authorities",
    "api": "an API server reads every namespace and Secret",
}


@dataclass(frozen=True, slots=True)
class KitCluster:
    """A cluster as a kit describes it."""

    settings: Cluster
    store: Store
    secrets: tuple[str, ...]  # references to those that the drill reads, and that the kit does not have


def select_kit_cluster(inventory: Inventory, cluster: str) -> KitCluster:
    """Raise Refusal if the kit lacks the cluster, or needs a secret from the state directory."""
    if cluster not in inventory.clusters:
        raise Refusal(f"the kit has no cluster {cluster}, only {', '.join(sorted(inventory.clusters))}")
    settings = inventory.clusters[cluster]
    store, authority = inventory.stores[settings.backup.store], settings.etcd.authority
    secrets = (
        *settings.backup.identities,
        *(reference for _, reference in find_references(store.model_dump(mode="json"), "")),
        *((authority.cert, authority.key) if authority else ()),
    )
    for reference in secrets:
        if PurePosixPath(reference.removeprefix("file:")).is_relative_to(inventory.state_dir):
            raise Refusal(f"the kit needs {reference}, which is in the state directory and would be lost with it")
    return KitCluster(settings, store, secrets)


def choose_site_backup(index: BackupIndex, cluster: str, kit: KitCluster, signatures: SignatureVerifier) -> Manifest:
    """Return the newest backup. Refusal if the kit does not trust it: an older one would hide an outdated kit."""
    manifest = find_backup(index.manifests, LATEST, cluster, (), index.quarantined)
    if kit.settings.trust and (reason := find_signature_problem(manifest, kit.settings.trust, signatures)):
        raise Refusal(f"{manifest.id}: {reason} of the kit's inventory")
    return manifest


def build_new_settings(bundle: BundleContents, kit: KitCluster) -> Cluster:
    """Describe as many new machines as the cluster had, as `quorate init --from` does."""
    numbers = range(1, len(bundle.settings.members) + 1)
    machines = [BlankMachine(f"new-site-{each}", f"{NETWORK}.{each}", f"{NETWORK}.{each}") for each in numbers]
    entry = build_new_entry(bundle, machines, tls=OWN_CREDENTIALS, kubeconfig="file:/admin.conf")
    entry["etcd"]["authority"] = kit.settings.etcd.authority
    return Cluster.model_validate(entry)


def require_site_keys(settings: Cluster, manifest: Manifest, all_files: Iterable[SiteFiles]) -> None:
    """Raise Refusal if the key of an authority, or the token of a distribution, is missing."""
    if unsigned := sorted({authority for files in all_files for authority in files.unsigned.values()}):
        raise Refusal(
            f"neither {manifest.id} (`backup.bundle.ca_keys`) nor `etcd.authority` has the key of these "
            f"authorities: {'; '.join(unsigned)}"
        )
    if settings.distribution and (reason := explain_missing_keys(settings, manifest)):
        raise Refusal(reason)


def build_site_request(drill: DrillRequest, kit: KitCluster, manifest: Manifest) -> ProveRequest:
    """Build the request for the sandbox. Only the sandbox and its login come from the daemon's inventory."""
    sandbox = drill.settings.sandbox
    assert sandbox, "the drill was refused without one"
    api_server = sandbox.api_server or (DEFAULT_API_SERVER if has_own_api_servers(kit.settings) else None)
    own = sandbox.model_copy(update={"ssh": sandbox.ssh or drill.settings.ssh, "api_server": api_server})
    request = build_sandbox_request(
        kit.settings.model_copy(update={"sandbox": own}),
        drill.cluster,
        kit.store,
        operation=drill.operation,
        actor=drill.actor,
    )
    # A program that the store lacks must not be fetched from the images of a member.
    images = tuple(replace(each, node=request.node) for each in request.images)
    return replace(request, snapshot=manifest.id, images=images)


def list_site_checks(observed: Mapping[str, str], problem: str) -> Iterator[Check]:
    """List the checks that have passed. A problem belongs to the first one that has not."""
    for name, expected in SITE_CHECKS.items():
        if name in observed:
            yield Check(name, expected, observed[name], passed=True)
        elif problem:
            yield Check(name, expected, problem, passed=False)
            return


# The TLS listeners that etcd and the API server in the sandbox get from the files of a new machine.
# Both keep their usual listeners on loopback, through which every proof asks them. The address of the new machine
# exists only in their private network. No key of an authority is sent to the sandbox.

CLIENT_PORT, PEER_PORT = 12379, 12380
ETCD_FILE_FLAGS = tuple(
    f"{side}{name}" for side in ("", "peer-") for name in ("cert-file", "key-file", "trusted-ca-file")
)
PEER_PAIR = ("peer-cert-file", "peer-key-file")
PEER_CLIENT_PAIR = ("peer-client-cert-file", "peer-client-key-file")  # if it is set, a member connects with it
API_CLIENT_FLAGS = ("etcd-cafile", "etcd-certfile", "etcd-keyfile")
API_SERVING_FLAGS = ("tls-cert-file", "tls-private-key-file")
AUTHORITIES_FILE, OWN_CERTIFICATE_FILE, OWN_KEY_FILE = "authorities", "own-cert", "own-key"

_IN_NETWORK = rf"""
p=$(systemctl show --property=MainPID --value "$1") && [ "$p" -gt 0 ] || {{ echo "$1 does not run"; exit 1; }}
shift; set -- "$p" "$@"; {PRIVATE_NETWORK_CHECK}
shift; exec nsenter --net="/proc/$p/ns/net" "$@"
"""
# Any status counts: a server answers only after both sides have accepted the certificates.
_HANDSHAKE = r"""
said=$(printf 'GET /version HTTP/1.0\r\n\r\n' |
  timeout 30 openssl s_client -quiet -verify_quiet -verify_return_error -partial_chain "$@" 2>&1)
case $said in *HTTP/1.*) exit 0;; esac
echo "$0 does not answer with TLS: $said"; exit 1
"""


@dataclass(frozen=True, slots=True)
class SiteListeners:
    """`files` has the certificates and keys by the flag that names them, or by one of the names above."""

    trial: SandboxTrial
    machine: SiteMachine
    files: Mapping[str, bytes] = field(default_factory=dict, repr=False)

    @property
    def client_host(self) -> str:
        return choose_host(self.machine.client_urls)

    def get_path(self, name: str) -> str:
        return f"{self.trial.home}/site-{name}"

    def build_lay_commands(self) -> Iterator[Command]:
        for name, data in self.files.items():
            argv = ("install", "-m", "0600", "/dev/stdin", self.get_path(name))
            yield Command(argv, (self.trial.home,), data.decode(errors="replace"))

    def list_etcd_flags(self) -> Iterator[str]:
        yield from (f"--{name}={self.get_path(name)}" for name in ETCD_FILE_FLAGS if name in self.files)
        if "cert-file" in self.files:
            yield f"--listen-client-urls={SANDBOX_CLIENT_URL},https://0.0.0.0:{CLIENT_PORT}"
        if "peer-cert-file" in self.files:
            yield f"--listen-peer-urls={SANDBOX_PEER_URL},https://0.0.0.0:{PEER_PORT}"

    def build_api_flags(self) -> dict[str, str]:
        """Let the API server read etcd through TLS, and show its new certificate at the new address."""
        flags = {}
        if {"cert-file", "etcd-cafile"} <= self.files.keys():
            flags = {name: self.get_path(name) for name in API_CLIENT_FLAGS if name in self.files}
            flags["etcd-servers"] = f"https://{self.client_host}:{CLIENT_PORT}"
        if "tls-cert-file" in self.files:
            pair = ",".join(map(self.get_path, API_SERVING_FLAGS))
            flags |= {"bind-address": "0.0.0.0", "tls-sni-cert-key": f"{pair}:{self.machine.host}"}  # noqa: S104
        return flags

    def build_etcd_handshakes(self) -> dict[str, Command]:
        """Build a handshake for each port with TLS: as Quorate on the client port, and as a member on the other."""
        peer_pair = PEER_CLIENT_PAIR if PEER_CLIENT_PAIR[0] in self.files else PEER_PAIR
        ports = {
            "cert-file": ("client", self.client_host, CLIENT_PORT, (OWN_CERTIFICATE_FILE, OWN_KEY_FILE)),
            "peer-cert-file": ("peer", self.machine.host, PEER_PORT, peer_pair),
        }
        return {
            name: self._build_handshake(f"etcd's {name} port", host, port, pair)
            for flag, (name, host, port, pair) in ports.items()
            if flag in self.files
        }

    def build_api_handshake(self) -> Command | None:
        if "tls-cert-file" not in self.files:
            return None
        return self._build_handshake("the API server", self.machine.host, API_SERVER_PORT, ())

    def build_address_command(self) -> Command:
        return self._build_private_command("ip", "address", "replace", f"{self.machine.host}/32", "dev", "lo")

    def _build_handshake(self, subject: str, host: str, port: int, pair: tuple[str, ...]) -> Command:
        login = (
            word
            for option, name in zip(("-cert", "-key"), pair, strict=False)
            if name in self.files
            for word in (option, self.get_path(name))
        )
        chain = ("-cert_chain", self.get_path(pair[0])) if pair and pair[0] in self.files else ()
        target = ("-connect", f"{host}:{port}", "-verify_ip", host, "-CAfile", self.get_path(AUTHORITIES_FILE))
        return self._build_private_command("sh", "-c", _HANDSHAKE, subject, *target, *login, *chain)

    def _build_private_command(self, *argv: str) -> Command:
        return Command(("sh", "-c", _IN_NETWORK, "private", self.trial.unit, *argv))


def choose_host(urls: tuple[str, ...]) -> str:
    """Return the new address; loopback if the member has its clients only there."""
    hosts = (urlsplit(url).hostname or "" for url in urls)
    return next((host for host in hosts if host[:1].isdigit()), "127.0.0.1")


def get_etcd_setting(flags: Mapping[str, str], flag: str) -> str:
    """Return the value of a TLS flag, also if etcd has it in its configuration file."""
    side = PEER_SIDE if flag.startswith("peer-") else CLIENT_SIDE
    return get_tls_setting(flags, flag.removeprefix("peer-"), side)


def require_known_certificate(machine: SiteMachine, etcd_flags: Mapping[str, str]) -> None:
    """Raise Refusal if clients use TLS and no setting says with which certificate. The drill would then test none."""
    is_known = get_etcd_setting(etcd_flags, "cert-file") or get_etcd_setting(etcd_flags, "auto-tls") == "true"
    if not is_known and any(url.startswith("https:") for url in machine.client_urls):
        raise Refusal(f"etcd on {machine.template} uses TLS, but the bundle does not say which certificate it has")


def select_tls_files(
    laid: SiteFiles, *, etcd_flags: Mapping[str, str], api_flags: Mapping[str, str]
) -> dict[str, bytes]:
    """Select the certificates and keys that the flags name. Refusal if a new machine would not get one of them."""
    paths = {name: get_etcd_setting(etcd_flags, name) for name in (*ETCD_FILE_FLAGS, *PEER_CLIENT_PAIR)}
    paths |= {name: api_flags.get(name, "") for name in (*API_CLIENT_FLAGS, *API_SERVING_FLAGS)}
    files = {}
    for name, path in paths.items():
        if path and not (path in laid.files and laid.files[path].data):
            raise Refusal(f"the bundle has no {path}, which --{name} names")
        if path:
            files[name] = laid.files[path].data or b""
    return files
