"""Parts of commands at which a test lets a node fail."""

from tests.support.cluster.demo_cluster import LIVE

KEEP_DATA, PLACE_DATA = f"mv -T {LIVE} ", f"-g1 {LIVE}"


STOP_ETCD = "systemctl stop etcd"


START_ETCD = "timeout 10 systemctl start etcd"
