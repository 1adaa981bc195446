"""A node whose restore tool is only in the image of etcd."""

from quorate.inventory.machines import EtcdSettings
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.facts.processes import PodManifest
from tests.support.demo_plans import ETCD_IMAGE
from tests.support.node.visited_nodes import MANIFEST_DIR

ETCD_MANIFEST = f"{MANIFEST_DIR}/etcd.yaml"


ETCD_SETTINGS = EtcdSettings(manifest=ETCD_MANIFEST, data_dir="/var/lib/etcd")


ETCD_POD = UnitState(
    ETCD_MANIFEST, "loaded", manifest=PodManifest(ETCD_MANIFEST, "etcd", "etcd", ("etcd",), image=ETCD_IMAGE)
)


NODE_WITH_IMAGE = NodeState(
    units={ETCD_MANIFEST: ETCD_POD}, images=frozenset({ETCD_IMAGE, "registry.k8s.io/pause:3.10"})
)
