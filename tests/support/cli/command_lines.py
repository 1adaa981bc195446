"""Nodes whose etcd and API server have given command lines."""

from dataclasses import replace
from pathlib import Path

from quorate.inventory.machines import Component
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState, UnitState
from tests.support.cluster.cluster_states import node_with_etcd
from tests.support.cluster.demo_cluster import inventory

API_SERVER_UNIT = "kube-apiserver.service"


def cluster_with_api_servers(tmp_path: Path, names: str = "abc") -> Cluster:
    cluster = inventory(tmp_path).clusters["demo"]
    component = (Component(role="kube-apiserver", unit=API_SERVER_UNIT),)
    template = cluster.members[0]
    members = tuple(template.model_copy(update={"name": name}) for name in names)
    return cluster.model_copy(update={"control_plane": component, "members": members})


def node_with_flags(*flags: str, api: tuple[str, ...] = (), **more: object) -> NodeState:
    """A node whose etcd and API server have such command lines."""
    unit = UnitState("etcd.service", "loaded", "active", pid=7, argv=("/usr/bin/etcd", "--name=x", *flags))
    server = UnitState(API_SERVER_UNIT, "loaded", "active", pid=8, argv=("/usr/bin/kube-apiserver", "--v=2", *api))
    return replace(node_with_etcd(), units={"etcd.service": unit, API_SERVER_UNIT: server}, **more)  # type: ignore[arg-type]
