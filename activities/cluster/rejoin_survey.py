"""Read the settings and tokens of a distribution's servers, for the plan of a replacement or a restore."""

from activities.cluster.queries import ask_all, read_secret
from quorate.cluster.state import ClusterState
from quorate.distributions.server_state import ServerState, read_server_state
from quorate.engine.operation import OperationRequest
from quorate.errors import NoAnswer
from quorate.ports import RemoteNodes
from quorate.remote.command import build_node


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
