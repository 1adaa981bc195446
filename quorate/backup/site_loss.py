"""Decide whether the backups have all that new machines need after the loss of every old one.

New machines need certificates under the old authorities. K3s and RKE2 keep the authorities in the snapshot, encrypted
with their token. Every other cluster keeps them only in files.
"""

from collections.abc import Sequence

from quorate.backup.bundle import CA_KEY_FILE, list_ca_key_paths
from quorate.backup.catalogue import Manifest
from quorate.inventory.distribution_files import locate_files
from quorate.inventory.models import Cluster

CA_KEY_CHOICES = "add `bundle: {ca_keys: true}` or `bundle: {ca_keys: false}` to `backup`"


def get_token_path(settings: Cluster) -> str:
    return locate_files(settings.distribution, settings.etcd.data_dir).token


def needs_ca_keys(settings: Cluster) -> bool:
    """Tell whether new machines need the key of an authority that only the old machines have."""
    has_own_authority = settings.etcd.tls is not None and settings.etcd.authority is None
    has_kubernetes = settings.control_plane or settings.api_servers or settings.distribution
    return not get_token_path(settings) and bool(has_own_authority or has_kubernetes)


def name_needed_files(settings: Cluster) -> str:
    if get_token_path(settings):
        return "the server token"
    return "the keys of the certificate authorities" if needs_ca_keys(settings) else "the settings of the nodes"


def explain_left_out_keys(settings: Cluster) -> str:
    """Say why the inventory keeps something that new machines need out of every backup; "" if it does not."""
    bundle, lacks = settings.backup.bundle, f"so backups do not have {name_needed_files(settings)}"
    if bundle is None:
        return f"backup.bundle is off, {lacks}"
    if not settings.backup.recipients and (get_token_path(settings) or not bundle.unencrypted):
        return f"backup.recipients is empty, {lacks}"
    if not needs_ca_keys(settings) or bundle.ca_keys or (bundle.ca_keys is None and settings.backup.recipients):
        return ""
    return f"backup.bundle.ca_keys is {'not set' if bundle.ca_keys is None else 'false'}, {lacks}"


def lacked_ca_keys(manifests: Sequence[Manifest], *, is_partial: bool = False) -> bool:
    """Tell whether earlier bundles have left the keys out, which may have been a refusal. The oldest comes first.

    A bundle without the nodes that have the keys says nothing. With `is_partial`, a store could not be read.
    """
    read_nodes: set[str] = set()
    for files in (each.bundle.files for each in reversed(manifests) if each.bundle):
        if holders := {node for path, nodes in files.items() if CA_KEY_FILE.search(path) for node in nodes}:
            return bool(holders & read_nodes)
        read_nodes.update(*files.values())
    return bool(read_nodes) or is_partial


def is_ca_key_choice_open(settings: Cluster, manifests: Sequence[Manifest]) -> bool:
    """Tell whether the keys stay out of the bundles only because the inventory makes no choice."""
    bundle = settings.backup.bundle
    is_unset = bundle is not None and bundle.ca_keys is None and bool(settings.backup.recipients)
    return is_unset and settings.has_nodes and needs_ca_keys(settings) and lacked_ca_keys(manifests)


def has_ca_keys(manifest: Manifest) -> bool:
    return bool(manifest.bundle and any(map(CA_KEY_FILE.search, manifest.bundle.files)))


def explain_missing_keys(settings: Cluster, manifest: Manifest) -> str:
    """Say why a backup cannot be restored onto new machines; "" if its list of files shows no reason."""
    if manifest.bundle is None:
        return f"{manifest.id} has no bundle, so it does not have {name_needed_files(settings)}"
    paths, token = manifest.bundle.files, get_token_path(settings)
    if token and token not in paths:
        return f"the bundle of {manifest.id} does not have the server token, {token}"
    if needs_ca_keys(settings) and not has_ca_keys(manifest):
        return f"the bundle of {manifest.id} has no key of a certificate authority"
    bundled_nodes = {node for nodes in paths.values() for node in nodes}
    only_outside = () if settings.control_plane or token else settings.api_servers
    if only_outside and bundled_nodes.isdisjoint(each.name for each in only_outside):
        return f"the bundle of {manifest.id} has no files of the API servers, such as the key of the Secrets"
    return ""


def list_keyless_authorities(settings: Cluster, manifest: Manifest) -> tuple[str, ...]:
    """List the bundled certificates of authorities that have no key beside them. It may be at another path."""
    paths = manifest.bundle.files if manifest.bundle and needs_ca_keys(settings) else {}
    return tuple(path for path in paths if (keys := list_ca_key_paths(path)) and not paths.keys() & set(keys))
