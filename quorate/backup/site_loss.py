"""Decide whether the backups have all that new machines need after the loss of every old one.

New machines need certificates under the old authorities. K3s and RKE2 keep the authorities in the snapshot, encrypted
with their token. Every other cluster keeps them only in files.
"""

from quorate.backup.bundle import CA_KEY_FILE, list_ca_key_paths
from quorate.backup.catalogue import Manifest
from quorate.inventory.distribution_files import locate_files
from quorate.inventory.models import Cluster


def get_token_path(settings: Cluster) -> str:
    return locate_files(settings.distribution, settings.etcd.data_dir).token


def needs_ca_keys(settings: Cluster) -> bool:
    """Tell whether new machines need the key of an authority that only the old machines have."""
    has_own_authority = settings.etcd.tls is not None and settings.etcd.authority is None
    return not get_token_path(settings) and bool(has_own_authority or settings.control_plane or settings.distribution)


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
    return f"backup.bundle.ca_keys is false, {lacks}" if needs_ca_keys(settings) and not bundle.ca_keys else ""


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
    return ""


def list_keyless_authorities(settings: Cluster, manifest: Manifest) -> tuple[str, ...]:
    """List the bundled certificates of authorities that have no key beside them. It may be at another path."""
    paths = manifest.bundle.files if manifest.bundle and needs_ca_keys(settings) else {}
    return tuple(path for path in paths if (keys := list_ca_key_paths(path)) and not paths.keys() & set(keys))
