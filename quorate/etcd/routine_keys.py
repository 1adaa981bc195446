"""The keys that no report counts as data: the heartbeats of Kubernetes, and those of Quorate itself."""

from collections.abc import Mapping

# The keys that Kubernetes writes all the time, also in an idle cluster. A restore hardly misses them.

HEARTBEAT_PREFIXES = tuple(
    f"/{root}/{resource}/".encode()
    for root in ("registry", "kubernetes.io")
    for resource in ("leases", "masterleases", "peerserverleases", "events")
)
KUBERNETES_KEY = "compact_rev_key"  # kube-apiserver writes it before each compaction, every 5 minutes
COMPACTION_KEY = KUBERNETES_KEY.encode()


def is_heartbeat_key(key: bytes) -> bool:
    return key.startswith(HEARTBEAT_PREFIXES) or key == COMPACTION_KEY


def count_heartbeats(keys_by_prefix: Mapping[str, int]) -> int:
    """Count the heartbeats among the keys of a backup, which are counted by prefixes such as `/registry/events`."""
    return sum(count for prefix, count in keys_by_prefix.items() if is_heartbeat_key(f"{prefix}/".encode()))


# The keys that Quorate itself writes into a cluster, and deletes again. No report counts them as users' data.

OWN_PREFIX = "quorate/"
PREFLIGHT_PREFIX = f"{OWN_PREFIX}preflight/"
UNDO_KEY = f"{OWN_PREFIX}undo".encode()  # in a transaction that removes what an undelete has written


def build_canary_key(operation: str) -> str:
    """Name the key that an operation writes and reads through each member."""
    return f"{OWN_PREFIX}canary/{operation}"


def build_probe_key(operation: str) -> str:
    """Name the key with which a drill measures an outage."""
    return f"{OWN_PREFIX}probe/{operation}"
