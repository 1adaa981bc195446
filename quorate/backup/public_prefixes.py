"""The names of keys that a manifest may show. Everybody who can read the store can read it."""

from quorate.database.content_digest import get_key_prefix
from quorate.etcd.own_keys import OWN_PREFIX
from quorate.kubernetes.storage_names import REGISTRY_PREFIX

PUBLIC_ROOTS = (REGISTRY_PREFIX, "/kubernetes.io/", OWN_PREFIX)


def get_public_prefix(prefix: str) -> str:
    """Return what the manifest of an encrypted backup may show of a prefix.

    Kubernetes has the kind in the second directory. Another client may have a name or a token there.
    """
    return prefix if prefix.startswith(PUBLIC_ROOTS) else get_key_prefix(prefix) or prefix
