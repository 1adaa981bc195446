"""Make an API server use its other members while one of them is defragmented.

A member that is defragmented keeps its connections and answers nothing, and an API server goes on sending it its
share of all requests. So these connections are closed on the API server's node, and new ones are refused there. The
kernel ends the refusal after a time: nothing stays blocked if the daemon dies.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from math import ceil
from urllib.parse import urlsplit

from quorate.inventory.machines import bracket_ipv6
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.firewall.block_removed import get_address_family
from quorate.node.firewall.client_firewall import NFT_PATH
from quorate.remote.command import Command
from quorate.remote.output import contain_bad_output

DRAIN_TABLE = "inet quorate-drain"
REMOVE_TABLE = f"table {DRAIN_TABLE}\ndelete table {DRAIN_TABLE}\n"  # no error if there is none
END_DRAIN = Command((NFT_PATH, "-f", "-"), stdin=REMOVE_TABLE)
CONNECTION_LINE = re.compile(rf':(\d+)\s+\[?([\da-f.:]+)\]?:(\d+)\s+users:\(\("{API_SERVER_PROGRAM}",pid=(\d+)')


@dataclass(frozen=True, slots=True)
class ApiDrain:
    """An API server's node, and its --etcd-servers: those of the member that is drained, and those of the others."""

    node: str
    drained: tuple[str, ...]
    others: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ApiConnection:
    """A TCP connection of an API server to etcd."""

    local_port: int
    address: str
    port: int
    pid: int


def build_connection_listing(urls: Iterable[str]) -> Command:
    """List the node's connections to these URLs. `ss` resolves host names there, as the API server does."""
    endpoints = " or ".join(f"dst {urlsplit(url).netloc}" for url in urls)
    return Command(("ss", "-Htnp", "state", "established", endpoints))


@contain_bad_output
def parse_api_connections(listing: str) -> frozenset[ApiConnection]:
    """Parse the connections of API servers. Other programs may know no second member, and keep theirs."""
    return frozenset(
        ApiConnection(int(local_port), address, int(port), int(pid))
        for local_port, address, port, pid in CONNECTION_LINE.findall(listing)
    )


def has_other_connections(drained: Collection[ApiConnection], others: Collection[ApiConnection]) -> bool:
    """Tell whether each process keeps as many as it loses: it has a client, with connections, per kind of object."""
    return Counter(each.pid for each in drained) <= Counter(each.pid for each in others)


def build_drain(connections: Collection[ApiConnection], limit_s: float) -> tuple[Command, ...]:
    """Refuse new connections to these endpoints for at most `limit_s`, then close the present ones."""
    endpoints = sorted({(each.address, each.port) for each in connections})
    refusals = "".join(
        format_refusal(f"member{number}", *endpoint, limit_s) for number, endpoint in enumerate(endpoints)
    )
    sockets = " or ".join(f"sport = :{port}" for port in sorted(each.local_port for each in connections))
    targets = " or ".join(sorted({f"dst {bracket_ipv6(each.address)}:{each.port}" for each in connections}))
    return (
        Command((NFT_PATH, "-f", "-"), stdin=f"{REMOVE_TABLE}table {DRAIN_TABLE} {{\n{refusals}}}\n"),
        Command(("ss", "-HtnK", "state", "established", f"( {targets} ) and ( {sockets} )")),
    )


def format_refusal(name: str, address: str, port: int, limit_s: float) -> str:
    """Format a rule that ends by itself: a rule has no timeout, but an element of a set has."""
    family = get_address_family(address)
    return (
        f"  set {name} {{ type inet_service; flags timeout; elements = {{ {port} timeout {ceil(limit_s)}s }}; }}\n"
        f"  chain {name} {{\n"
        "    type filter hook output priority -10; policy accept;\n"
        f"    {family} daddr {address} tcp dport @{name} tcp flags & (syn | ack) == syn reject with tcp reset\n"
        "  }\n"
    )
