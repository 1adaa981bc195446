"""The keys that Kubernetes writes all the time, also in an idle cluster. A restore hardly misses them."""

from quorate.continuous.changes import Change
from quorate.etcd.compaction import KUBERNETES_KEY

HEARTBEAT_PREFIXES = tuple(
    f"/{root}/{resource}/".encode()
    for root in ("registry", "kubernetes.io")
    for resource in ("leases", "masterleases", "peerserverleases", "events")
)
COMPACTION_KEY = KUBERNETES_KEY.encode()


def is_heartbeat_key(key: bytes) -> bool:
    return key.startswith(HEARTBEAT_PREFIXES) or key == COMPACTION_KEY


def has_only_heartbeats(changes: tuple[Change, ...]) -> bool:
    return all(is_heartbeat_key(change.key) for change in changes)
