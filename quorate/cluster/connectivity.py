"""Connections between the nodes of a cluster: which ones to test, and what the results mean."""

from collections.abc import Iterable, Mapping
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


def find_silent_targets(members: Iterable[Member], dials: Mapping[str, object]) -> dict[str, tuple[str, ...]]:
    """Return by node the addresses of these members from which it got no answer."""
    targets = [f"{host}:{port}" for member in members for host, port in list_member_ports(member)]
    by_node = {
        name: tuple(each for each in targets if found.get(each) == "silent")
        for name, found in dials.items()
        if isinstance(found, dict)
    }
    return {name: silent for name, silent in by_node.items() if silent}


def find_refusing_listeners(
    seen: ClusterState, members: Iterable[Member], dials: Mapping[str, object]
) -> dict[str, dict[str, int]]:
    """Return by member the addresses, with their ports, on which it listened and another node was refused."""
    results = (pair for found in dials.values() if isinstance(found, dict) for pair in found.items())
    refused = {target for target, how in results if how == "refused"}
    by_member = {
        member.name: {
            f"{host}:{port}": port
            for host, port in list_member_ports(member)
            if f"{host}:{port}" in refused and port in seen.reachable[member.name].listening
        }
        for member in members
    }
    return {name: targets for name, targets in by_member.items() if targets}


def get_connection_results(seen: ClusterState, member: Member) -> dict[str, dict[str, str]]:
    """Return what each other node found at this member's addresses, by `host:port`."""
    mine = {f"{host}:{port}" for host, port in list_member_ports(member)}
    return {
        name: {target: how for target, how in found.items() if target in mine}
        for name, found in sorted((seen.outage.dials or {}).items())
        if isinstance(found, dict)
        if name != member.name
    }
