"""States of a cluster in which each member has its own trouble."""

from dataclasses import replace

from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.members import EtcdStatus
from quorate.node.facts.diagnostics import NodeDiagnostics
from quorate.node.facts.probe import NodeState
from tests.support.cluster.cluster_states import NO_ANSWER, QUORUM_LOST, WIPED_NODE, node_with_etcd
from tests.support.cluster.demo_cluster import etcd_status
from tests.support.state_changes import change_state

ETCD_ARGV = ("/usr/bin/etcd", "--name=x")


def with_argv(seen: NodeState) -> NodeState:
    return replace(seen, units={name: replace(unit, argv=ETCD_ARGV) for name, unit in seen.units.items()})


STOPPED_NODE, RUNNING_NODE = with_argv(node_with_etcd("inactive")), with_argv(node_with_etcd())


HUNG_NODE = replace(RUNNING_NODE, listening=frozenset({11}))


NODE_WITHOUT_CERTIFICATE = replace(STOPPED_NODE, signs=NodeDiagnostics(absent=("/pki/peer.crt",)))


def cluster_of(
    nodes: str, etcd: tuple[EtcdStatus | NoAnswer, ...] = (NO_ANSWER,) * 3, **changes: object
) -> ClusterState:
    """A letter a node: running, hung, stopped with data, wiped, caused, unreachable."""
    kinds: dict[str, NodeState | NoAnswer] = {
        "r": RUNNING_NODE,
        "h": HUNG_NODE,
        "s": STOPPED_NODE,
        "w": WIPED_NODE,
        "c": NODE_WITHOUT_CERTIFICATE,
        "u": NO_ANSWER,
    }
    seen = {name: kinds[kind] for name, kind in zip("abc", nodes, strict=True)}
    there = zip("abc", "123", nodes, strict=True)
    disks = {name: LogPosition("c1", member, 2, 50, 50) for name, member, kind in there if kind in "sc"}
    base = {"nodes": seen, "etcd": dict(zip("abc", etcd, strict=True)), "disks": disks}
    return change_state(QUORUM_LOST, **{**base, **changes})  # type: ignore[arg-type]


def serving_cluster_of(nodes: str, **changes: object) -> ClusterState:
    """c is lost, the others serve."""
    etcd = (etcd_status("1"), etcd_status("2"), NO_ANSWER)
    return cluster_of(nodes, etcd, reads={"a": 41, "b": 41}, **changes)
