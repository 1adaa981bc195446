"""Real members whose databases are full: etcd refuses every write."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from quorate.common.errors import QuorateError
from quorate.ports import EtcdClient
from tests.support.etcd.etcd_processes import EtcdCluster, prepare_etcd

QUOTA_BYTES = 16 << 20


def fill(etcd: EtcdClient, quota_bytes: int = QUOTA_BYTES) -> None:
    """Write one key again and again: all but its last value are old revisions."""
    for _ in range(2 * quota_bytes >> 20):
        etcd.put("large", bytes(1 << 20))


@contextmanager
def full_cluster(minor: str, folder: Path) -> Iterator[EtcdCluster]:
    """Start three members, and write the same key until etcd refuses it."""
    cluster = prepare_etcd(minor, folder, ("a", "b", "c"), tls=False, data=None)
    for member in cluster.members:
        member.argv += ["--quota-backend-bytes", str(QUOTA_BYTES)]
    try:
        cluster.start()
        with cluster.first.at() as etcd:
            etcd.put("kept", b"a value")
            with pytest.raises(QuorateError, match="database space exceeded"):
                fill(etcd)
        yield cluster
    finally:
        cluster.kill()
