"""Try a program in etcd's image, because containerd may list an image that it cannot mount."""

from collections.abc import Mapping
from dataclasses import replace

from activities.cluster.queries import ask_all
from quorate.cluster.state import ClusterState
from quorate.errors import CommandFailed, NoAnswer
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState
from quorate.node.programs.restore_tool import IMAGE_ETCD, build_image_command, find_local_image, find_restore_tool
from quorate.ports import RemoteNodes
from quorate.remote.command import build_node


def add_image_problems(
    hosts: RemoteNodes, name: str, cluster: Cluster, seen: ClusterState, states: Mapping[str, NodeState]
) -> ClusterState:
    """Mark the nodes whose image yields no program. `states` has the nodes with the etcd that they will run."""
    images = {member: find_local_image(cluster.etcd, state) for member, state in states.items()}

    def try_image(member: str) -> bytes:
        tool = find_restore_tool(cluster.etcd, states[member])
        # If the tool has another source, the image still supplies etcd, such as for the rehearsal of a login.
        trial = tool.trial() if tool.image else build_image_command(images[member], IMAGE_ETCD, '"$d/$1" --version')
        return b"".join(hosts.read(build_node(name, cluster, cluster.member(member, name)), trial))

    answers = ask_all([member for member, image in images.items() if image], try_image)
    marked = {
        member: replace(seen.reachable[member], image_problem=answer.reason.removeprefix(f"{member}: "))
        for member, answer in answers.items()
        if isinstance(answer, NoAnswer) and answer.kind == CommandFailed.kind
    }
    return replace(seen, nodes={**seen.nodes, **marked})
