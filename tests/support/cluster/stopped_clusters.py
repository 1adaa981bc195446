"""States of a cluster whose members do not run."""

from dataclasses import replace

from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer
from quorate.node.facts.probe import NodeState, UnitState
from tests.support.backup.manifests import manifest
from tests.support.cluster.demo_cluster import LIVE, etcd_status
from tests.support.state_changes import build_state, change_state

ETCD_UNIT = UnitState("etcd.service", "loaded", "active", argv=("/usr/bin/etcd", f"--data-dir={LIVE}"))


RESTORABLE_NODE = NodeState(
    units={"etcd.service": ETCD_UNIT}, spaces={LIVE: 10**12}, tools={"/usr/local/bin/etcdutl": "3.6.14"}
)


CLUSTER_DOWN = build_state(
    nodes=dict.fromkeys("abc", RESTORABLE_NODE),
    etcd=dict.fromkeys("abc", NoAnswer("refused")),
    manifests=(manifest(),),
)


ONE_MEMBER_LEFT = {"a": etcd_status("1", leader=""), "b": NoAnswer("refused"), "c": NoAnswer("refused")}


def cluster_down_with(**nodes: NodeState | NoAnswer) -> ClusterState:
    return replace(CLUSTER_DOWN, nodes={**CLUSTER_DOWN.nodes, **nodes})


NO_ROUTE = NoAnswer("no route")


DIALLED_PORTS = ("127.0.0.2:1", "127.0.0.2:11", "127.0.0.3:1", "127.0.0.3:11")


TWO_NODES_GONE = change_state(
    CLUSTER_DOWN,
    nodes={"a": RESTORABLE_NODE, "b": NO_ROUTE, "c": NO_ROUTE},
    dials={"a": dict.fromkeys(DIALLED_PORTS, "silent")},
)


BOTH_REASONS = {"b": "its power supply is out", "c": "seen on the console"}
