"""Further facts about nodes that only some surveys need: images, certificates, and the settings of a distribution."""

from collections.abc import Mapping
from dataclasses import replace

from activities.cluster.queries import ask_all, read_secret
from quorate.cluster.state import ClusterState
from quorate.common.errors import CommandFailed, NoAnswer, QuorateError
from quorate.engine.operation import OperationRequest
from quorate.inventory.models import Cluster
from quorate.node.distributions.server_state import ServerState, read_server_state
from quorate.node.facts.etcd_settings import list_certificate_files, list_self_signed_files
from quorate.node.facts.probe import NodeState
from quorate.node.programs.restore_tool import IMAGE_ETCD, build_image_command, find_local_image, find_restore_tool
from quorate.node.tls.leaf_files import build_leaf_listing, get_unit, parse_leaf_listing
from quorate.node.tls.leaf_renewal import PEM_BLOCK
from quorate.ports import RemoteNodes
from quorate.remote.command import Node, build_node

# Try a program in etcd's image, because containerd may list an image that it cannot mount.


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
        member: replace(seen.reachable[member], image_problem=answer.describe_problem())
        for member, answer in answers.items()
        if isinstance(answer, NoAnswer) and answer.kind == CommandFailed.kind
    }
    return replace(seen, nodes={**seen.nodes, **marked})


# Complete a survey with the certificates that only the effective settings of a member reveal.
#
# The survey's script finds absolute paths in what it can read without interpreting it. A relative path, a start
# script or the mounts of a pod take a second call.


def add_unread_certificates(hosts: RemoteNodes, node: Node, settings: Cluster, seen: NodeState) -> NodeState:
    unit, signs = get_unit(settings.etcd.process, seen), seen.signs
    wanted, self_signed = list_certificate_files(unit), list_self_signed_files(unit, settings.etcd.data_dir)
    read = {*signs.pems.keys() - signs.control_plane, *signs.absent}
    if not (unread := [path for path in (*wanted, *self_signed) if path not in read]):
        return seen
    try:
        printed = b"".join(hosts.read(node, build_leaf_listing(unread, ())))
    except QuorateError:
        return seen  # a recovery needs the rest of the survey more than these certificates
    files = parse_leaf_listing(printed.decode(errors="replace"))
    complete = replace(
        signs,
        pems=signs.pems | {path: tuple(PEM_BLOCK.findall(text)) for path, text in files.pems.items()},
        control_plane=signs.control_plane - set(wanted),
        unfit_keys=(),  # they may fit a certificate that the survey's script has missed
        absent=tuple(path for path in wanted if path in signs.absent or (path in unread and path not in files.reals)),
    )
    return replace(seen, signs=complete)


# Read the settings and tokens of a distribution's servers, for the plan of a replacement or a restore.


def read_servers(
    hosts: RemoteNodes, request: OperationRequest, seen: ClusterState
) -> dict[str, ServerState | NoAnswer]:
    """Read the settings of every server that answers; none on a cluster whose servers have no token."""
    settings, program = request.settings, request.settings.distribution or ""
    if not settings.has_server_token:
        return {}

    def read_server(name: str) -> ServerState:
        node = build_node(request.cluster, settings, settings.member(name, request.cluster))
        return read_server_state(lambda each: read_secret(hosts, node, each), settings.etcd.process, program)

    return ask_all(seen.reachable, read_server)
