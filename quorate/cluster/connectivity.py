"""Connections between the nodes of a cluster: which ones to test, and what the results mean."""

from urllib.parse import urlsplit

from quorate.cluster.state import ClusterState
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster

DIAL_ANSWERS = {
    "refused": "is refused",
    "silent": "gets no answer",
    "unreachable": "has no route to it",
    "untried": "cannot test the connection",
}


def needs_connection_tests(seen: ClusterState) -> bool:
    """Tell whether to test connections.

    Each test leaves a line in a member's log, so none is made while reads work.
    """
    return bool(seen.reachable) and (not seen.has_quorum or seen.hides_majority)


def list_member_ports(member: Member) -> tuple[tuple[str, int], ...]:
    """List the addresses of a member that the others connect to, peer URLs first."""
    parts = [urlsplit(url) for url in (*member.peer_urls, *member.remote_client_urls)]
    return tuple(dict.fromkeys((each.hostname or "", each.port or 0) for each in parts))


def list_dial_targets(settings: Cluster, dialler: Member) -> tuple[str, ...]:
    """List every address of all other members."""
    others = [member for member in settings.members if member.name != dialler.name]
    return tuple(f"{host}:{port}" for member in others for host, port in list_member_ports(member))


def get_connection_results(seen: ClusterState, member: Member) -> dict[str, dict[str, str]]:
    """Return what each other node found at this member's addresses, by `host:port`."""
    mine = {f"{host}:{port}" for host, port in list_member_ports(member)}
    return {
        name: {target: how for target, how in found.items() if target in mine}
        for name, found in sorted((seen.outage.dials or {}).items())
        if isinstance(found, dict)
        if name != member.name
    }
