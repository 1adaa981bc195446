"""States of a cluster as a survey finds them: healthy, without quorum, without an answer."""

from dataclasses import replace

from quorate.common.errors import NoAnswer
from quorate.node.facts.probe import NodeState, PathState, UnitState
from tests.support.backup.manifests import manifest
from tests.support.cluster.demo_cluster import LIVE, etcd_status
from tests.support.state_changes import build_state

DATABASE_PATHS = {f"{LIVE}/member/snap/db": PathState("regular file", "etcd:etcd", "600", "1", 10**6)}


def node_with_etcd(state: str = "active", *, data: bool = True, claim: str = "") -> NodeState:
    unit = UnitState("etcd.service", "loaded", state, pid=0 if state in {"inactive", "failed"} else 7)
    return NodeState(now=1.0, units={"etcd.service": unit}, paths=DATABASE_PATHS if data else {}, claim=claim)


NO_ANSWER = NoAnswer("connection refused")


HEALTHY = build_state(
    nodes=dict.fromkeys("abc", node_with_etcd()),
    etcd={"a": etcd_status("1"), "b": etcd_status("2"), "c": etcd_status("3")},
    reads=dict.fromkeys("abc", 41),
    manifests=(manifest(),),
)


WIPED_NODE = node_with_etcd("inactive", data=False)


QUORUM_LOST = replace(
    HEALTHY,
    nodes={"a": node_with_etcd(), "b": WIPED_NODE, "c": WIPED_NODE},
    etcd={"a": etcd_status("1", leader=""), "b": NO_ANSWER, "c": NO_ANSWER},
    reads={},
)
