"""Observed clusters for the plans of work on one member after another. Member `a` is at 10.0.0.1, `b` at 10.0.0.2."""

from dataclasses import replace
from typing import Any

from quorate.cluster.state import ClusterState
from quorate.engine.operation import OperationRequest
from quorate.engine.options import MembershipOptions, Options
from quorate.engine.plan import Plan
from quorate.etcd.members import ListedMember
from quorate.inventory.models import Cluster
from quorate.inventory.stores import Store
from quorate.node.facts.probe import NodeState, UnitState
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.cluster_states import DATABASE_PATHS, NO_ANSWER
from tests.support.cluster.demo_cluster import LIVE, SSH, etcd_status
from tests.support.daemon.request_changes import change_request
from tests.support.state_changes import build_state

ETCD_UNIT, API_UNIT = "etcd.service", "kube-apiserver.service"
KUBERNETES = {"kubeconfig": "file:/kubeconfig", "api_urls": ["https://10.0.1.1:6443"]}
OUTSIDE = {**KUBERNETES, "api_servers": [{"name": "api", "host": "10.0.1.1", "unit": API_UNIT}]}


def url(name: str, port: int = 2379) -> str:
    return f"https://10.0.0.{ord(name) - 96}:{port}"


def entry(name: str, **more: object) -> dict[str, object]:
    return {
        "name": name,
        "host": f"10.0.0.{ord(name) - 96}",
        "peer_urls": [url(name, 2380)],
        "client_urls": [url(name)],
        **more,
    }


def settings(names: str = "abc", **more: object) -> Cluster:
    usual = {"ssh": SSH, "etcd": {"data_dir": LIVE}, "members": [*map(entry, names)], "backup": {"store": "here"}}
    return Cluster.model_validate(usual | more)


def request(cluster: Cluster, options: Options | None = None, **more: Any) -> OperationRequest:
    asked = OperationRequest(
        "scale-1", "demo", cluster, Store(directory="/store"), "ann", options or MembershipOptions()
    )
    return change_request(asked, **more)


def row(name: str, *, learner: bool = False) -> ListedMember:
    return ListedMember(name, name, (url(name, 2380),), (url(name),), learner)


def etcd_node(
    name: str, state: str = "active", *, data: bool = True, flags: tuple[str, ...] = (), **unit: Any
) -> NodeState:
    listens = (f"--listen-peer-urls={url(name, 2380)}", f"--listen-client-urls={url(name)}")
    argv = ("/usr/local/bin/etcd", f"--name={name}", f"--data-dir={LIVE}", *listens, *flags)
    made = replace(UnitState(ETCD_UNIT, "loaded", state, pid=int(state == "active"), argv=argv), **unit)
    return NodeState(now=BACKUP_TIME.timestamp(), units={ETCD_UNIT: made}, paths=DATABASE_PATHS if data else {})


def api_node(*servers: str) -> NodeState:
    argv = ("kube-apiserver", f"--etcd-servers={','.join(servers)}")
    return NodeState(units={API_UNIT: UnitState(API_UNIT, "loaded", "active", pid=1, argv=argv)})


def observe(
    names: str = "abc", *, new: str = "", down: str = "", nodes: dict[str, Any] | None = None, **status: object
) -> ClusterState:
    """`new` are prepared nodes that are no members, `down` members whose process has failed."""
    up = [name for name in names if name not in down]
    usual = {name: etcd_node(name, "failed" if name in down else "active") for name in names}
    status = {"leader": up[0], "members": tuple(map(row, names)), **status}
    return build_state(
        nodes=usual | {name: etcd_node(name, "inactive", data=False) for name in new} | (nodes or {}),
        etcd={name: etcd_status(name, **status) if name in up else NO_ANSWER for name in names + new},
        reads=dict.fromkeys(up, 41) if 2 * len(up) > len(names) else {},
        manifests=(manifest(),),
        asked_at=BACKUP_TIME.timestamp(),
    )


def unit_files(seen: ClusterState) -> dict[tuple[str, str], dict[str, str]]:
    return {
        (name, process): {f"/etc/{process}": f"ExecStart={' '.join(unit.argv)}\n"}
        for name, node in seen.reachable.items()
        for process, unit in node.units.items()
    }


def step_keys(plan: Plan, *kinds: str) -> list[str]:
    return [step.key for step in plan.chosen.steps if step.key.partition(":")[0] in kinds]


def refused(plan: Plan) -> list[str]:
    return [gate.id for gate in plan.refusals]


def first_commit(plan: Plan) -> str:
    return next(step.key for step in plan.chosen.steps if step.commits)
