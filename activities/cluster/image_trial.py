"""Try the restore tool in etcd's image, because containerd may list an image that it cannot mount."""

from collections.abc import Mapping
from dataclasses import replace

from activities.cluster.queries import ask_all
from quorate.cluster.state import ClusterState
from quorate.errors import CommandFailed, NoAnswer
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState
from quorate.node.programs.restore_tool import find_restore_tool
from quorate.ports import RemoteNodes
from quorate.remote.command import build_node


def add_image_problems(
    hosts: RemoteNodes, name: str, cluster: Cluster, seen: ClusterState, states: Mapping[str, NodeState]
) -> ClusterState:
    """Mark the nodes whose image yields no tool. `states` has the nodes with the etcd that they run or will run."""
    tools = {member: find_restore_tool(cluster.etcd, state) for member, state in states.items()}

    def try_tool(member: str) -> bytes:
        return b"".join(hosts.read(build_node(name, cluster, cluster.member(member, name)), tools[member].trial()))

    answers = ask_all([member for member, tool in tools.items() if tool.image], try_tool)
    marked = {
        member: replace(seen.reachable[member], image_problem=answer.reason.removeprefix(f"{member}: "))
        for member, answer in answers.items()
        if isinstance(answer, NoAnswer) and answer.kind == CommandFailed.kind
    }
    return replace(seen, nodes={**seen.nodes, **marked})
