"""The keys that Kubernetes writes all the time, also in an idle cluster. A restore hardly misses them."""

from collections.abc import Mapping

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
