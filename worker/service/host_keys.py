"""Compare the pinned SSH host keys with those that the machines show, and pin a changed one."""

import re
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from activities.cluster.host_key_trust import HostKeyComparison, PinnedHostKeys
from quorate.advice import Advice, advise
from quorate.errors import BadInput
from quorate.remote.command import JUMP_HOST_PREFIX, Node, Ticket, get_node_argument, list_jump_hosts, list_machines
from quorate.sandbox.etcd_server import build_sandbox_node
from worker.inventory_file import Settings
from worker.runtime.wiring import Wiring
from worker.service.inputs import make_operation_id
from worker.service.json.host_keys import pinned_key_json
from worker.service.records.record_lookup import record_outcome

MACHINES_AT_ONCE = 16
FINGERPRINT = re.compile(r"SHA256:[A-Za-z0-9+/]{43}")


@dataclass(frozen=True, slots=True)
class TrustResult:
    """The key that is pinned for a machine now, and the operation under which a change is recorded."""

    node: Node
    pin: PinnedHostKeys
    operation: str


def compare_host_keys(wiring: Wiring, cluster: str = "") -> list[HostKeyComparison]:
    """Compare the keys of the machines of one cluster, or of all. No login is made."""
    machines = list_ssh_machines(wiring.settings, cluster)
    with ThreadPoolExecutor(MACHINES_AT_ONCE) as pool:
        return list(pool.map(wiring.host_key_trust.compare, machines))


def advise_trust(comparisons: list[HostKeyComparison]) -> list[Advice]:
    """Advise a command for each machine that answers with another key than the pinned one."""
    return [
        advise(
            f"hosts trust {get_node_argument(each.node)} --fingerprint SHA256:…",
            comment="with the fingerprint from its console",
        )
        for each in comparisons
        if not each.equal and not each.error
    ]


def parse_fingerprint(text: str) -> str:
    """Return the fingerprint without padding. BadInput if it is none."""
    fingerprint = text.rstrip("=")
    if not FINGERPRINT.fullmatch(fingerprint):
        raise BadInput(
            f"{text!r} is not a fingerprint: expected SHA256: and 43 letters",
            next=Advice("ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub", comment="on the console of the machine"),
        )
    return fingerprint


def trust_host_key(
    wiring: Wiring, node: Node, *, fingerprint: str, actor: str, reason: str, fields: dict[str, Any]
) -> TrustResult:
    """Pin the key that a machine shows, if it has this fingerprint. `fields` are filled in and recorded."""
    ticket = Ticket(make_operation_id("hosts-trust"), 1, 1, "trust", actor)
    with record_outcome(wiring, ticket.operation, "trusted", fields):
        pin = wiring.host_key_trust.pin(node, fingerprint, ticket, reason)
        fields.update(pinned_key_json(node, pin, ticket.operation))
    return TrustResult(node, pin, ticket.operation)


def list_ssh_machines(settings: Settings, cluster: str) -> tuple[Node, ...]:
    """List every machine once, because clusters may share a sandbox."""
    machines: list[Node] = []
    for name in [cluster] if cluster else sorted(settings.inventory.clusters):
        cluster_settings = settings.get_cluster(name)
        machines += list_machines(name, cluster_settings)
        if cluster_settings.sandbox and cluster_settings.sandbox.host:
            sandbox = build_sandbox_node(cluster_settings, cluster_settings.sandbox)
            logins = {(node.host, node.ssh) for node in machines}
            machines += [*(hop for hop in list_jump_hosts(sandbox) if (hop.host, hop.ssh) not in logins), sandbox]
    return tuple(dict.fromkeys(machines))


def find_machine(settings: Settings, name: str, cluster: str = "") -> Node:
    """Find a machine by name. BadInput lists the machines, or the clusters that have one of that name."""
    machines = list_ssh_machines(settings, cluster)
    matches = [node for node in machines if name in list_node_names(node)]
    if not matches:
        raise BadInput(f"there is no node {name!r}; nodes: {', '.join(map(get_node_argument, machines))}")
    if len({(node.address, node.known_host_name, node.ssh.known_hosts) for node in matches}) > 1:
        if len({node.cluster for node in matches}) == 1:
            choices = ", ".join(map(format_unique_name, matches))
            raise BadInput(f"{name!r} is the name of several machines; select one of {choices}")
        clusters = ", ".join(node.cluster for node in matches)
        raise BadInput(f"several clusters have a node {name!r}: {clusters}; select one with --cluster")
    return matches[0]


def list_node_names(node: Node) -> set[str]:
    """List the names that select a machine."""
    return {node.name, node.host, node.address, format_unique_name(node)}


def format_unique_name(node: Node) -> str:
    """Name a jump host with its port. A member needs no port, because its own name is unique."""
    return f"{node.host}:{node.ssh.port}" if node.name.startswith(JUMP_HOST_PREFIX) else node.name
