"""The rules of the drill `site-loss`: what it takes from a kit, which machines it assumes, and what it checks."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import PurePosixPath

from quorate.backup.catalogue import LATEST, BackupIndex, Manifest, find_backup
from quorate.backup.manifest_signature import find_signature_problem
from quorate.backup.recovery_kit import find_references
from quorate.backup.site_loss import explain_missing_keys
from quorate.engine.recovery_times import Check
from quorate.errors import Refusal
from quorate.inventory.machines import DEFAULT_API_SERVER
from quorate.inventory.models import Cluster, Inventory
from quorate.inventory.stores import Store
from quorate.ports import SignatureVerifier
from quorate.runbooks.drill import DrillRequest
from quorate.runbooks.prove import ProveRequest, build_sandbox_request
from quorate.site.bundle_contents import BundleContents
from quorate.site.new_entry import BlankMachine, build_new_entry, has_own_api_servers
from quorate.site.node_files import SiteFiles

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
